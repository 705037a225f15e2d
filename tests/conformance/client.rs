//! A database client that reaches one pod through a forwarded port, so that no Service has to be exposed.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use db_engine::drivers::driver;
use db_engine::engine::{HttpRequest, Request};
use db_engine::statement::{Answer, Statement};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tsinfra::desired::{certificates, labels, members};
use tsinfra::k8s::object::Kind;
use tsinfra::live::LiveWorld;
use tsinfra::live::local_port::LocalPort;
use tsinfra::observed::ListRequest;
use tsinfra::observed::certificates::CLIENT_FILES;
use tsinfra::stack::{Cluster, Stack};

use crate::postgres;

pub(crate) type Error = Box<dyn std::error::Error>;

/// The timeout of one attempt. IoTDB creates regions during the first write.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a statement that fails is retried: a group may still be electing its leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct Client<'a> {
    pub(crate) live: &'a LiveWorld,
    pub(crate) stack: &'a Stack,
    pub(crate) cluster: &'a Cluster,
}

impl Client<'_> {
    fn serving(&self) -> ListRequest {
        let labels = labels::serving_selector(self.stack, self.cluster);
        ListRequest { kind: Kind::Pod, namespace: Some(self.stack.namespace.clone()), labels }
    }

    /// The Ready pods that serve clients.
    pub(crate) async fn pods(&self) -> Result<Vec<String>, Error> {
        Ok(self.live.ready_pods(&self.serving()).await?)
    }

    /// Runs a statement on a pod. Errors are retried, so the statement must be idempotent.
    pub(crate) async fn run(&self, pod: &str, statement: &Statement) -> Result<Answer, Error> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let error = match timeout(ATTEMPT_TIMEOUT, self.attempt(pod, statement)).await {
                Ok(Ok(Answer::Refused { code, message })) => format!("code {code}: {message}"),
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no response in {ATTEMPT_TIMEOUT:?}"),
            };
            if Instant::now() > deadline {
                return Err(format!("`{:.80}` failed on {pod}: {error}", statement.text).into());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&self, pod: &str, statement: &Statement) -> Result<Answer, Error> {
        let mut pods = self.serving();
        pods.labels.insert("statefulset.kubernetes.io/pod-name".to_owned(), pod.to_owned());
        let port = |pool| members::workload(self.stack, self.cluster, pool).topology_port;
        let port = self.cluster.pools.values().find_map(port).ok_or("no pool accepts SQL")?;
        let ports = [LocalPort::listen(port, Some(0)).await?];
        tokio::select! {
            answer = self.exchange(ports[0].address(), statement) => answer,
            ended = self.live.forward(&pods, &ports, |note| println!("  {note}")) => {
                ended?;
                Err("the forwarded port closed".into())
            }
        }
    }

    async fn exchange(&self, address: SocketAddr, statement: &Statement) -> Result<Answer, Error> {
        let engine = driver(self.cluster.engine);
        let stream = TcpStream::connect(address).await?;
        match engine.request(statement) {
            Request::Http(request) => post(stream, engine.info().default_login, request).await,
            Request::Sql(text) => {
                let secret = certificates::key(self.stack, self.cluster);
                let secret = secret.ok_or("the cluster has no certificates")?;
                let files = self.live.read_secret_files(&secret, &CLIENT_FILES).await?;
                let [(_, ca), (_, certificate), (_, key)] = files.as_slice() else {
                    return Err("the Secret lacks a client file".into());
                };
                postgres::query(stream, [ca, certificate, key], &text).await
            }
            other => Err(format!("unsupported request: {other:?}").into()),
        }
    }
}

async fn post(
    stream: TcpStream,
    (user, password): (&str, &str),
    request: HttpRequest,
) -> Result<Answer, Error> {
    let host = stream.peer_addr()?.to_string();
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let http = hyper::Request::post(request.path)
        .header("host", host)
        .header("content-type", request.content_type)
        .header("authorization", format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
        .body(Full::new(Bytes::from(request.body)))?;
    let response = sender.send_request(http).await?;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await?.to_bytes();
    Ok((request.parse_response)(status, &body)?)
}
