//! The lifecycle of one stack: apply, restart, scale out, scale in and destroy, with writes between the steps.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use db_engine::cluster::{EngineKind, Role};
use db_engine::statement::Answer;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;
use tsinfra::k8s::object::{Kind, LABEL_STACK, Labels, ObjectKey};
use tsinfra::live::{LiveOptions, LiveWorld};
use tsinfra::observed::{ListRequest, LiveObject, ReadScope};
use tsinfra::plan::step::Action;
use tsinfra::stack::Stack;
use tsinfra::world::World as _;

use crate::client::{Client, Error};
use crate::options::{EngineOptions, Options, Storage};
use crate::{rows, stacks};

/// Rows written before each step. The total stays below IoTDB's REST limit of 10,000 rows.
const BATCH: u64 = 2_000;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// A framed Thrift call of `getProperties`, which IoTDB's client port answers without a login.
const THRIFT_CALL: &[u8] = b"\0\0\0\x1a\x80\x01\0\x01\0\0\0\x0dgetProperties\0\0\0\x01\0";

struct LifecycleRun<'a> {
    options: &'a Options,
    engine: &'a EngineOptions,
    live: LiveWorld,
    /// The stack's name and its namespace.
    name: String,
    file: PathBuf,
    start_ms: u64,
}

/// Runs the lifecycle in a new namespace. After a failure, everything stays in place for debugging.
pub(crate) async fn run(options: &Options, engine: &EngineOptions) -> Result<(), Error> {
    let live =
        LiveWorld::open(LiveOptions { kubeconfig: None, context: Some(options.context.clone()) });
    let storage = match &options.storage {
        Storage::DefaultClass => Storage::Class(default_class(&live).await?),
        other => other.clone(),
    };
    let options = &Options { storage, ..options.clone() };
    let start_ms = u64::try_from(jiff::Timestamp::now().as_millisecond())?;
    let name = format!("conformance-{}-{:06x}", engine.kind.as_str(), start_ms & 0xff_ffff);
    let file = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.toml"));
    let run = LifecycleRun { options, engine, live, name, file, start_ms };
    if run.namespace().await?.is_some() {
        return Err(format!("namespace {} already exists; run the test again", run.name).into());
    }
    run.steps().await.map_err(|error| {
        let (name, file, context) = (&run.name, run.file.display(), &options.context);
        format!(
            "{error}\nNamespace {name} is kept for debugging. To clean up, run:\n  \
             tsinfra destroy {file} --context {context}\n  kubectl --context {context} delete namespace {name}"
        )
        .into()
    })
}

async fn list(live: &LiveWorld, list: ListRequest) -> Result<Vec<(ObjectKey, LiveObject)>, Error> {
    let scope = ReadScope { lists: vec![list], ..ReadScope::default() };
    Ok(live.observe(&scope).await?.objects.into_iter().collect())
}

async fn default_class(live: &LiveWorld) -> Result<String, Error> {
    let all = ListRequest { kind: Kind::StorageClass, namespace: None, labels: Labels::new() };
    let default = list(live, all).await?.into_iter().find(|(_, class)| {
        class.value["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"]
            == "true"
    });
    let help = "the cluster has no default StorageClass; set TSINFRA_CONFORMANCE_STORAGE_CLASS or \
                TSINFRA_CONFORMANCE_LOCAL_NODES";
    Ok(default.ok_or(help)?.0.name)
}

impl LifecycleRun<'_> {
    async fn steps(&self) -> Result<(), Error> {
        let kind = self.engine.kind;
        let stack = self.write_stack(0)?;
        let cluster = stack.clusters.values().next().ok_or("the stack has no cluster")?;
        let serving = cluster.pools.values().filter(|pool| pool.role == Role::Mixed);
        let members: usize = serving.map(|pool| pool.nodes as usize).sum();
        let client = Client { live: &self.live, stack: &stack, cluster };
        self.change("apply", "apply").await?;
        if kind == EngineKind::Iotdb {
            timeout(CONNECT_TIMEOUT, self.check_client_port()).await??;
        }
        let mut written = 0;
        for (step, command, extra) in
            [("restart", "restart", 0_u8), ("scale out", "apply", 1), ("scale in", "apply", 0)]
        {
            let pod = client.pods().await?.into_iter().next().ok_or("no pod is Ready")?;
            let inserts = rows::inserts(kind, self.start_ms, &(written..written + BATCH));
            let schema = if written == 0 { rows::schema(kind) } else { Vec::new() };
            for statement in schema.iter().chain(&inserts) {
                client.run(&pod, statement).await?;
            }
            written += BATCH;
            let before = self.containers().await?;
            self.write_stack(extra.into())?;
            self.change(step, command).await?;
            if command == "restart" && !before.is_disjoint(&self.containers().await?) {
                return Err("`tsinfra restart` left a container running".into());
            }
            self.compare(&client, members + usize::from(extra), written).await?;
        }
        self.tsinfra(&["destroy", "--auto-approve"]).await?;
        self.clean_up().await?;
        println!(
            "{}: PASSED: version {}, {written} rows written and found",
            kind.as_str(),
            cluster.version
        );
        Ok(())
    }

    fn write_stack(&self, extra: i64) -> Result<Stack, Error> {
        let text = stacks::text(self.options, self.engine, &self.name, extra);
        std::fs::write(&self.file, &text)?;
        Ok(tsinfra::language::read("stack.toml", &text)
            .map_err(|errors| errors.render(false, 100))?)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tsinfra"));
        command.args(arguments).arg(&self.file).args(["--context", &self.options.context]);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// tsinfra's own timeouts bound each command.
    async fn tsinfra(&self, arguments: &[&str]) -> Result<(), Error> {
        let shown = format!("tsinfra {}", arguments.join(" "));
        println!("$ {shown} {}", self.file.display());
        let status = self.command(arguments).status().await?;
        if status.success() { Ok(()) } else { Err(format!("`{shown}` failed: {status}").into()) }
    }

    /// Runs a command that changes the cluster. Afterwards the cluster must be healthy, with nothing left to apply.
    async fn change(&self, step: &str, command: &str) -> Result<(), Error> {
        let started = Instant::now();
        self.tsinfra(&[command, "--auto-approve"]).await?;
        println!("{}: {step} took {} s", self.engine.kind.as_str(), started.elapsed().as_secs());
        self.tsinfra(&["status", "--detailed-exitcode"]).await?;
        self.tsinfra(&["plan", "--detailed-exitcode"]).await
    }

    /// Queries every serving pod. A result that lacks rows is not retried.
    async fn compare(
        &self,
        client: &Client<'_>,
        members: usize,
        written: u64,
    ) -> Result<(), Error> {
        let pods = client.pods().await?;
        if pods.len() != members {
            return Err(format!("expected {members} Ready serving pods, found {pods:?}").into());
        }
        for pod in &pods {
            let Answer::ResultTable(table) =
                client.run(pod, &rows::select(self.engine.kind)).await?
            else {
                return Err(format!("the query on {pod} returned no table").into());
            };
            rows::compare(&table, written).map_err(|error| format!("query on {pod}: {error}"))?;
        }
        println!("{}: all {written} rows found through {members} pods", self.engine.kind.as_str());
        Ok(())
    }

    /// IoTDB's client port is not the REST port that the other checks use, and can be bound to a different address.
    async fn check_client_port(&self) -> Result<(), Error> {
        let mut connect = self.command(&["connect", "--sql"]).stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(connect.stdout.take().ok_or("no output")?).lines();
        let address = output.next_line().await?.ok_or("`tsinfra connect` printed no address")?;
        let mut stream = TcpStream::connect(address.trim()).await?;
        stream.write_all(THRIFT_CALL).await?;
        let reply = stream.read_u32().await;
        reply.map_err(|error| format!("no response through `tsinfra connect`: {error}"))?;
        Ok(connect.kill().await?)
    }

    async fn owned(
        &self,
        kind: Kind,
        namespace: Option<String>,
    ) -> Result<Vec<(ObjectKey, LiveObject)>, Error> {
        let labels = Labels::from([(LABEL_STACK.to_owned(), self.name.clone())]);
        list(&self.live, ListRequest { kind, namespace, labels }).await
    }

    /// The ids of the stack's running containers.
    async fn containers(&self) -> Result<BTreeSet<String>, Error> {
        let pods = self.owned(Kind::Pod, Some(self.name.clone())).await?;
        let ready = pods.iter().filter(|(_, pod)| pod.is_ready());
        let ids = ready.filter_map(|(_, pod)| pod.text("/status/containerStatuses/0/containerID"));
        let ids: BTreeSet<String> = ids.map(str::to_owned).collect();
        if ids.is_empty() { Err("no pod reports a container id".into()) } else { Ok(ids) }
    }

    async fn namespace(&self) -> Result<Option<(ObjectKey, LiveObject)>, Error> {
        let key = ObjectKey::cluster_scoped(Kind::Namespace, &self.name);
        let scope = ReadScope { gets: vec![key], ..ReadScope::default() };
        Ok(self.live.observe(&scope).await?.objects.into_iter().next())
    }

    /// `destroy` keeps the namespace, and the PVs and StorageClasses of local tiers.
    async fn clean_up(&self) -> Result<(), Error> {
        if let Some((pod, _)) = self.owned(Kind::Pod, Some(self.name.clone())).await?.first() {
            return Err(format!("`tsinfra destroy` left {pod}").into());
        }
        let mut left = Vec::from_iter(self.namespace().await?);
        if matches!(self.options.storage, Storage::Local(_)) {
            left.extend(self.owned(Kind::PersistentVolume, None).await?);
            left.extend(self.owned(Kind::StorageClass, None).await?);
            println!("The directory {}/{} remains on each node.", stacks::LOCAL_ROOT, self.name);
        }
        for (object, live) in left {
            let uid = live.text("/metadata/uid").ok_or("an object has no uid")?.to_owned();
            self.live.perform(&Action::delete(object, uid)).await?;
        }
        Ok(std::fs::remove_file(&self.file)?)
    }
}
