//! Connections to members that stay open between two views. To forward a port takes a TLS handshake and a line in the API server's
//! audit log, and a wait asks again every few seconds.
//!
//! Only reading statements go over such a connection, and only by HTTP, where each request carries its own login. A change always
//! gets a new connection: one that broke while it was idle would leave open whether the change was heard.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::http::HttpConnection;
use super::transport::Forwards;

/// How long a connection may be idle: longer than a wait's pause between two looks, shorter than a load balancer's timeout.
const IDLE_LIMIT: Duration = Duration::from_secs(15);
/// Idle connections at most: a process may have as few as 256 open files.
const IDLE_MAX: usize = 128;

/// Idle connections by the uid of their pod, so that none leads to an earlier pod of the same name.
#[derive(Default)]
pub(crate) struct IdleConnections(Mutex<BTreeMap<String, (Idle, Instant)>>);

/// A connection, and the forwarded port that carries it.
pub(super) struct Idle {
    pub(super) http: HttpConnection,
    pub(super) forwards: Forwards,
}

impl IdleConnections {
    /// The connection to a pod, if there is one. The pod may have closed it.
    pub(super) fn take(&self, uid: &str) -> Option<Idle> {
        self.recent().remove(uid).map(|(idle, _)| idle)
    }

    /// Keeps a connection, if there is room.
    pub(super) fn put(&self, uid: &str, idle: Idle) {
        let mut all = self.recent();
        if all.len() < IDLE_MAX {
            all.insert(uid.to_owned(), (idle, Instant::now()));
        }
    }

    /// Closes the connections that were idle for too long, and answers the others.
    fn recent(&self) -> MutexGuard<'_, BTreeMap<String, (Idle, Instant)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        all.retain(|_, (_, since)| now.duration_since(*since) < IDLE_LIMIT);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::database::transport::Open;

    async fn idle() -> Idle {
        let line = Open::to([tokio::io::duplex(64).0]).line().await.expect("a line");
        let http = HttpConnection::over(line).await.expect("a connection");
        Idle { http, forwards: Forwards::default() }
    }

    #[tokio::test]
    async fn a_connection_is_taken_once_and_only_for_its_own_pod() {
        let all = IdleConnections::default();
        all.put("a", idle().await);
        assert_eq!(["b", "a", "a"].map(|uid| all.take(uid).is_some()), [false, true, false]);
    }

    #[tokio::test]
    async fn idle_connections_are_limited_in_number_and_in_age() {
        let all = IdleConnections::default();
        for number in 0..=IDLE_MAX {
            all.put(&number.to_string(), idle().await);
        }
        assert_eq!(all.recent().len(), IDLE_MAX);
        all.recent().entry("0".to_owned()).and_modify(|(_, since)| *since -= IDLE_LIMIT);
        assert_eq!(["0", "1"].map(|uid| all.take(uid).is_some()), [false, true]);
    }
}
