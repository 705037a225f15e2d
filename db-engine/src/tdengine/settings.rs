//! TDengine settings: their environment variables, the immutable ones, and those that tsinfra
//! manages.
//!
//! taosd reads each setting from an environment variable that is derived from its name
//! (`source/util/src/tenv.c` of taosdata/TDengine at f06cf229; observed on 3.3.7.5). It silently
//! ignores unknown names.

mod effects;
mod types;

use std::collections::BTreeMap;

use crate::engine::SettingProblem;
use crate::engine::{DiskReserve, EngineSettings, InvalidSetting, ReserveSize, Unsupported};
use crate::engine::{FixedSetting, SettingName, SettingScope, SettingSpelling};
use crate::tdengine::{Tdengine, globals, releases, workload};

/// The setting names that `SHOW DNODE 1 VARIABLES` lists in 3.3.7.5, plus their former `s3…` names
/// (taosdata/TDengine, `docs/en/14-reference/01-components/01-taosd.md`) and those in `tglobal.c`
/// of 3.3.6.6.
pub const KNOWN: &str = include_str!("settings.txt");

/// taosAdapter's sample configuration marks `[ssl]` as an enterprise feature, and its open-source
/// `main.go` serves only HTTP.
const NO_TLS: &str = "the open-source TDengine and its taosAdapter have no TLS";
const USE_GATEWAY: &str =
    "To encrypt client traffic, terminate TLS in a gateway in front of port 6041";

impl EngineSettings for Tdengine {
    fn check_setting_name(&self, setting: &str) -> Result<(), InvalidSetting> {
        check_setting_name(setting).map_err(|rule| {
            if self.is_unsupported_tls_setting(setting) {
                InvalidSetting::new(format!("remove this setting: {NO_TLS}. {USE_GATEWAY}"))
            } else {
                rule
            }
        })
    }

    /// The default is in `tglobal.c` of taosdata/TDengine.
    fn disk_reserve(&self, settings: &BTreeMap<String, String>) -> Option<DiskReserve> {
        let setting = "minimalDataDirGB";
        let declared = settings.iter().find(|(name, _)| name.eq_ignore_ascii_case(setting));
        let gibibytes: f64 = declared.and_then(|(_, value)| value.parse().ok()).unwrap_or(2.0);
        Some(DiskReserve {
            setting,
            size: ReserveSize::Bytes((gibibytes * f64::from(1 << 30)) as u64),
        })
    }

    fn check_tls(&self, _version: &str) -> Result<(), Unsupported> {
        Err(Unsupported::new(NO_TLS, format!("remove `tls`. {USE_GATEWAY}")))
    }

    /// Matches taosAdapter's `ssl.*`, which `adapterSslEnable` would reach as
    /// `TAOS_ADAPTER_SSL_ENABLE`, and taosd's `enableTLS` and `tls*Path`.
    fn is_unsupported_tls_setting(&self, setting: &str) -> bool {
        let name = setting.to_ascii_lowercase().replace(['.', '_', '-'], "");
        let name = ["taos", "adapter", "enable"]
            .iter()
            .fold(name.as_str(), |name, prefix| name.strip_prefix(prefix).unwrap_or(name));
        name.starts_with("ssl") || name.starts_with("tls")
    }

    fn check_setting_value(&self, setting: &str, value: &str) -> Result<(), InvalidSetting> {
        let value = globals::normalize(value);
        match setting {
            SUPPORT_VNODES => check_support_vnodes(value),
            "statusInterval" if !matches!(value.parse::<u8>(), Ok(1..=30)) => {
                Err(InvalidSetting::new("use a number of seconds from 1 to 30"))
            }
            "ttlChangeOnWrite" | "enableWhiteList" if !["0", "1"].contains(&value) => {
                Err(InvalidSetting::new("use true or false"))
            }
            _ => Ok(()),
        }
    }

    fn check_setting_type(
        &self,
        version: &str,
        setting: &str,
        value: &str,
    ) -> Result<(), InvalidSetting> {
        types::check(version, setting, globals::normalize(value))
    }

    /// The community build has no S3 client, and its audit functions are empty (`cmake/options.cmake`
    /// and `auditMain.c` in TDengine 3.3.6). Later releases rename the `s3` settings to `ss`.
    fn enterprise_feature(&self, setting: &str, edition: Option<&str>) -> Option<&'static str> {
        if edition.is_some_and(|edition| edition != super::moves::COMMUNITY) {
            return None;
        }

        let name = setting.to_ascii_lowercase();
        if name.starts_with("s3") || name.starts_with("ss") && !name.starts_with("ssl") {
            Some("object storage")
        } else {
            (name.starts_with("audit") || name == "enableauditdelete").then_some("the audit log")
        }
    }

    fn check_setting_effect(&self, setting: &str, value: &str) -> Option<SettingProblem> {
        match setting {
            "timezone" => effects::check_time_zone(value),
            "charset" => effects::check_charset(value),
            "locale" => effects::check_locale(value),
            _ => effects::check_switch(setting, value)
                .or_else(|| effects::check_adapter_name(setting)),
        }
    }

    /// Policies 2 and 3 also send work to offline qnodes (observed on 3.3.6.6).
    fn needs_all_compute_members(&self, setting: &str, value: &str) -> bool {
        workload::uses_qnodes(setting, value)
    }

    /// States before format 1.18 record no setting of TDengine.
    fn is_newly_fixed(&self, _setting: &str) -> bool {
        true
    }

    fn is_companion_setting(&self, setting: &str) -> bool {
        effects::ADAPTER.lines().any(|name| name == setting)
    }

    fn setting_variable(&self, setting: &str) -> String {
        env_name(setting)
    }

    fn is_global_setting(&self, version: &str, setting: &str) -> bool {
        releases::for_version(version).stores_global_settings && globals::effect(setting).is_some()
    }

    fn check_setting_change(&self, version: &str, setting: &str) -> Result<(), Unsupported> {
        globals::check_change(version, setting)
    }

    fn setting_statement(&self, version: &str, setting: &str) -> Option<String> {
        globals::is_set_by_statement(version, setting).then(|| globals::statement_prefix(setting))
    }

    fn is_read_at_startup(&self, setting: &str) -> bool {
        globals::effect(setting) == Some(globals::AlterEffect::Restart)
    }

    fn setting_literal(&self, value: &str) -> Option<String> {
        globals::literal(globals::normalize(value))
    }

    fn has_value(&self, current: &str, value: &str) -> bool {
        globals::display_value(globals::normalize(value), current) == current
    }
}

/// Returns the environment variable for a setting: `numOfCommitThreads` becomes
/// `TAOS_NUM_OF_COMMIT_THREADS`.
pub fn env_name(setting: &str) -> String {
    let mut name = "TAOS_".to_owned();
    for letter in setting.chars() {
        if letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Checks that a setting name reaches taosd unchanged: a lower-case letter followed by letters and
/// digits.
///
/// # Errors
/// The naming rule.
pub fn check_setting_name(setting: &str) -> Result<(), InvalidSetting> {
    let is_valid = setting.starts_with(|first: char| first.is_ascii_lowercase())
        && setting.chars().all(|letter| letter.is_ascii_alphanumeric());
    let rule = "TDengine setting names start with a lower-case letter and contain only letters \
                and digits, as in `numOfCommitThreads`";
    if is_valid { Ok(()) } else { Err(InvalidSetting::new(rule)) }
}

/// The setting for the maximum number of vnodes on a dnode.
pub const SUPPORT_VNODES: &str = "supportVnodes";

/// Checks a [`SUPPORT_VNODES`] value for a storage dnode. taosd accepts 0 to 4096
/// (taosdata/TDengine, `docs/en/14-reference/01-components/01-taosd.md` at 01656841), but 0
/// disables storage.
///
/// # Errors
/// The valid range.
pub fn check_support_vnodes(value: &str) -> Result<(), InvalidSetting> {
    let rule = "use a number from 1 to 4096. For a pool that stores no vnodes, set `role = \
                \"compute\"` instead";
    match value.parse::<u16>() {
        Ok(1..=4096) => Ok(()),
        _ => Err(InvalidSetting::new(rule)),
    }
}

/// The settings that cannot change after bootstrap, each with the reason.
///
/// The mnodes store the values that all dnodes must share. A dnode with a different value stays
/// `offline`, with a note such as `timezone not match` (`source/dnode/mnode/impl/src/mndDnode.c` at
/// f06cf229).
pub const FIXED: &[FixedSetting] = &[
    cluster_wide(
        "charset",
        "existing strings are stored in the original charset, and a dnode with a different \
         charset cannot join",
    ),
    cluster_wide("locale", SHARED_REASON),
    cluster_wide("timezone", SHARED_REASON),
    cluster_wide("statusInterval", SHARED_REASON),
    cluster_wide("ttlChangeOnWrite", SHARED_REASON),
    cluster_wide("enableWhiteList", SHARED_REASON),
    per_member(
        "dataDir",
        "a dnode that starts with an empty directory loses its identity and its data",
    ),
    per_member("fqdn", "members identify a dnode by its original endpoint"),
    per_member("serverPort", "members identify a dnode by its original endpoint"),
];

const fn cluster_wide(name: &'static str, reason: &'static str) -> FixedSetting {
    FixedSetting { name: SettingName::new(name, SPELLING), scope: SettingScope::Cluster, reason }
}

const fn per_member(name: &'static str, reason: &'static str) -> FixedSetting {
    FixedSetting { scope: SettingScope::Member, ..cluster_wide(name, reason) }
}

pub const SPELLING: SettingSpelling = SettingSpelling::Loose { variable_prefix: "TAOS_" };

const SHARED_REASON: &str = "all dnodes must have the same value, so during a rolling restart the \
                             cluster would reject each restarted dnode";

/// The settings that tsinfra manages, each with a hint for a user who sets it. The last entries are
/// passed as environment variables like the other settings, but the image's entrypoint reads them,
/// not taosd.
pub const RESERVED: &[(&str, &str)] = &[
    ("fqdn", "addresses are derived from the stack, cluster and pool names"),
    ("firstEp", SEED_HINT),
    ("secondEp", SEED_HINT),
    ("serverPort", "each pod has its own IP address, so the default port is always available"),
    ("dataDir", VOLUME_HINT),
    ("logDir", VOLUME_HINT),
    (
        "forceReadConfig",
        "tsinfra sets it in releases that support it, so that changed settings take effect",
    ),
    (
        "rootPassword",
        "put the password in a Secret and reference it in the cluster's `credentials` instead",
    ),
    (
        "rootPasswordFile",
        "put the password in a Secret and reference it in the cluster's `credentials` instead",
    ),
    ("disableTaosd", COMPONENTS_HINT),
    ("disableAdapter", COMPONENTS_HINT),
    ("disableKeeper", COMPONENTS_HINT),
    ("disableExplorer", COMPONENTS_HINT),
    ("TZ", "use `timezone` instead"),
    ("POD_NAME", "this variable holds the pod name, which is part of each member's address"),
];

const SEED_HINT: &str = "the seed node is the first member of the cluster";
const VOLUME_HINT: &str = "TDengine's directories must match the volume mount paths";
const COMPONENTS_HINT: &str = "each member runs only taosd and taosAdapter";
