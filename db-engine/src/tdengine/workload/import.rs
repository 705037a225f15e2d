//! Reads the configuration of a dnode that another tool runs from the vendor's image.

use std::collections::BTreeMap;

use super::{DATA_DIR, LOG_DIR, REST_PORT, SERVER_PORT};
use crate::cluster::Role;
use crate::engine::{
    COPY_THE_DATA, ForeignConfig, ForeignContainer, Import, Unsupported, check_fixed_port,
};
use crate::tdengine::Tdengine;
use crate::tdengine::settings::{KNOWN, RESERVED, SUPPORT_VNODES};

/// The programs of the vendor's other images, whose names also contain `tdengine`.
const OTHER_PROGRAMS: [&str; 5] = ["taosx", "explorer", "keeper", "arbitrator", "adapter"];

/// The variables from which the vendor's manifests build the addresses.
const ADDRESS_PARTS: [&str; 3] = ["SERVICE_NAME", "STS_NAME", "STS_NAMESPACE"];

impl Import for Tdengine {
    fn read_container(
        &self,
        container: &ForeignContainer,
    ) -> Option<Result<ForeignConfig, Unsupported>> {
        let program = container.words.first().unwrap_or(&container.image);
        let is_other = OTHER_PROGRAMS
            .iter()
            .any(|other| program.rsplit('/').next().is_some_and(|name| name.contains(other)));
        if is_other || !container.has_engine_image && !container.env.contains_key("TAOS_FQDN") {
            return None;
        }
        let mut config = ForeignConfig::new(Role::Mixed, self);
        config.understood.extend(ADDRESS_PARTS.map(str::to_owned));
        let mut entries: Vec<(&str, &str)> = Vec::new();
        for (path, text) in container.files.iter().filter(|(path, _)| path.ends_with("/taos.cfg")) {
            let lines = text.lines().map(without_comment);
            let lines = lines.filter_map(|line| line.trim().split_once(char::is_whitespace));
            entries.extend(
                lines.filter_map(|(name, value)| Some((setting_named(name)?, value.trim()))),
            );
            config.understood.insert(path.clone());
        }
        let has_tiers = entries.iter().filter(|(name, _)| *name == "dataDir").count() > 1;
        for (variable, value) in &container.env {
            if let Some(name) = variable
                .strip_prefix("TAOS_")
                .and_then(|suffix| setting_named(&suffix.replace('_', "")))
            {
                entries.push((name, value));
                config.understood.insert(variable.clone());
            }
        }
        Some(read_settings(entries.into_iter().collect(), has_tiers, &mut config).map(|()| config))
    }

    fn directories(&self) -> (&'static str, &'static str) {
        (DATA_DIR, LOG_DIR)
    }

    fn query_port(&self) -> u16 {
        REST_PORT
    }

    fn data_marker(&self, _role: Role) -> &'static str {
        "dnode/dnode.json"
    }
}

/// Removes a comment from a line of `taos.cfg`. A `#` inside a word is part of the value.
fn without_comment(line: &str) -> &str {
    let mut starts = line.match_indices('#').map(|(at, _)| at);
    starts.find(|at| line[..*at].ends_with(char::is_whitespace)).map_or(line, |at| &line[..at])
}

fn read_settings(
    mut settings: BTreeMap<&str, &str>,
    has_tiers: bool,
    config: &mut ForeignConfig,
) -> Result<(), Unsupported> {
    check_fixed_port("serverPort", settings.get("serverPort").copied(), SERVER_PORT)?;
    // The directory can be followed by its tier level and a primary flag.
    let mut words = settings.get("dataDir").into_iter().flat_map(|entry| entry.split_whitespace());
    words.next().inspect(|dir| dir.trim_end_matches('/').clone_into(&mut config.data_dir));
    if has_tiers || words.next().is_some_and(|level| level != "0") {
        return Err(Unsupported::new(
            "it has several `dataDir` entries, as with the storage tiers of the enterprise edition",
            COPY_THE_DATA,
        ));
    }
    settings.get("logDir").inspect(|dir| dir.trim_end_matches('/').clone_into(&mut config.log_dir));
    if settings.get(SUPPORT_VNODES) == Some(&"0") {
        config.role = Role::Compute;
        settings.remove(SUPPORT_VNODES);
    }
    settings.retain(|name, _| !RESERVED.iter().any(|(reserved, _)| reserved == name));
    config.settings =
        settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(())
}

/// Returns the documented spelling of a setting. taosd ignores case.
fn setting_named(name: &str) -> Option<&'static str> {
    RESERVED
        .iter()
        .map(|(reserved, _)| *reserved)
        .chain(KNOWN.lines())
        .find(|known| known.eq_ignore_ascii_case(name))
}
