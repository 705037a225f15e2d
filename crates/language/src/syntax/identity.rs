//! Parses `user`, `group` and `service_account`: the identity that pods run as.

use tsinfra_model::stack::{PodIdentity, RunAsUser};

use crate::diagnostics::quoted;
use crate::findings::ErrorLog;
use crate::keys::pod::{ID_MAX, PLATFORM};
use crate::names;
use crate::reader::{TomlTable, Value};

pub(super) fn read(table: &TomlTable<'_>, findings: &mut ErrorLog) -> PodIdentity {
    let user = table.get("user", findings).and_then(|value| read_user(&value, findings));
    let group = table.get("group", findings);
    let help = "use a numeric group ID, such as 1000";
    let group = group.and_then(|value| value.number(0..=ID_MAX, help, findings));
    let account = table.get("service_account", findings).and_then(|value| {
        value.validated_text(
            "ServiceAccount name",
            names::subdomain,
            names::SUBDOMAIN_HELP,
            findings,
        )
    });
    PodIdentity { user, group, service_account: account }
}

fn read_user(value: &Value<'_>, findings: &mut ErrorLog) -> Option<RunAsUser> {
    if !value.is_text() {
        let why = "use a numeric user ID, such as 1000";
        return value.number(0..=ID_MAX, why, findings).map(RunAsUser::Id);
    }
    let text = value.text(findings)?;
    if text == PLATFORM {
        return Some(RunAsUser::Platform);
    }
    let help = format!(
        "use a numeric user ID without quotes, such as 1000. If the platform assigns the ID, as OpenShift does, use \
         `{PLATFORM}`"
    );
    value.report_invalid(
        format!("invalid user {}", quoted(&text)),
        "expected an integer",
        help,
        findings,
    );
    None
}

pub(super) fn merge(cluster: PodIdentity, pool: PodIdentity) -> PodIdentity {
    PodIdentity {
        user: pool.user.or(cluster.user),
        group: pool.group.or(cluster.group),
        service_account: pool.service_account.or(cluster.service_account),
    }
}
