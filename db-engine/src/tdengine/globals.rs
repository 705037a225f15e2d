//! Global settings. The mnodes store them at bootstrap, and from then on taosd ignores their
//! environment variables.

use std::collections::BTreeMap;

use super::moves::COMMUNITY;
use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{ResponseError, Topology, Unsupported};
use crate::rows::Rows;
use crate::statement::{Answer, Statement};
use crate::tdengine::releases;
use crate::tdengine::settings::FIXED;
use crate::tdengine::shows::VARIABLES;

/// One line for each setting: name, [`AlterEffect`], default. The names are those with
/// `CFG_CATEGORY_GLOBAL` in `source/common/src/tglobal.c` of 3.3.6.6, without [`FIXED`] and the S3
/// login. Effects and defaults were recorded from the community edition of that release.
const TABLE: &str = include_str!("globals.txt");

/// The name of the transaction `update-config-with-dnode`, cut to `TSDB_TRANS_OPER_LEN`.
pub(super) const ENDLESS_TRANSACTION: &str = "update-config-w";

/// The effect of `ALTER ALL DNODES` on a global setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterEffect {
    /// The new value takes effect immediately.
    Live,
    /// The new value is stored, and takes effect when a dnode restarts (`CFG_DYN_*_LAZY`).
    Restart,
    /// Only the enterprise edition can change the setting. The community edition refuses
    /// `ALTER ALL DNODES` for it.
    Enterprise,
    /// Every edition refuses `ALTER ALL DNODES` for the setting, so its value is fixed at
    /// bootstrap.
    Bootstrap,
}

impl AlterEffect {
    /// True if every TDengine edition can change the setting with `ALTER ALL DNODES`.
    pub fn is_alterable(self) -> bool {
        matches!(self, Self::Live | Self::Restart)
    }
}

/// Returns the name, effect and default value of each known global setting.
pub fn all() -> impl Iterator<Item = (&'static str, AlterEffect, &'static str)> {
    TABLE.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let name = words.next()?;
        let effect = match words.next()? {
            "live" => AlterEffect::Live,
            "restart" => AlterEffect::Restart,
            "enterprise" => AlterEffect::Enterprise,
            _ => AlterEffect::Bootstrap,
        };
        Some((name, effect, words.next().unwrap_or_default()))
    })
}

/// Returns the effect of `ALTER ALL DNODES` on a setting, or `None` if it is not a known global
/// setting.
pub fn effect(setting: &str) -> Option<AlterEffect> {
    all().find(|(name, ..)| name.eq_ignore_ascii_case(setting)).map(|(_, effect, _)| effect)
}

/// Returns whether tsinfra applies a setting with a statement in this release, instead of through
/// the pod template.
pub fn is_set_by_statement(version: &str, setting: &str) -> bool {
    releases::for_version(version).stores_global_settings
        && effect(setting).is_some_and(AlterEffect::is_alterable)
}

/// True if `ALTER ALL DNODES` starts a transaction that never ends in this release.
///
/// Pull request 33324 added the transaction, whose response handler never completes it
/// (`mndProcessConfigDnodeRsp` in `mndConfig.c` at eb7254c9). Pull request 33793 fixed it for
/// 3.4.0.0. Any transaction conflicts with a change of the dnodes or mnodes
/// (`mndCheckTransConflict` in `mndTrans.c` at 80e229ce).
pub(super) fn has_endless_transaction(version: &str) -> bool {
    releases::is_at_least(version, "3.3.8.0") && !releases::is_at_least(version, "3.4.0.0")
}

/// Checks that `ALTER ALL DNODES` can change a global setting in this release.
pub(super) fn check_change(version: &str, name: &str) -> Result<(), Unsupported> {
    if !has_endless_transaction(version) {
        return Ok(());
    }
    Err(Unsupported::new(
        format!(
            "on TDengine {version}, changing global setting `{name}` starts a transaction that \
             never ends. No dnode or mnode could be added or removed afterwards"
        ),
        format!(
            "remove `{name}` from the stack, so that it keeps its current value. For a new \
             cluster, you can use {} instead",
            releases::DEFAULT
        ),
    ))
}

/// Returns the problem of a cluster that has the transaction of [`has_endless_transaction`].
pub(super) fn endless_transaction(topology: &Topology) -> Option<Unsupported> {
    topology.has_endless_transaction.then(|| {
        Unsupported::new(
            "`ALTER ALL DNODES` has left a transaction that never ends on this release, so \
             TDengine refuses to add or remove a dnode or an mnode",
            "upgrade to 3.4.0.0 or later, or restore a backup into a new cluster",
        )
    })
}

pub(super) fn endless_transaction_warning(topology: &Topology) -> Option<String> {
    let Unsupported { reason, help, .. } = endless_transaction(topology)?;
    Some(format!("{reason}. To fix this, {help}."))
}

/// Returns the default value of each global setting that every edition can change with
/// `ALTER ALL DNODES`.
pub fn defaults() -> BTreeMap<String, String> {
    let alterable = all().filter(|(_, effect, _)| effect.is_alterable());
    alterable.map(|(name, _, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Parses the global settings from `SHOW VARIABLES`. Credentials are omitted, so that no plan
/// prints them.
///
/// # Errors
/// [`ResponseError`] if the response is refused, missing or malformed.
pub fn read(response: Option<&Answer>) -> Result<BTreeMap<String, String>, ResponseError> {
    let rows = Rows::non_empty(VARIABLES, response)?;
    let text = |column| rows.column(column, |cell| Some(cell.as_str().unwrap_or_default()));
    let rows = text("name")?.into_iter().zip(text("value")?).zip(text("category")?);
    let is_secret = |name: &str| name.to_ascii_lowercase().contains("access");
    let global = rows.filter(|((name, _), category)| *category == "global" && !is_secret(name));
    Ok(global.map(|((name, value), _)| (name.to_owned(), value.to_owned())).collect())
}

/// Returns a change for each global setting that differs from the stack, or an error if the setting
/// cannot change.
pub fn pending_changes(
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Vec<Result<DatabaseChange, Unsupported>> {
    if !releases::for_version(&cluster.version).stores_global_settings {
        return Vec::new();
    }
    let pending_change = |(setting, value): (&String, &String)| {
        let mut current = topology.settings.iter();
        let (name, current) = current.find(|(name, _)| name.eq_ignore_ascii_case(setting))?;
        let value = normalize(value);
        let is_fixed = FIXED.iter().any(|fixed| fixed.name.matches(name));
        let displayed = display_value(value, current);
        (!is_fixed && !displayed.eq_ignore_ascii_case(current)).then(|| {
            let change = alter(name, value, displayed, current, &topology.edition)?;
            check_change(&cluster.version, name).map(|()| change)
        })
    };
    cluster.settings.iter().filter_map(pending_change).collect()
}

/// Normalizes a value to the form that `ALTER ALL DNODES` accepts.
pub(super) fn normalize(value: &str) -> &str {
    match value.trim() {
        "true" => "1",
        "false" => "0",
        other => other,
    }
}

/// Formats `value` as `SHOW VARIABLES` prints it. If the setting's `current` value is a float, the
/// result has six decimals.
pub(super) fn display_value(value: &str, current: &str) -> String {
    match (value.parse::<f64>(), current.contains('.') && current.parse::<f64>().is_ok()) {
        (Ok(number), true) => format!("{number:.6}"),
        _ => value.to_owned(),
    }
}

/// Returns the statement that sets a global setting, without the value.
pub(super) fn statement_prefix(name: &str) -> String {
    format!("ALTER ALL DNODES '{name}' ")
}

/// Quotes a value as a string literal, or returns `None` if it would need escaping.
pub(super) fn literal(value: &str) -> Option<String> {
    (!value.contains(['\'', '\\'])).then(|| format!("'{value}'"))
}

fn alter(
    name: &str,
    value: &str,
    displayed: String,
    current: &str,
    edition: &str,
) -> Result<DatabaseChange, Unsupported> {
    let effect = effect(name).unwrap_or(AlterEffect::Live);
    if effect == AlterEffect::Bootstrap || effect == AlterEffect::Enterprise && edition == COMMUNITY
    {
        return Err(Unsupported::new(
            format!(
                "global setting `{name}` is `{current}`, and this edition of TDengine cannot \
                 change it after bootstrap"
            ),
            format!("set `{name}` to `{current}`, or remove it from `settings`"),
        ));
    }
    let Some(literal) = literal(value) else {
        return Err(Unsupported::new(
            format!("the value of global setting `{name}` contains a quote or a backslash"),
            "use a value without these characters",
        ));
    };
    let text = format!("{}{literal}", statement_prefix(name));
    let when = match effect {
        AlterEffect::Restart => " (takes effect when each dnode next restarts)",
        _ => "",
    };
    Ok(DatabaseChange {
        name: format!("setting/{name}"),
        title: format!("set global setting `{name}` to {value}{when}: `{text}`"),
        reason: format!("its current value is `{current}`"),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::SettingApplied { setting: name.to_owned(), value: displayed },
    })
}
