//! Loopback ports that no concurrent test can receive.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Returns an address that refuses connections until a server binds it explicitly.
///
/// The socket stays bound until the process exits. If it were closed, the kernel could assign the
/// port to the server of another test.
pub(crate) fn reserved_address() -> SocketAddr {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
    let address = socket.local_addr().expect("a bound socket has an address");
    std::mem::forget(socket);
    address
}
