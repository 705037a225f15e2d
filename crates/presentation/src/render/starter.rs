//! Generates a small, complete starter stack, with comments on the values to change.

mod production;

use db_engine::cluster::{EngineKind, KaiwudbVariant, Role};
use db_engine::drivers::driver;
use sha2::{Digest as _, Sha256};
use tsinfra_language::formatter::format_toml;
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::stack::Reclaim;
use tsinfra_model::wording::escape_untrusted_json;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StarterOptions {
    pub name: String,
    /// The namespace, or `None` to use the stack's name.
    pub namespace: Option<String>,
    /// The kubeconfig context that the stack is pinned to.
    pub context: Option<String>,
    /// The stack's file name, for the example commands.
    pub file: String,
    pub engine: EngineKind,
    pub disks: VolumeSource,
    pub profile: StarterProfile,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StarterProfile {
    /// A disposable cluster: it has no deletion protection, and its CSI volumes are deleted with
    /// it.
    Throwaway,
    Protected,
    /// A protected cluster in three zones, with backups and unattended runs.
    Production,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeSource {
    /// Local directories on the named Kubernetes nodes. If too few nodes are named, placeholder
    /// names fill the gap.
    Local(Vec<String>),
    /// An existing StorageClass with its reclaim policy, or `None` to create one with a placeholder
    /// driver.
    Csi(Option<(String, Reclaim)>),
}

/// The number of database pods in each generated pool, enough to survive the loss of one pod.
const MEMBERS: usize = 3;

/// The maximum length of a generated stack name, excluding its hash. StorageClass and PV names
/// start with the stack name.
const NAME_MAX: usize = 32;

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

fn unformatted_text(starter: &StarterOptions) -> String {
    let StarterOptions { name, namespace, context, file, engine, disks, profile } = starter;
    let is_throwaway = *profile == StarterProfile::Throwaway;
    let is_production = *profile == StarterProfile::Production;
    let (driver, title, word) = (driver(*engine), engine.title(), engine.as_str());
    // Control members need little space, so they get their own tier and cannot take a data volume.
    let has_control_pool = driver.info().voters_count().is_none()
        && driver.info().roles.iter().any(|info| info.role == Role::Control);
    let tiers: Vec<(&str, &str)> = has_control_pool
        .then_some(("meta", "10Gi"))
        .into_iter()
        .chain([("data", "100Gi")])
        .collect();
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
    for (tier, size) in &tiers {
        text.push_str(&storage(word, disks, tier, size, reclaim));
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
    text.push_str(&if is_production {
        production::replication(*engine)
    } else {
        "# To survive the loss of a zone, set `spread = \"zone\"` before the first apply.\n"
            .to_owned()
    });
    for (tier, size) in tiers {
        let (role, memory, note) = match tier {
            "meta" => ("control", "2Gi", "stores metadata; use an odd number of members"),
            _ => ("mixed", "8Gi", "stores data and serves clients"),
        };
        text.push_str(&format!(
            "\n[cluster.db.pool.{}]\nrole      = \"{role}\"{}# {note}\nnodes     = \
             {MEMBERS}\nstorage   = {{ tier = \"{tier}\", size = \"{size}\" }}\nresources = {{ \
             cpu = \"2\", memory = \"{memory}\" }}\n",
            if tier == "meta" { "config" } else { "data" },
            " ".repeat(16 - role.len()),
        ));
    }
    if is_production {
        let is_local = matches!(disks, VolumeSource::Local(_));
        let drill_path = is_local.then(|| format!("/data/{word}/drill"));
        text.push_str(&production::operations(name, driver.info().backups, drill_path.as_deref()));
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
fn storage(word: &str, disks: &VolumeSource, tier: &str, size: &str, reclaim: &str) -> String {
    let mut text = format!("\n[storage.{tier}]\n");
    match disks {
        VolumeSource::Local(nodes) => {
            text.push_str(
                "kind    = \"local\"\nreclaim = \"retain\"\nprepare = \"create\"    # tsinfra \
                 creates the directories\n",
            );
            if nodes.len() < MEMBERS {
                text.push_str(
                    "# Replace the node names with your own. To list them, run `kubectl get \
                     nodes`.\n",
                );
            }
            text.push_str("volumes = [\n");
            let examples: Vec<String> =
                (1..=MEMBERS).map(|number| format!("worker-{number}")).collect();
            let known = nodes.iter().chain(examples.iter().skip(nodes.len()));
            for node_name in known.take(MEMBERS) {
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
