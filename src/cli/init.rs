//! `tsinfra init`.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use db_engine::cluster::EngineKind;

use super::args::TargetOptions;
use super::exit::{Exit, Failure};
use super::screen::Screen;
use super::worlds::{self, Purpose};
use crate::object::{Kind, Labels};
use crate::observed::{List, Observed, Scope};
use crate::plan::Connection;
use crate::plan::called::quoted;
use crate::planner::facts::machines::takes;
use crate::render::starter::{self, Disks, Starter};
use crate::stack::nearest::usual_word;
use crate::stack::{self, PodOptions};
use crate::world::World as _;

pub(super) const EXAMPLES: &str = "\
Examples:
  tsinfra init                                      asks what it has to know
  tsinfra init plant.toml --engine iotdb --disks local
  tsinfra init - --engine kaiwudb --disks csi       prints the stack
Names of machines and storage classes come from the current Kubernetes cluster, if there is one.";

/// Options of `init`.
#[derive(Debug, Args)]
pub(super) struct InitOptions {
    /// File to write; `-` prints the stack
    #[arg(value_name = "FILE", default_value = "stack.toml")]
    file: PathBuf,
    /// Database: iotdb, tdengine or kaiwudb
    #[arg(long, value_parser = engine)]
    engine: Option<EngineKind>,
    /// Where volumes come from
    #[arg(long, value_enum)]
    disks: Option<DiskKind>,
    /// Name of the stack [default: that of the file]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

/// A kind of disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DiskKind {
    /// Directories on the machines themselves
    Local,
    /// Volumes that a storage driver makes
    Csi,
}

fn engine(text: &str) -> Result<EngineKind, String> {
    let word = usual_word(text);
    let found = EngineKind::ALL.into_iter().find(|it| word == it.word());
    found
        .ok_or_else(|| format!("it is one of {}", EngineKind::ALL.map(EngineKind::word).join(", ")))
}

/// Writes a stack.
pub(super) fn run(
    options: &InitOptions,
    target: &TargetOptions,
    screen: &Screen,
) -> Result<Exit, Failure> {
    let is_printed = options.file == Path::new("-");
    if !is_printed && options.file.exists() {
        let what = format!("{} is there already, and stays as it is", options.file.display());
        return Err(Failure::new(what, "name another file, or `-` to see the stack"));
    }
    let namespace = target.namespace.clone();
    let is_unfit = |name: &&str| !stack::is_dns_label(name) || name.starts_with("kube-");
    if let Some(name) = namespace.as_deref().filter(is_unfit) {
        let help = "use at most 63 lower-case letters, digits and dashes, and no `kube-` in front";
        return Err(Failure::new(format!("`{name}` is no namespace for a stack"), help));
    }
    let name = stack_name(options)?;
    let engine = match options.engine {
        Some(engine) => engine,
        None => asked("--engine", "Which database: iotdb, tdengine or kaiwudb?", engine)?,
    };
    let disks = match options.disks {
        Some(disks) => disks,
        None => {
            asked("--disks", "Which disks: local (of the machines) or csi (of a driver)?", |it| {
                DiskKind::from_str(it, true)
            })?
        }
    };
    let seen = look(target, screen);
    let disks = match disks {
        DiskKind::Local => Disks::Local(machines(&seen)),
        DiskKind::Csi => Disks::Csi(class(&seen)),
    };
    let file = if is_printed {
        "stack.toml".to_owned()
    } else {
        quoted(&options.file.display().to_string())
    };
    let text = starter::text(&Starter { name, namespace, file: file.clone(), engine, disks });
    if is_printed {
        screen.print(&text);
        return Ok(Exit::Done);
    }
    let written =
        std::fs::File::create_new(&options.file).and_then(|mut it| it.write_all(text.as_bytes()));
    written.map_err(|error| {
        Failure::plain(format!("{} cannot be written: {error}", options.file.display()))
    })?;
    screen.line(&format!("Wrote {file}. To see what it makes: tsinfra plan {file} --sandbox"));
    Ok(Exit::Done)
}

/// The name that was given, or that of the file. An unfit one gets no stand-in: two files that share a name share their data.
fn stack_name(options: &InitOptions) -> Result<String, Failure> {
    let stem = options.file.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = options.name.clone().unwrap_or_else(|| match stem.as_str() {
        "stack" | "-" => "plant".to_owned(),
        stem => stem.replace(['_', ' ', '.'], "-"),
    });
    if !stack::is_dns_label(&name) {
        let help = "give one by --name, of at most 63 lower-case letters, digits and dashes";
        return Err(Failure::new(format!("`{name}` is no name for a stack"), help));
    }
    Ok(name)
}

/// An answer at the terminal; where nobody can give one, the option that does.
fn asked<T>(
    flag: &str,
    question: &str,
    read: impl Fn(&str) -> Result<T, String>,
) -> Result<T, Failure> {
    let missing = || Failure::new(format!("{flag} is missing"), "see `tsinfra init --help`");
    if !io::stdin().is_terminal() {
        return Err(missing());
    }
    Screen::aside(question);
    let mut answer = String::new();
    let count = io::stdin().lock().read_line(&mut answer).unwrap_or(0);
    if count == 0 {
        return Err(missing());
    }
    read(answer.trim())
        .map_err(|why| Failure::new(format!("{}: {why}", answer.trim()), "start again"))
}

/// What there is on the cluster of the kubeconfig. Without one the stack has names to be changed.
fn look(target: &TargetOptions, screen: &Screen) -> Observed {
    let TargetOptions { sandbox: false, kubeconfig, context, .. } = target else {
        return Observed::default();
    };
    let connection = Connection::Kubernetes {
        kubeconfig: kubeconfig.as_ref().map(|file| file.display().to_string()),
        context: context.clone(),
    };
    let list = |kind| List { kind, namespace: None, labels: Labels::new() };
    let scope = Scope { lists: vec![list(Kind::StorageClass)], machines: true, ..Scope::default() };
    let Ok(world) = worlds::open(&connection, None, Purpose::Look, screen) else {
        return Observed::default();
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let seen = runtime.ok().and_then(|runtime| runtime.block_on(world.look(&scope)).ok());
    if seen.is_none() {
        screen.remark(
            "Note: no Kubernetes cluster could be read, so names in the stack are examples.",
        );
    }
    seen.unwrap_or_default()
}

/// Machines that take pods, by the name that volumes are bound to.
fn machines(seen: &Observed) -> Vec<String> {
    let pod = PodOptions::default();
    let nodes = seen.of_kind(Kind::Node).map(|(_, node)| node).filter(|node| takes(node, &pod));
    nodes.filter_map(|node| Some(node.label("kubernetes.io/hostname")?.to_owned())).collect()
}

/// The class that claims get who name none, or the only one.
fn class(seen: &Observed) -> Option<String> {
    const DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
    let all: Vec<_> = seen.of_kind(Kind::StorageClass).collect();
    let default = all.iter().find(|(_, class)| class.annotation(DEFAULT) == Some("true"));
    default.or(all.first().filter(|_| all.len() == 1)).map(|(key, _)| key.name.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::object::ObjectKey;
    use crate::observed::LiveObject;

    #[test]
    fn machines_that_take_no_pods_are_left_out() {
        let control =
            json!([{ "key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule" }]);
        let mut seen = Observed::default();
        for (name, spec) in [
            ("control", json!({ "taints": control })),
            ("closed", json!({ "unschedulable": true })),
            ("open", json!({})),
        ] {
            let labels = json!({ "kubernetes.io/hostname": name });
            let node = json!({ "metadata": { "name": name, "labels": labels }, "spec": spec });
            let node = LiveObject::of(node);
            seen.objects.insert(ObjectKey::global(Kind::Node, name), node);
        }
        assert_eq!(machines(&seen), ["open"]);
    }
}
