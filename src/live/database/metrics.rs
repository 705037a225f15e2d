//! Reads the replication gauges from a member's metrics page, over a forwarded port.

use db_engine::drivers::driver;
use db_engine::replication::Streams;
use tokio::time::timeout;

use super::http::HttpConnection;
use super::query_error::{MEMBER_TIMEOUT, QueryError, timeout_error};
use super::transport::Transport;
use crate::live::client::request::ApiClient;
use crate::observed::DatabaseScope;

/// Reads a pod's metrics page, and returns the state of data replication between database members that the page reports.
pub(crate) async fn read_streams(
    api: &ApiClient,
    database: &DatabaseScope,
    (name, uid): (&str, &str),
    port: u16,
) -> Result<Streams, String> {
    let Some(engine) = driver(database.engine).info().replication else {
        return Ok(Streams::new());
    };
    let scope = DatabaseScope { port, ..database.clone() };
    // The metrics port never uses TLS.
    let pod = Transport::Pod {
        name: name.to_owned(),
        uid: uid.to_owned(),
        served: None,
        container: None,
    };
    let read = async {
        let mut channel = pod.open(api, &scope).await.map_err(QueryError::into_message)?;
        let mut http = HttpConnection::connect(channel.next_stream().await?).await?;
        match http.get("/metrics").await {
            Ok((200, page)) => Ok(engine.read_metrics(&String::from_utf8_lossy(&page))),
            Ok((status, _)) => Err(format!("HTTP status {status}")),
            Err(why) => Err(channel.forward_error().await.unwrap_or(why)),
        }
    };
    let read = timeout(MEMBER_TIMEOUT, read)
        .await
        .unwrap_or_else(|_| Err(timeout_error(MEMBER_TIMEOUT).into_message()));
    read.map_err(|why| format!("GET /metrics on port {port} of {name} failed: {why}"))
}
