//! Reads the arguments of a KaiwuDB node that another tool runs.

use super::{HTTP_PORT, LOG_DIR, MEMORY_OPTIONS, MEMORY_SHARE, PORT};
use crate::cluster::Role;
use crate::engine::{
    COPY_THE_DATA, ForeignConfig, ForeignContainer, Import, Unsupported, check_fixed_port,
};
use crate::kaiwudb::Kaiwudb;
use crate::process::ProcessKind;

/// The options that tsinfra's pod template sets itself.
const OWN_OPTIONS: [&str; 15] = [
    "insecure",
    "certs-dir",
    "store",
    "join",
    "host",
    "port",
    "listen-addr",
    "advertise-addr",
    "advertise-host",
    "http-addr",
    "http-host",
    "http-port",
    "brpc-addr",
    "log-dir",
    "logtostderr",
];

impl Import for Kaiwudb {
    fn read_container(
        &self,
        container: &ForeignContainer,
    ) -> Option<Result<ForeignConfig, Unsupported>> {
        let program = &self.dialect.program;
        let is_program = |word: &str| word.rsplit('/').next() == program.path.rsplit('/').next();
        let repository = program.repository.rsplit('/').next().unwrap_or_default();
        let start = container.words.iter().position(|word| word.starts_with("start"))?;
        let is_recognized = match start.checked_sub(1) {
            Some(before) => is_program(&container.words[before]),
            // The image's entrypoint is the program.
            None => container.image.contains(repository),
        };
        let mut config = ForeignConfig::new(Role::Mixed, self);
        config
            .understood
            .insert(ProcessKind::Node(self.dialect.variant).address_variable().to_owned());
        is_recognized.then(|| read_options(&container.words[start..], &mut config).map(|()| config))
    }

    fn directories(&self) -> (&'static str, &'static str) {
        (self.dialect.program.store, LOG_DIR)
    }

    fn query_port(&self) -> u16 {
        PORT
    }

    fn data_marker(&self, _role: Role) -> &'static str {
        "MANIFEST-*"
    }
}

/// Reads the words from the `start` subcommand on.
fn read_options(words: &[String], config: &mut ForeignConfig) -> Result<(), Unsupported> {
    let mut options: Vec<(&str, &str)> = Vec::new();
    for (at, word) in words.iter().enumerate() {
        let Some(option) = word.strip_prefix("--").or((word == "-s").then_some("store")) else {
            continue;
        };
        let next = words.get(at + 1).map(String::as_str).filter(|word| !word.starts_with('-'));
        options.push(option.split_once('=').unwrap_or((option, next.unwrap_or_default())));
    }
    let value =
        |name: &str| options.iter().find(|(option, _)| *option == name).map(|(_, value)| *value);
    if words.first().is_none_or(|command| command != "start") {
        return Err(Unsupported::new("it runs in single-node mode", COPY_THE_DATA));
    }
    config.is_insecure = value("insecure").is_some_and(|flag| flag != "false");
    if !config.is_insecure {
        return Err(Unsupported::new(
            "it uses certificates that tsinfra has not issued",
            COPY_THE_DATA,
        ));
    }
    let port_of = |name: &str| value(name)?.rsplit_once(':').map(|(_, port)| port);
    check_fixed_port("--listen-addr", port_of("listen-addr").or(value("port")), PORT)?;
    check_fixed_port("--http-addr", port_of("http-addr").or(value("http-port")), HTTP_PORT)?;
    if options.iter().filter(|(name, _)| *name == "store").count() > 1 {
        return Err(Unsupported::new("it has several stores", COPY_THE_DATA));
    }
    if let Some(store) = value("store") {
        let path = store
            .split(',')
            .find_map(|field| field.strip_prefix("path="))
            .or(store.split(',').next());
        path.unwrap_or_default().trim_end_matches('/').clone_into(&mut config.data_dir);
    }
    value("log-dir").inspect(|dir| dir.trim_end_matches('/').clone_into(&mut config.log_dir));
    let is_kept = |(name, value): &&(&str, &str)| {
        OWN_OPTIONS.contains(name)
            || MEMORY_OPTIONS.contains(name) && [MEMORY_SHARE, ".25", "0.25"].contains(value)
    };
    let dropped = options.iter().filter(|option| !is_kept(option));
    config.dropped_options = dropped.map(|(name, _)| format!("--{name}")).collect();
    Ok(())
}
