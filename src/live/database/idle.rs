//! A pool of connections to database pods, kept open between status queries. Each new port-forward
//! costs a TLS handshake and an audit log entry, and a waiting step polls every few seconds.
//!
//! The pool serves only reads, and only over HTTP, where each request carries its own credentials.
//! A change always gets a new connection: if an idle connection had broken, it would be unknown
//! whether the change arrived.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::http::HttpConnection;
use super::stream::PortForwards;

/// How long an unused connection is kept: longer than a waiting step's polling interval, shorter
/// than a load balancer's timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of idle connections. A process may be limited to 256 open files.
const IDLE_MAX: usize = 128;

/// Idle database connections, keyed by pod UID so that a re-created pod is never confused with its
/// predecessor.
#[derive(Default)]
pub(crate) struct IdleConnections(Mutex<BTreeMap<String, (IdleConnection, Instant)>>);

pub(super) struct IdleConnection {
    pub(super) http: HttpConnection,
    pub(super) forwards: PortForwards,
}

impl IdleConnections {
    /// Takes the connection to a pod out of the pool. The pod may already have closed the
    /// connection.
    pub(super) fn take(&self, uid: &str) -> Option<IdleConnection> {
        self.unexpired().remove(uid).map(|(idle, _)| idle)
    }

    /// Stores a connection, unless the pool is full.
    pub(super) fn put(&self, uid: &str, idle: IdleConnection) {
        let mut pool = self.unexpired();
        if pool.len() < IDLE_MAX {
            pool.insert(uid.to_owned(), (idle, Instant::now()));
        }
    }

    /// Closes the expired connections, and returns the rest.
    fn unexpired(&self) -> MutexGuard<'_, BTreeMap<String, (IdleConnection, Instant)>> {
        let mut pool = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        pool.retain(|_, (_, since)| now.duration_since(*since) < IDLE_TIMEOUT);
        pool
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::database::transport::MemberChannel;

    async fn idle() -> IdleConnection {
        let line = MemberChannel::from_streams([tokio::io::duplex(64).0])
            .next_stream()
            .await
            .expect("a line");
        let http = HttpConnection::connect(line).await.expect("a connection");
        IdleConnection { http, forwards: PortForwards::default() }
    }

    #[tokio::test]
    async fn connection_is_taken_once_per_pod() {
        let pool = IdleConnections::default();
        pool.put("a", idle().await);
        assert_eq!(["b", "a", "a"].map(|uid| pool.take(uid).is_some()), [false, true, false]);
    }

    #[tokio::test]
    async fn pool_limits_size_and_age() {
        let pool = IdleConnections::default();
        for number in 0..=IDLE_MAX {
            pool.put(&number.to_string(), idle().await);
        }
        assert_eq!(pool.unexpired().len(), IDLE_MAX);
        pool.unexpired().entry("0".to_owned()).and_modify(|(_, since)| *since -= IDLE_TIMEOUT);
        assert_eq!(["0", "1"].map(|uid| pool.take(uid).is_some()), [false, true]);
    }
}
