//! A proxy between the unmodified binary and the API server. It logs every request and injects a fault at a chosen write.

mod wire;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use http_body_util::BodyExt as _;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::sleep;
use wire::Request;

use crate::process::KillHandle;
use crate::request_log::{LoggedRequest, RequestLog};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fault {
    /// The proxy responds with this status instead of forwarding the request.
    Rejected(u16),
    /// The connection breaks before the request reaches the server.
    RequestLost,
    /// The write takes effect, but the connection breaks before the response.
    ResponseLost,
    /// The write takes effect after this many seconds.
    Delayed(u64),
    /// The process is killed before the request reaches the server.
    KilledBefore,
    /// The process is killed after the write takes effect.
    KilledAfter,
}

impl Fault {
    pub(crate) const ALL: [Self; 8] = [
        Self::Rejected(409),
        Self::Rejected(429),
        Self::Rejected(500),
        Self::RequestLost,
        Self::ResponseLost,
        Self::Delayed(2),
        Self::KilledBefore,
        Self::KilledAfter,
    ];

    pub(crate) fn is_kill(self) -> bool {
        matches!(self, Self::KilledBefore | Self::KilledAfter)
    }
}

/// One write of a process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NamedWrite {
    /// See [`LoggedRequest::name`].
    pub(crate) request: String,
    /// The number of writes with the same name to let through first.
    #[serde(default)]
    pub(crate) skip: usize,
}

struct PendingFault {
    fault: Fault,
    write: NamedWrite,
    stack: String,
    kill_handle: Arc<KillHandle>,
}

/// A proxy for one process at a time. It stops on drop.
pub(crate) struct Proxy {
    shared: Arc<Shared>,
    folder: TempDir,
    _stop: oneshot::Sender<()>,
}

struct Shared {
    request_log: Arc<RequestLog>,
    run: AtomicUsize,
    pending_fault: Mutex<Option<PendingFault>>,
}

impl Proxy {
    /// Starts a proxy to this kubeconfig's API server, in the calling thread's network namespace. Several proxies may share one
    /// log.
    pub(crate) fn start(kubeconfig: &Path, request_log: &Arc<RequestLog>) -> Self {
        let shared = Arc::new(Shared {
            request_log: Arc::clone(request_log),
            run: AtomicUsize::new(request_log.next_run()),
            pending_fault: Mutex::default(),
        });
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a listener for tokio");
        let port = listener.local_addr().expect("an address").port();
        let folder = tempfile::tempdir().expect("a directory");
        fs::write(folder.path().join("kubeconfig"), proxy_kubeconfig(port)).expect("a kubeconfig");
        let (stop, stopped) = oneshot::channel();
        let (kubeconfig, serving) = (kubeconfig.to_owned(), Arc::clone(&shared));
        thread::spawn(move || listen(listener, &kubeconfig, &serving, stopped));
        Self { shared, folder, _stop: stop }
    }

    /// A kubeconfig that points at the proxy.
    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.folder.path().join("kubeconfig")
    }

    /// Attributes later requests to a new process, and clears any pending fault.
    pub(crate) fn begin_run(&self) -> usize {
        let run = self.shared.request_log.next_run();
        self.shared.run.store(run, Ordering::SeqCst);
        self.shared.set_fault(None);
        run
    }

    /// Injects `fault` at a write of the next process for `stack`.
    pub(crate) fn inject_fault(
        &self,
        stack: &str,
        write: &NamedWrite,
        fault: Fault,
        kill_handle: &Arc<KillHandle>,
    ) {
        self.shared.set_fault(Some(PendingFault {
            fault,
            write: write.clone(),
            stack: stack.to_owned(),
            kill_handle: Arc::clone(kill_handle),
        }));
    }

    /// Whether the fault is still pending.
    pub(crate) fn is_armed(&self) -> bool {
        self.shared.pending_fault.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }
}

/// A kubeconfig without credentials, because the proxy uses its own.
fn proxy_kubeconfig(port: u16) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: proxy\n\
         clusters: [{{ name: proxy, cluster: {{ server: \"http://127.0.0.1:{port}\" }} }}]\n\
         contexts: [{{ name: proxy, context: {{ cluster: proxy, user: nobody }} }}]\n\
         users: [{{ name: nobody, user: {{}} }}]\n"
    )
}

fn listen(
    listener: std::net::TcpListener,
    kubeconfig: &Path,
    shared: &Arc<Shared>,
    stopped: oneshot::Receiver<()>,
) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = client(kubeconfig).await;
        let listener = TcpListener::from_std(listener).expect("a listener");
        let accepting = async {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, client.clone(), Arc::clone(shared)));
            }
        };
        tokio::select! {
            () = accepting => {}
            _ = stopped => {}
        }
    });
}

async fn client(kubeconfig: &Path) -> Client {
    let file = Kubeconfig::read_from(kubeconfig).expect("the control plane's kubeconfig");
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
    let mut config = config.expect("a configuration");
    config.default_retry = false;
    config.read_timeout = None;
    Client::try_from(config).expect("a client")
}

/// Serves the requests of one connection in order.
async fn serve(stream: TcpStream, client: Client, shared: Arc<Shared>) {
    let _ = stream.set_nodelay(true);
    let mut stream = BufReader::new(stream);
    while let Some(request) = wire::read(&mut stream).await {
        if shared.forward(request, &mut stream, &client).await.is_none() {
            return;
        }
    }
}

impl Shared {
    fn set_fault(&self, pending_fault: Option<PendingFault>) {
        *self.pending_fault.lock().unwrap_or_else(PoisonError::into_inner) = pending_fault;
    }

    /// Returns the pending fault if this request is the chosen write.
    fn take_due_fault(&self, logged: &LoggedRequest) -> Option<PendingFault> {
        let mut pending_fault = self.pending_fault.lock().unwrap_or_else(PoisonError::into_inner);
        let waiting = pending_fault.as_mut()?;
        if !logged.is_write() || logged.name(&waiting.stack) != waiting.write.request {
            return None;
        }
        if waiting.write.skip > 0 {
            waiting.write.skip -= 1;
            return None;
        }
        pending_fault.take()
    }

    /// Forwards a request or injects its fault. `None` closes the connection.
    async fn forward(
        &self,
        request: Request,
        stream: &mut BufReader<TcpStream>,
        client: &Client,
    ) -> Option<()> {
        let logged = request.to_logged(self.run.load(Ordering::SeqCst));
        let pending_fault = self.take_due_fault(&logged);
        let number = self.request_log.push(logged);
        let fault = pending_fault.as_ref().map(|pending_fault| pending_fault.fault);
        match (&pending_fault, fault) {
            (_, Some(Fault::Rejected(code))) => {
                self.request_log.set_client_status(number, code);
                return wire::refuse(stream, code).await;
            }
            (_, Some(Fault::RequestLost)) => return None,
            (Some(pending_fault), Some(Fault::KilledBefore)) => {
                pending_fault.kill_handle.kill();
                return None;
            }
            (_, Some(Fault::Delayed(time))) => sleep(Duration::from_secs(time)).await,
            _ => {}
        }
        let response = client.send(request.into_forwarded()).await.ok()?;
        let code = response.status().as_u16();
        match (&pending_fault, fault) {
            (Some(pending_fault), Some(Fault::KilledAfter)) => {
                self.request_log.set_server_status(number, code);
                pending_fault.kill_handle.kill();
                None
            }
            (_, Some(Fault::ResponseLost)) => {
                // Read the entire response, so that the server has finished the write.
                let _ = response.into_body().collect().await;
                self.request_log.set_server_status(number, code);
                None
            }
            _ => {
                self.request_log.set_server_status(number, code);
                self.request_log.set_client_status(number, code);
                wire::relay_response(stream, response).await
            }
        }
    }
}
