//! The help of `--consent`, which lists only the consents that a command can need.

use clap::Command;

/// The commands that plan a whole stack.
const APPLY: &[&str] = &["plan", "apply", "rehearse"];

/// A consent, and the commands that can need it.
struct ConsentHelp {
    text: &'static str,
    /// Whether the commands in [`APPLY`] can need it.
    is_for_apply: bool,
    others: &'static [&'static str],
}

const fn apply(text: &'static str, others: &'static [&'static str]) -> ConsentHelp {
    ConsentHelp { text, is_for_apply: true, others }
}

const fn only(text: &'static str, others: &'static [&'static str]) -> ConsentHelp {
    ConsentHelp { text, is_for_apply: false, others }
}

const MOVES: &[&str] = &["replace", "vacate", "drill"];

const CONSENTS: &[ConsentHelp] = &[
    apply("cluster.NAME: destroy a protected or undeclared cluster", &["destroy"]),
    only(
        "cluster.NAME.delete-volumes: destroy retained volumes too",
        &["destroy", "plan", "rehearse"],
    ),
    apply("cluster.NAME: run a risky upgrade or downgrade", &["drill"]),
    apply("cluster.NAME.image-tag: use a tag that differs from `version`", &["drill"]),
    apply("storage.TIER: change `reclaim` from retain to delete", &[]),
    apply("an object address: overwrite another manager's fields", &[]),
    apply("PersistentVolume/NAME: wipe a released volume", &["replace", "vacate"]),
    apply("cluster.NAME.rebind: reuse the volumes of a deleted namespace", &[]),
    apply("cluster.NAME.start-empty: ignore those volumes", &[]),
    apply("cluster.NAME.same-disk.POD=NODE: bind a member to its disk on another node", &[]),
    apply("cluster.NAME.move.POD: copy a member's data to a spare volume", &[]),
    apply("Pod/NAMESPACE/NAME: replace a failed member", &[]),
    apply("cluster.NAME.database.NAME: lose a failed member's only replicas", &["replace"]),
    apply("cluster.NAME.database.NAME.keep: shorten the retention period", &["drill"]),
    apply("cluster.NAME.database.NAME.replicas: keep fewer replicas", &["drill"]),
    apply("cluster.NAME.user.USER: drop a user that the stack no longer declares", &[]),
    only("cluster.NAME.database.NAME.overwrite: restore over a database", &["restore"]),
    only("cluster.NAME.database.NAME.restart-restore: start a restore over", &["restore"]),
    apply("cluster.NAME.restart-restore: start a restore over", &[]),
    apply("cluster.NAME.incomplete-restore: admit clients anyway", &[]),
    apply("helm/RELEASE, operator/NAME: take over an imported cluster", &[]),
    apply(
        "backup.NAME: skip the backup before a risky step",
        &["destroy", "replace", "restore", "vacate"],
    ),
    only("backup.NAME.expire: apply `keep` although it is suspended", &["backup"]),
    apply("cluster.NAME.degraded: restart although the database does not respond", &[]),
    only("cluster.NAME.degraded: stop although the replicas cannot catch up", &["stop"]),
    apply("cluster.NAME.unclean-stop: move replicas after an unclean stop", MOVES),
    apply("cluster.NAME.rebalance: move data until it matches the volume sizes", &[]),
    apply("cluster.NAME.same-node: place replicas on fewer nodes", MOVES),
    apply("cluster.NAME.same-zone: place replicas in fewer zones", MOVES),
];

/// Adds each subcommand's consents to the help of its `--consent` option.
pub(super) fn with_consents(command: Command) -> Command {
    command.mut_subcommands(|subcommand| {
        let name = subcommand.get_name();
        let own = CONSENTS.iter().filter(|consent| {
            consent.is_for_apply && APPLY.contains(&name) || consent.others.contains(&name)
        });
        let list: String = own.map(|consent| format!("\n- {}", consent.text)).collect();
        if list.is_empty() {
            return subcommand;
        }
        subcommand.mut_arg("addresses", |option| {
            let help = option.get_help().map(ToString::to_string).unwrap_or_default();
            option.help(format!("{help}:{list}"))
        })
    })
}
