//! The test's options, read from environment variables.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::EngineKind;
use toml::Table;

use crate::layout::Layout;
use crate::preset::Preset;
use crate::scenarios::{self, SCENARIOS, Scenario};

/// The opt-in. There is deliberately no fallback to the current context.
pub(crate) const CONTEXT: &str = "TSINFRA_CONFORMANCE_CONTEXT";

/// Three members, and one more for the scale-out.
const LOCAL_NODES_MIN: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) context: String,
    pub(crate) engines: Vec<EngineOptions>,
    pub(crate) layouts: Vec<Layout>,
    pub(crate) scenarios: BTreeSet<Scenario>,
    pub(crate) storage: Storage,
    pub(crate) volume_size: String,
    pub(crate) preset: Preset,
    pub(crate) cpu: Option<String>,
    pub(crate) memory: Option<String>,
    /// The zones of the nodes. If there are any, the stacks set `spread = "zone"`.
    pub(crate) zones: Vec<String>,
    pub(crate) may_cordon: bool,
    /// The restic repository below which each run creates its own.
    pub(crate) repository: Option<String>,
    /// The keys of the repository's Secret.
    pub(crate) repository_login: BTreeMap<String, String>,
    /// The number of rows in the large table.
    pub(crate) bulk_rows: u64,
    /// The number of generated histories, or 0.
    pub(crate) histories: usize,
    /// The backup `method` of TDengine.
    pub(crate) tdengine_method: String,
    pub(crate) seed: u64,
}

/// One engine to test, and its overrides.
#[derive(Clone, Debug)]
pub(crate) struct EngineOptions {
    pub(crate) kind: EngineKind,
    pub(crate) version: Option<String>,
    /// The release with which the run starts, before it upgrades.
    pub(crate) from_version: Option<String>,
    pub(crate) image: Option<String>,
    pub(crate) settings: Table,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    /// The cluster's default StorageClass.
    DefaultClass,
    Class(String),
    /// Directories on these nodes.
    Local(Vec<String>),
}

impl Storage {
    /// The nodes with local volumes.
    pub(crate) fn nodes(&self) -> &[String] {
        match self {
            Self::Local(nodes) => nodes,
            Self::DefaultClass | Self::Class(_) => &[],
        }
    }
}

impl Options {
    /// `None` without the opt-in. An empty variable counts as unset.
    pub(crate) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Option<Self>, String> {
        let get = |name: &str| {
            variable(&format!("TSINFRA_CONFORMANCE_{name}")).filter(|value| !value.is_empty())
        };
        let Some(context) = get("CONTEXT") else { return Ok(None) };
        let kinds = choose("ENGINES", get("ENGINES"), &EngineKind::ALL, EngineKind::as_str)?;
        let layouts = choose("LAYOUTS", get("LAYOUTS"), &Layout::ALL, Layout::name)?;
        let chosen = choose("SCENARIOS", get("SCENARIOS"), &SCENARIOS, Scenario::name)?;
        let engine = |kind: EngineKind| {
            let word = kind.as_str().to_uppercase();
            let settings = get(&format!("{word}_SETTINGS")).unwrap_or_default();
            let settings: Table = format!("settings = {{ {settings} }}").parse().map_err(|error| {
                format!("TSINFRA_CONFORMANCE_{word}_SETTINGS must be like `a = 1, b = \"x\"`: {error}")
            })?;
            Ok(EngineOptions {
                kind,
                version: get(&format!("{word}_VERSION")),
                from_version: get(&format!("{word}_FROM_VERSION")),
                image: get(&format!("{word}_IMAGE")),
                settings: settings["settings"].as_table().cloned().unwrap_or_default(),
            })
        };
        let storage = match (get("STORAGE_CLASS"), get("LOCAL_NODES").map(|it| list(&it))) {
            (None, None) => Storage::DefaultClass,
            (Some(class), None) => Storage::Class(class),
            (None, Some(nodes)) if nodes.len() >= LOCAL_NODES_MIN => Storage::Local(nodes),
            _ => {
                return Err(format!(
                    "set either TSINFRA_CONFORMANCE_STORAGE_CLASS, or TSINFRA_CONFORMANCE_LOCAL_NODES with at least \
                     {LOCAL_NODES_MIN} node names"
                ));
            }
        };
        let mut repository_login =
            BTreeMap::from([("RESTIC_PASSWORD".to_owned(), "conformance".to_owned())]);
        for pair in get("REPOSITORY_LOGIN").iter().flat_map(|pairs| list(pairs)) {
            let help = "TSINFRA_CONFORMANCE_REPOSITORY_LOGIN must be like `KEY=VALUE,KEY=VALUE`";
            let (key, value) = pair.split_once('=').ok_or(help)?;
            repository_login.insert(key.to_owned(), value.to_owned());
        }
        let preset = match get("PRESET").as_deref() {
            None => Preset::Shipped,
            Some("small") => Preset::Small,
            Some(_) => return Err("TSINFRA_CONFORMANCE_PRESET must be `small` or unset".to_owned()),
        };
        let bulk_rows = get("ROWS").map_or(Ok(preset.bulk_rows()), |text| text.parse());
        let histories = get("HISTORIES").map_or(Ok(0), |text| text.parse());
        let seed = variable("TSINFRA_SEED").map_or(Ok(0), |text| text.parse());
        Ok(Some(Self {
            context,
            engines: kinds.into_iter().map(engine).collect::<Result<_, String>>()?,
            layouts,
            scenarios: scenarios::with_companions(chosen),
            storage,
            volume_size: get("VOLUME_SIZE").unwrap_or_else(|| "10Gi".to_owned()),
            preset,
            cpu: get("CPU"),
            memory: get("MEMORY"),
            zones: get("ZONES").map(|names| list(&names)).unwrap_or_default(),
            may_cordon: get("CORDON").is_some_and(|flag| flag != "0"),
            repository: get("REPOSITORY"),
            repository_login,
            bulk_rows: bulk_rows.map_err(|_| "TSINFRA_CONFORMANCE_ROWS must be a number")?,
            tdengine_method: get("TDENGINE_METHOD").unwrap_or_else(|| "slices".to_owned()),
            histories: histories.map_err(|_| "TSINFRA_CONFORMANCE_HISTORIES must be a number")?,
            seed: seed.map_err(|_| "TSINFRA_SEED must be a number")?,
        }))
    }

    /// Options from a list of variables, whose names omit the common prefix.
    pub(crate) fn from_pairs(pairs: &[(&str, &str)]) -> Result<Option<Self>, String> {
        Self::read(|name| {
            let name = name.strip_prefix("TSINFRA_CONFORMANCE_")?;
            pairs.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        })
    }
}

fn list(text: &str) -> Vec<String> {
    text.split(',').map(|item| item.trim().to_owned()).collect()
}

/// The items that an option names, or all items if the option is unset.
fn choose<T: Copy>(
    option: &str,
    value: Option<String>,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<Vec<T>, String> {
    let Some(value) = value else { return Ok(all.to_vec()) };

    let mut chosen = Vec::new();
    for word in list(&value) {
        let Some(item) = all.iter().find(|item| name(**item) == word) else {
            let known = Vec::from_iter(all.iter().copied().map(name)).join(", ");
            return Err(format!(
                "TSINFRA_CONFORMANCE_{option} has the unknown name `{word}`; choose from {known}"
            ));
        };
        chosen.push(*item);
    }
    Ok(chosen)
}

#[test]
fn runs_only_with_named_context() {
    assert!(matches!(Options::from_pairs(&[("ENGINES", "iotdb")]), Ok(None)));
    assert!(matches!(Options::from_pairs(&[("CONTEXT", "")]), Ok(None)));
    let options = Options::from_pairs(&[("CONTEXT", "lab")]).unwrap().unwrap();
    assert_eq!((options.engines.len(), options.storage), (3, Storage::DefaultClass));
    assert_eq!((options.layouts.len(), options.scenarios.len()), (2, SCENARIOS.len()));
}

#[test]
fn invalid_options_are_errors() {
    for (name, value) in [
        ("ENGINES", "iotbd"),
        ("LAYOUTS", "separate"),
        ("SCENARIOS", "restart,scale"),
        ("LOCAL_NODES", "a,b,c"),
        ("IOTDB_SETTINGS", "a"),
        ("REPOSITORY_LOGIN", "a"),
        ("ROWS", "2m"),
        ("PRESET", "tiny"),
    ] {
        let error = Options::from_pairs(&[("CONTEXT", "lab"), (name, value)]).unwrap_err();
        assert!(error.contains(name), "{error}");
    }
}
