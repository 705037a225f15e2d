//! Reads the configuration of a database container that another tool created.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::Role;
use crate::engine::{ResponseError, Unsupported};
use crate::statement::{Answer, Statement};

/// The fix for a layout that tsinfra cannot take over.
pub const COPY_THE_DATA: &str = "create a new cluster with `tsinfra init`, back up the old \
                                 cluster with the database's own export tool, and restore that \
                                 backup into the new cluster";

pub trait Import {
    /// Reads a container's configuration. Returns `None` if the container does not run a member of
    /// this engine.
    fn read_container(
        &self,
        container: &ForeignContainer,
    ) -> Option<Result<ForeignConfig, Unsupported>>;

    /// The mount paths of the data directory and the log directory in tsinfra's pod template.
    fn directories(&self) -> (&'static str, &'static str);

    /// The port on which tsinfra queries the database.
    fn query_port(&self) -> u16;

    /// The variable and value that open [`Self::query_port`], if the vendor's image leaves it
    /// closed.
    fn query_service_setting(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// A shell pattern, relative to the data directory, that matches once a member has started
    /// there.
    fn data_marker(&self, role: Role) -> &'static str;

    /// The query for the cluster-wide settings that are in effect, if they can differ from the
    /// containers' configuration.
    fn effective_settings_statement(&self) -> Option<Statement> {
        None
    }

    /// Parses the response to [`Self::effective_settings_statement`].
    ///
    /// # Errors
    /// [`ResponseError`] if the response is refused or malformed.
    fn read_effective_settings(
        &self,
        _answer: &Answer,
    ) -> Result<Vec<EffectiveSetting>, ResponseError> {
        Ok(Vec::new())
    }

    /// The setting with the name under which members join their cluster, if the engine has one.
    fn cluster_name_setting(&self) -> Option<&'static str> {
        None
    }

    /// The ports between members that an imported cluster may have at different numbers.
    fn movable_ports(&self) -> &'static [u16] {
        &[]
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignContainer {
    /// True if the image's name contains one of the engine's `image_words`.
    pub has_engine_image: bool,
    pub image: String,
    /// The words of the command and its arguments, without shell quotes.
    pub words: Vec<String>,
    /// The variables that do not come from Secrets, with references expanded.
    pub env: BTreeMap<String, String>,
    /// The contents of the files that are mounted from ConfigMaps, by path.
    pub files: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignConfig {
    pub role: Role,
    /// The settings in the engine's own names, without those that tsinfra manages.
    pub settings: BTreeMap<String, String>,
    /// The variables and files whose meaning the other fields contain, or that tsinfra's pod
    /// template replaces.
    pub understood: BTreeSet<String>,
    pub data_dir: String,
    pub log_dir: String,
    /// The numbers of the movable ports that differ from tsinfra's, by tsinfra's number.
    pub ports: BTreeMap<u16, u16>,
    pub is_insecure: bool,
    /// The names of the command-line options that tsinfra's pod template does not have.
    pub dropped_options: Vec<String>,
}

impl ForeignConfig {
    pub(crate) fn new(role: Role, engine: &impl Import) -> Self {
        let (data_dir, log_dir) = engine.directories();
        Self {
            role,
            settings: BTreeMap::new(),
            understood: BTreeSet::new(),
            data_dir: data_dir.to_owned(),
            log_dir: log_dir.to_owned(),
            ports: BTreeMap::new(),
            is_insecure: false,
            dropped_options: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveSetting {
    pub name: &'static str,
    pub value: String,
    /// True if a member of tsinfra's pod template has this value without the setting.
    pub is_default: bool,
}

/// Refuses a port that differs from the number that tsinfra's clients and scripts use.
pub(crate) fn check_fixed_port(
    name: &str,
    value: Option<&str>,
    expected: u16,
) -> Result<(), Unsupported> {
    match value.filter(|port| port.trim().parse() != Ok(expected)) {
        Some(value) => Err(Unsupported::new(
            format!("`{name}` is {value}, but tsinfra supports only port {expected}"),
            COPY_THE_DATA,
        )),
        None => Ok(()),
    }
}
