//! Connects simulated pods to simulated databases: runs their processes and routes statements to them.

use std::collections::BTreeSet;

use db_engine::drivers::driver;
use db_engine::engine::{DiagnosisStep, Engine, Login, Outage, ResponseError, Topology};
use db_engine::placement::replica_map::ReplicaMap;
use db_engine::simulated::{
    DatabaseProcess, Load, LoadError, ProcessKind, Simulated, environment, variable,
};
use db_engine::statement::{Answer, Statement};
use serde_json::{Value, json};
use tsinfra_model::k8s::object;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, ObjectKey};
use tsinfra_model::observed::{DatabaseScope, DatabaseView, stop_delay};
use tsinfra_model::plan::identity::{
    ClaimOwners, {self},
};

use super::api_server::errors::SimApiError;
use super::api_server::requests::{
    pod_claims, {self},
};
use super::api_server::selectors::has_labels;
use super::cluster::{SimCluster, is_terminating};
use super::controllers::stateful_sets::is_ready;
use super::directories::claim_data_id;
use super::fault_state::DatabaseFault;
use super::values::{
    list, text, {self},
};

/// Returns the kind of database process in a pod, and its container.
fn database_container(pod: &Value) -> Option<(ProcessKind, &Value)> {
    list(pod, "/spec/containers").iter().find_map(|container| {
        let names: Vec<&str> =
            list(container, "/env").iter().filter_map(|one| one["name"].as_str()).collect();
        let has = |name: &str| names.contains(&name);
        Some((ProcessKind::detect(has)?, container))
    })
}

/// Returns a container's environment variables in order, with field references resolved.
fn container_env<'a>(
    pod: &'a Value,
    container: &'a Value,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    list(container, "/env").iter().map(|variable| {
        let field_ref = || match text(variable, "/valueFrom/fieldRef/fieldPath") {
            "metadata.name" => text(pod, "/metadata/name"),
            "metadata.namespace" => text(pod, "/metadata/namespace"),
            _ => "",
        };
        (text(variable, "/name"), variable["value"].as_str().unwrap_or_else(field_ref))
    })
}

/// Returns a pod's database key (`namespace/cluster`) and member address. This runs on every tick, so it evaluates only
/// the variables that it needs.
pub(super) fn member_address(key: &ObjectKey, pod: &Value) -> Option<(String, String)> {
    let (kind, container) = database_container(pod)?;
    let all: Vec<(&str, &str)> = container_env(pod, container).collect();
    let address = variable(&all, kind.address_variable())?;
    let label =
        object::at(pod, "/metadata/labels").and_then(|labels| labels.get(LABEL_CLUSTER)?.as_str());
    // The pods of another tool get the name that `tsinfra import` gives their cluster.
    let from_env =
        || variable(&all, "cluster_name").unwrap_or_else(|| kind.engine().as_str().to_owned());
    let cluster = label.map_or_else(from_env, str::to_owned);
    Some((format!("{}/{cluster}", key.namespace.as_deref().unwrap_or_default()), address))
}

/// Returns a pod's process with its image and environment, but without its data directory.
fn pod_process(pod: &Value) -> Option<DatabaseProcess> {
    let (kind, container) = database_container(pod)?;
    let all = container_env(pod, container);
    let env = environment(all.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let (address, image) =
        (env.get(kind.address_variable())?.clone(), text(container, "/image").to_owned());
    let image = match image.strip_suffix(":latest") {
        Some(repository) => format!("{repository}:{}", driver(kind.engine()).info().newest_release),
        None => image,
    };
    Some(DatabaseProcess { kind, address, data: String::new(), image, env })
}

/// True if a pod runs a database member that serves clients. These members join the cluster through the control members.
pub(super) fn serves_clients(pod: &Value) -> bool {
    database_container(pod).is_some_and(|(kind, _)| kind.serves_clients())
}

/// Returns the startup time of a pod's database process, if it has one.
pub(super) fn start_ms(pod: &Value) -> Option<u64> {
    database_container(pod).map(|(kind, _)| kind.start_ms())
}

/// Returns an ID for a pod's data: the ID of the data on its first PVC, or the pod's UID if it has no PVC.
fn data_identity(cluster: &SimCluster, key: &ObjectKey, pod: &Value) -> String {
    let on_pvc = pod_claims(key, pod).first().and_then(|claim| claim_data_id(cluster, pod, claim));
    on_pvc.unwrap_or_else(|| text(pod, "/metadata/uid").to_owned())
}

/// Returns the variables that a pod's database container reads from ConfigMaps at startup.
fn config_map_env(cluster: &SimCluster, key: &ObjectKey, pod: &Value) -> Vec<(String, String)> {
    let resolved = |variable: &Value| {
        let source = object::at(variable, "/valueFrom/configMapKeyRef")?;
        let map = ObjectKey::namespaced(
            Kind::ConfigMap,
            key.namespace.as_deref()?,
            text(source, "/name"),
        );
        let value = cluster.get(&map)?.get("data")?.get(text(source, "/key"))?.as_str()?;
        Some((text(variable, "/name").to_owned(), value.to_owned()))
    };
    let container_env =
        database_container(pod).into_iter().flat_map(|(_, container)| list(container, "/env"));
    container_env.filter_map(resolved).collect()
}

/// Notifies the database that a pod's containers have started.
pub(super) fn notify_started(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    let Some(process) = pod_process(pod) else { return };
    let Some((name, _)) = member_address(key, pod) else { return };
    let mut process = DatabaseProcess { data: data_identity(cluster, key, pod), ..process };
    process.env.extend(config_map_env(cluster, key, pod));
    let now = cluster.clock_ms;
    let id = cluster.next_uid();
    if !cluster.databases.contains_key(&name) {
        cluster.databases.insert(name.clone(), Simulated::new(&process, &id, "sandbox"));
    }
    if let Some(sim) = cluster.databases.get_mut(&name) {
        sim.member_up(&process, now);
    }
}

/// Notifies the database that a pod's containers have exited. The pod's DNS name still resolves.
pub(super) fn notify_exited(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    notify(cluster, key, pod, Simulated::member_down);
}

/// Notifies the database that a pod's process was killed. Call [`notify_exited`] or [`notify_dns_removed`] next.
pub(super) fn notify_killed(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    notify(cluster, key, pod, Simulated::member_killed);
}

/// Notifies the database that a pod and its DNS name no longer exist.
pub(super) fn notify_dns_removed(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    notify(cluster, key, pod, Simulated::dns_removed);
}

/// Notifies the database that a pod has an IP address, so its DNS name will soon resolve.
pub(super) fn notify_dns_added(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    notify(cluster, key, pod, Simulated::dns_restored);
}

fn notify(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    pod: &Value,
    event: fn(&mut Simulated, &str, u64),
) {
    let Some((name, address)) = member_address(key, pod) else { return };
    let now = cluster.clock_ms;
    if let Some(sim) = cluster.databases.get_mut(&name) {
        event(sim, &address, now);
    }
}

/// True if a pod's process has exited but its preStop hook still delays deletion, which keeps the pod's DNS name alive.
pub(super) fn is_in_pre_stop(cluster: &SimCluster, key: &ObjectKey, pod: &Value) -> bool {
    let Some((kind, _)) = database_container(pod) else { return false };
    let delay = stop_delay(driver(kind.engine()), pod);
    member_address(key, pod).is_some_and(|(name, address)| {
        let sim = cluster.databases.get(&name);
        sim.is_some_and(|sim| sim.needs_dns_name(&address, delay, cluster.clock_ms))
    })
}

/// Returns whether a pod passes its readiness probe. A pod without a database process always does.
pub(super) fn is_responding(cluster: &SimCluster, key: &ObjectKey, pod: &Value) -> bool {
    let Some((name, address)) = member_address(key, pod) else { return true };
    let sim = cluster.databases.get(&name);
    sim.is_some_and(|sim| sim.is_ready(&address, cluster.clock_ms))
}

/// Queries a database's topology, trying its ready pods in order.
pub(super) fn view(cluster: &SimCluster, scope: &DatabaseScope) -> DatabaseView {
    let mut last_outage: Option<Outage> = None;
    for (key, pod) in queryable_pods(cluster, scope) {
        match query_topology(cluster, scope, key, pod) {
            Ok(seen) => return seen,
            Err(why) => last_outage = Some(why),
        }
    }
    last_outage.map_or(DatabaseView::Absent, |why| DatabaseView::Unreachable { why })
}

fn query_topology(
    cluster: &SimCluster,
    scope: &DatabaseScope,
    key: &ObjectKey,
    pod: &Value,
) -> Result<DatabaseView, Outage> {
    let engine = driver(scope.engine);
    let no_response =
        || Outage::timeout(format!("{} does not respond on port {}", key.name, scope.port));
    let (name, address) = member_address(key, pod).ok_or_else(no_response)?;
    super::certificates::handshake(cluster, scope, pod)
        .map_err(|why| format!("{}: {why}", key.name))?;
    let is_password_set = cluster.databases.get(&name).is_some_and(|sim| sim.password().is_some());
    // The sandbox assumes that a Secret exists, unless tsinfra is to generate it.
    let exists = |name: &String| {
        cluster.get(&ObjectKey::namespaced(Kind::Secret, &scope.namespace, name)).is_some()
    };
    let has_secret =
        scope.credentials.as_ref().is_some_and(|name| !scope.generates_password || exists(name));
    if is_password_set && !has_secret {
        return Err(format!("{} rejected the default password", key.name).into());
    }
    let query = |statements: &[Statement]| {
        run_statements(cluster, (engine, &name), &address, statements).ok_or_else(no_response)
    };
    let unreadable_outage = |why: ResponseError| Outage {
        message: format!("{}: {why}", key.name),
        ..Outage::from_response_error(engine, &why)
    };
    let topology = engine
        .read_topology(&query(&engine.info().topology_statements)?)
        .map_err(unreadable_outage)?;
    let details = query(&engine.detail_statements(&topology))?;
    let mut topology = engine.read_details(&details, topology).map_err(unreadable_outage)?;
    let sim = cluster.databases.get(&name).filter(|_| scope.credentials.is_some());
    if sim.is_some_and(Simulated::has_default_password) {
        topology.login = Login::VendorDefault;
    }
    Ok(DatabaseView::Available(topology))
}

/// Sends statements to the member at `address` and returns the responses, or `None` if any gets no response.
fn run_statements(
    cluster: &SimCluster,
    (engine, name): (&dyn Engine, &str),
    address: &str,
    statements: &[Statement],
) -> Option<Vec<Answer>> {
    let fault = cluster.faults.database_fault(name, cluster.clock_ms);
    // A query can mutate the simulator, but an observation must not change the cluster.
    let mut sim = cluster.databases.get(name)?.clone();
    let mut responses = Vec::new();
    for statement in statements {
        let response = sim.answer(address, statement, cluster.clock_ms)?;
        responses.push(if let Some(fault) = fault {
            fault.alter_response(response)?
        } else {
            response
        });
        // An uninitialized database would not respond to further statements.
        if let Some(Answer::Refused { message, .. }) = responses.last()
            && engine.is_uninitialized_error(message)
        {
            break;
        }
    }
    Some(responses)
}

/// Sends a query to the first pod that responds.
pub(super) fn query(
    cluster: &SimCluster,
    scope: &DatabaseScope,
    only_pod: Option<&str>,
    statement: &Statement,
) -> Result<Answer, String> {
    let mut pods = queryable_pods(cluster, scope)
        .filter(|(key, _)| only_pod.is_none_or(|name| key.name == name));
    let answer = pods.find_map(|(key, pod)| {
        let (name, address) = member_address(key, pod)?;
        run_statements(
            cluster,
            (driver(scope.engine), &name),
            &address,
            std::slice::from_ref(statement),
        )?
        .pop()
    });
    answer.ok_or_else(|| "no member responds".to_owned())
}

/// Queries the replica placement of a database with a known topology, through the first pod that responds.
pub(super) fn query_replica_map(
    cluster: &SimCluster,
    scope: &DatabaseScope,
    topology: &Topology,
) -> Result<ReplicaMap, String> {
    let engine = driver(scope.engine);
    let responses = queryable_pods(cluster, scope).find_map(|(key, pod)| {
        let (name, address) = member_address(key, pod)?;
        run_statements(cluster, (engine, &name), &address, &engine.replica_map_statements(topology))
    });
    let responses = responses.ok_or_else(|| "no member responds".to_owned())?;
    engine.read_replica_map(&responses, topology).map_err(|unreadable| unreadable.to_string())
}

/// Returns why a decommissioning member is not draining, if the database reports a reason.
pub(super) fn drain_blocker(
    cluster: &SimCluster,
    scope: &DatabaseScope,
    id: i64,
) -> Option<String> {
    let engine = driver(scope.engine);
    let reachable = queryable_pods(cluster, scope).find_map(|(key, pod)| member_address(key, pod));
    let (name, address) = reachable?;
    let mut responses = Vec::new();
    loop {
        match engine.diagnose_drain(id, &responses) {
            DiagnosisStep::Done(why) => return why,
            DiagnosisStep::Query(statement) => {
                responses.extend(run_statements(cluster, (engine, &name), &address, &[statement])?);
            }
        }
    }
}

impl SimCluster {
    /// Returns whether the process in a pod passes its readiness probe now. The pod's status can lag behind.
    pub fn is_serving(&self, pod: &ObjectKey) -> bool {
        self.get(pod).is_some_and(|value| is_responding(self, pod, value))
    }

    /// Writes test data to the database `name` (`namespace/cluster`) until it holds the regions that `load` specifies.
    pub fn load_database(&mut self, name: &str, load: Load) -> Result<(), LoadError> {
        let loaded = self.databases.get_mut(name).ok_or(LoadError::Absent)?.load(load);
        self.revision += u64::from(loaded.is_ok());
        loaded
    }
}

/// Sends a statement about `member` to its database, through a ready pod that matches `statement.recipient`.
pub(super) fn execute(
    cluster: &mut SimCluster,
    scope: &DatabaseScope,
    member: &ObjectKey,
    statement: &Statement,
) -> Result<(), SimApiError> {
    let no_recipient =
        || SimApiError::Invalid("no other member is ready to receive the statement".to_owned());
    let mut pods = queryable_pods(cluster, scope)
        .filter(|(key, _)| statement.recipient.includes(&key.name, &member.name));
    let found = pods.find_map(|(key, pod)| member_address(key, pod));
    drop(pods);
    let (name, address) = found.ok_or_else(no_recipient)?;
    let now = cluster.clock_ms;
    let fault = cluster.faults.database_fault(&name, now);
    let no_response =
        || SimApiError::NoResponse(format!("no response to `{}`", statement.redacted()));
    let sim = cluster.databases.get_mut(&name).ok_or_else(no_recipient)?;
    // A database without a majority may still accept a change and execute it much later.
    let engine = driver(scope.engine);
    let probe_response = if engine.needs_majority(statement) {
        sim.answer(&address, &engine.info().majority_probe, now)
    } else {
        None
    };
    if let Some(Answer::Refused { code, message }) = probe_response {
        let why = format!("the database cannot accept changes now (code {code}): {message}");
        return Err(SimApiError::Invalid(why));
    }
    // A database that rejects everything must not execute the statement.
    let response = match fault {
        Some(DatabaseFault::Rejecting) => DatabaseFault::Rejecting.alter_response(Answer::Accepted),
        Some(fault) => {
            sim.answer(&address, statement, now).and_then(|response| fault.alter_response(response))
        }
        None => sim.answer(&address, statement, now),
    };
    cluster.revision += 1;
    statement.check_accepted(response.ok_or_else(no_response)?).map_err(SimApiError::Invalid)
}

/// Annotates PVCs with the database and member IDs that the database reports.
pub(super) fn identify(
    cluster: &mut SimCluster,
    stack: &str,
    (scope, known): (&DatabaseScope, &str),
    claims: &ClaimOwners,
) -> Result<(), SimApiError> {
    let DatabaseView::Available(topology) = view(cluster, scope) else { return Ok(()) };
    for (key, ids) in identity::annotations_by_claim(&topology, known, claims) {
        if cluster.get(key).is_some() {
            requests::patch_with(cluster, key, |live| {
                identity::annotate_patch(key, live, stack, &ids)
            })?;
        }
    }
    Ok(())
}

/// Returns the pods through which a database can be queried.
fn queryable_pods<'a>(
    cluster: &'a SimCluster,
    scope: &'a DatabaseScope,
) -> impl Iterator<Item = (&'a ObjectKey, &'a Value)> {
    let selector = json!(scope.labels);
    let responds_early = driver(scope.engine).info().responds_before_ready;
    cluster.with_prefix(scope.pod_prefix()).filter(move |(_, pod)| {
        has_labels(values::at(pod, "/metadata/labels"), &selector)
            && (is_ready(pod) || responds_early && !is_terminating(pod))
            && scope.has_query_port(pod)
    })
}

/// Drops the databases that have neither a pod nor a PVC left. A database is set aside while volumes of its namespace remain,
/// and returns when its volumes are rebound.
pub(super) fn drop_deleted_databases(cluster: &mut SimCluster) {
    if cluster.databases.is_empty() && cluster.stranded_databases.is_empty() {
        return;
    }
    let (mut remaining, mut rebound) = (BTreeSet::<String>::new(), BTreeSet::new());
    for kind in [Kind::Pod, Kind::PersistentVolumeClaim] {
        for (key, value) in cluster.of_kind(kind) {
            let label = object::at(value, "/metadata/labels")
                .and_then(|all| all.get(LABEL_CLUSTER)?.as_str());
            if let Some(name) = label {
                let name = format!("{}/{name}", key.namespace.as_deref().unwrap_or_default());
                rebound.extend(
                    object::annotation(value, object::ANNOTATION_REBOUND).map(|_| name.clone()),
                );
                remaining.insert(name);
            } else if let Some((name, _)) = member_address(key, value) {
                remaining.insert(name);
            }
        }
    }
    for name in cluster.databases.clone().keys().filter(|name| !remaining.contains(*name)) {
        let database = cluster.databases.remove(name);
        cluster.stranded_databases.extend(database.map(|database| (name.clone(), database.into())));
    }
    for (name, database) in std::mem::take(&mut cluster.stranded_databases) {
        let is_own = |(_, volume): (&ObjectKey, &Value)| {
            name.split('/').next() == Some(text(volume, "/spec/claimRef/namespace"))
        };
        if rebound.contains(&name) && !cluster.databases.contains_key(&name) {
            cluster.databases.insert(name, std::sync::Arc::unwrap_or_clone(database));
        } else if cluster.of_kind(Kind::PersistentVolume).any(is_own) {
            cluster.stranded_databases.insert(name, database);
        }
    }
}
