//! Generates a small, complete starter stack, with comments on the values to change.

mod options;
mod production;
mod single_node;
mod sizing;

use db_engine::cluster::{EngineKind, KaiwudbVariant, Role};
use db_engine::drivers::driver;
use sha2::{Digest as _, Sha256};
use tsinfra_language::formatter::format_toml;
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::stack::Reclaim;
use tsinfra_model::wording::escape_untrusted_json;

pub use self::options::{Redundancy, StarterLayout, StarterOptions, StarterProfile, VolumeSource};
use self::sizing::StarterPool;

/// The maximum length of a generated stack name, excluding its hash. StorageClass and PV names
/// start with the stack name.
const NAME_MAX: usize = 32;

const LOCAL_THROWAWAY_NOTE: &str = "\
Note: `destroy` keeps the data on local volumes, even with --throwaway. To free the disks, follow
\"Delete local volumes\" in docs/destroy-restore.md.";

const SHARED_NODES_WARNING: &str = "\
Warning: downtime if one Kubernetes node fails. Two pools store data, so two replicas of the same
data can share a node. Before the first apply, set `spread = \"zone\"`, or give each pool its own
nodes.";

/// Derives a stack name from a file's directory and stem. If characters are dropped, a hash keeps
/// the name unique.
pub fn name(directory: &str, stem: &str) -> String {
    let is_generic = ["stack", "-", directory].contains(&stem);
    let full = if is_generic { directory.to_owned() } else { format!("{directory}-{stem}") };
    let full = full.to_lowercase().replace(['_', ' ', '.'], "-");
    let full = full.trim_matches('-');
    let is_valid = |character: &char| character.is_ascii_alphanumeric() || *character == '-';
    let kept: String = full.chars().filter(is_valid).take(NAME_MAX).collect();
    // Kubernetes reserves the namespaces that start with `kube-`.
    let kept = kept.trim_start_matches("kube-").trim_matches('-');
    let hash = || hex(&Sha256::digest(full))[..6].to_owned();
    match kept {
        "" => format!("stack-{}", hash()),
        kept if kept == full => kept.to_owned(),
        kept => format!("{kept}-{}", hash()),
    }
}

pub fn text(starter: &StarterOptions) -> String {
    let text = unformatted_text(starter);
    format_toml(&text).unwrap_or(text)
}

/// Returns what a user must know before applying the stack.
pub fn warnings(starter: &StarterOptions) -> Vec<String> {
    let mut warnings = Vec::new();
    if starter.redundancy == Redundancy::SingleNode {
        warnings.push(single_node::WARNING.to_owned());
    }
    if replicas_can_share_a_node(starter) {
        warnings.push(SHARED_NODES_WARNING.to_owned());
    }
    if starter.profile == StarterProfile::Throwaway
        && matches!(starter.disks, VolumeSource::Local(_))
    {
        warnings.push(LOCAL_THROWAWAY_NOTE.to_owned());
    }
    warnings.extend(sizing::shortage(starter));
    warnings
}

/// Kubernetes spreads only the members of one pool. In a production stack, the database keeps the
/// replicas in separate zones.
fn replicas_can_share_a_node(starter: &StarterOptions) -> bool {
    let data_pools = sizing::pools(starter).iter().filter(|pool| pool.role.stores_data()).count();
    data_pools > 1 && starter.profile != StarterProfile::Production
}

fn unformatted_text(starter: &StarterOptions) -> String {
    let StarterOptions { name, namespace, context, file, engine, disks, profile, .. } = starter;
    let is_throwaway = *profile == StarterProfile::Throwaway;
    let is_production = *profile == StarterProfile::Production;
    let driver = driver(*engine);
    let title = engine.title();
    let word = engine.as_str();
    let pools = sizing::pools(starter);
    let volume_kind = match disks {
        VolumeSource::Local(_) => "local volumes",
        VolumeSource::Csi(_) => "CSI volumes",
    };
    let mut text = format!(
        "# {title} on {volume_kind}. See docs/stack.md for all configuration keys.\n#\n#   \
         tsinfra plan {file} --sandbox    preview the changes on a simulated cluster\n#   tsinfra \
         plan {file}              preview the changes on your cluster\n#   tsinfra apply \
         {file}\n\n[stack]\nname = \"{name}\"\n"
    );
    if let Some(namespace) = namespace {
        text.push_str(&format!("namespace = \"{namespace}\"\n"));
    }
    if matches!(disks, VolumeSource::Local(_)) {
        text.push_str(&format!(
            "paths = [\"/data/{word}\"]    # local volumes must be under this directory\n"
        ));
    }
    if let Some(context) = context {
        text.push_str(&format!("\n[target]\ncontext = {}\n", toml_string(context)));
    }
    let reclaim = match disks {
        VolumeSource::Csi(Some((_, Reclaim::Retain))) => "\"retain\"",
        _ if is_throwaway => "\"delete\"",
        _ => "\"retain\"    # `destroy` and scale-in keep the volumes",
    };
    for pool in &pools {
        text.push_str(&storage(starter, pool, reclaim));
        if is_production && *disks == VolumeSource::Csi(None) {
            text.push_str("expandable = true\n");
        }
    }
    text.push_str(&format!(
        "\n[cluster.db]\nengine  = \"{word}\"\nversion = \"{}\"\n",
        driver.info().default_release
    ));
    if !is_throwaway {
        text.push_str("protect = true    # `destroy` requires --consent cluster.db\n");
    }
    text.push_str(&security(*engine));
    text.push_str(&match starter.redundancy {
        Redundancy::SingleNode => single_node::replication(*engine),
        Redundancy::ThreeNodes if is_production => production::replication(*engine, starter.layout),
        Redundancy::ThreeNodes if replicas_can_share_a_node(starter) => {
            SHARED_NODES_WARNING.lines().map(|line| format!("# {line}\n")).collect()
        }
        Redundancy::ThreeNodes => {
            "# To survive the loss of a zone, set `spread = \"zone\"` before the first apply.\n"
                .to_owned()
        }
    });
    for pool in &pools {
        text.push_str(&pool_table(pool, starter.layout));
    }
    if is_production {
        let is_local = matches!(disks, VolumeSource::Local(_));
        let drill_path = is_local.then(|| format!("/data/{word}/drill"));
        text.push_str(&production::operations(name, driver.info().backups, drill_path.as_deref()));
    }
    text
}

/// Returns the `[cluster.db.pool.POOL]` table of one pool, with a comment on its role.
fn pool_table(pool: &StarterPool, layout: StarterLayout) -> String {
    let StarterPool { name, role, members, tier, volume_size, .. } = pool;
    let note = match (role, layout) {
        (Role::Control, _) => "Stores metadata. Use an odd number of members.",
        (Role::Mixed, StarterLayout::Mixed) => "Stores data and serves clients.",
        (Role::Mixed, StarterLayout::Separate) => {
            "Bootstraps the cluster, which requires a `mixed` pool. Stores data and serves clients."
        }
        (Role::Compute, _) => "Serves clients and stores no data, so scaling it moves no data.",
        (Role::Storage, _) => "Stores data and gets no client connections.",
    };

    let mut text = format!(
        "\n# {note}\n[cluster.db.pool.{name}]\nrole = \"{role}\"\nnodes = {members}\nstorage = \
         {{ tier = \"{tier}\", size = \"{volume_size}\" }}\nresources = {}\n",
        pool.resources(),
    );
    if *role == Role::Storage {
        text.push_str("# New members get a share of the existing data.\nscale_out = \"migrate\"\n");
    }
    text
}

/// Returns the cluster keys that protect a database from its first start. KaiwuDB uses certificates
/// without any key.
fn security(engine: EngineKind) -> String {
    let password = "credentials = { secret = \"db-root\", generate = true }    # a random \
                    password for `root`\n";
    let keys = match engine {
        EngineKind::Iotdb => {
            format!("{password}tls = {{ generate = true }}    # encrypts client connections\n")
        }
        EngineKind::Tdengine | EngineKind::Kaiwudb(KaiwudbVariant::Kwdb) => password.to_owned(),
        EngineKind::Kaiwudb(_) => String::new(),
    };
    keys + "network_policy = { clients = [{ labels = {} }] }    # admits clients only from this \
            namespace\n"
}

/// Returns the `[storage.TIER]` TOML table for one tier, with enough volumes for the pool that uses
/// the tier.
fn storage(starter: &StarterOptions, pool: &StarterPool, reclaim: &str) -> String {
    let word = starter.engine.as_str();
    let members = starter.redundancy.members();
    let StarterPool { tier, volume_size: size, .. } = pool;
    let mut text = format!("\n[storage.{tier}]\n");
    match &starter.disks {
        VolumeSource::Local(nodes) => {
            text.push_str(
                "kind    = \"local\"\nreclaim = \"retain\"\nprepare = \"create\"    # tsinfra \
                 creates the directories\n",
            );
            if pool.role == Role::Compute {
                text.push_str(
                    "recycle = \"scrub\"    # lets a scale-out reuse a removed member's \
                     directory\n",
                );
            }
            if nodes.len() < members {
                text.push_str(
                    "# Replace the node names with your own. To list them, run `kubectl get \
                     nodes`.\n",
                );
            }
            text.push_str("volumes = [\n");
            let examples: Vec<String> =
                (1..=members).map(|number| format!("worker-{number}")).collect();
            let known = nodes.iter().chain(examples.iter().skip(nodes.len()));
            for node_name in known.take(members) {
                text.push_str(&format!(
                    "  {{ node = \"{node_name}\", path = \"/data/{word}/{tier}\", capacity = \
                     \"{size}\" }},\n"
                ));
            }
            text.push_str("]\n");
        }
        VolumeSource::Csi(Some((class, _))) => {
            text.push_str(&format!(
                "kind    = \"csi\"\nclass   = \"{class}\"\nreclaim = {reclaim}\n"
            ));
        }
        VolumeSource::Csi(None) => text.push_str(&format!(
            "kind        = \"csi\"\nprovisioner = \"ebs.csi.aws.com\"    # your CSI driver; see \
             `kubectl get csidrivers`\nreclaim     = {reclaim}\n",
        )),
    }
    text
}

/// Quotes text so that the stack parser reads it back unchanged. JSON's escapes are valid in TOML.
fn toml_string(text: &str) -> String {
    escape_untrusted_json(&serde_json::Value::from(text.replace("${", "$${")).to_string())
}
