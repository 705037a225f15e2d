//! Groups the subcommands in `tsinfra --help`, so that a new user sees the main commands first.

use clap::Command;

/// The heading and the subcommands of each group. A subcommand that is not listed appears under
/// [`OTHERS`].
const GROUPS: [(&str, &[&str]); 7] = [
    ("Main commands", &["init", "plan", "apply", "status", "destroy"]),
    ("Maintenance", &["restart", "stop", "start", "vacate", "repair", "replace", "unlock"]),
    ("Backups", &["backup", "backups", "drill", "restore"]),
    ("History and unattended runs", &["history", "pause", "resume", "unattended"]),
    ("Access and monitoring", &["connect", "rbac", "images", "alerts", "dashboard"]),
    (
        "Stack files and state",
        &[
            "validate", "fmt", "explain", "show", "schema", "docs", "import", "adopt", "forget",
            "eject",
        ],
    ),
    ("Testing", &["rehearse", "graph", "load", "sandbox"]),
];

const OTHERS: &str = "Other commands";

/// The width of `--help`, which [`super::args::Arguments`] also sets.
const WIDTH: usize = 100;

/// Returns `command` with one section of its help for each group. clap itself lists all subcommands
/// under one heading.
pub(super) fn with_groups(command: Command) -> Command {
    let is_listed = |name: &str| GROUPS.iter().any(|(_, names)| names.contains(&name));
    let listed = GROUPS.iter().map(|(heading, names)| {
        (
            *heading,
            names.iter().filter_map(|name| command.find_subcommand(name)).collect::<Vec<_>>(),
        )
    });
    let others =
        command.get_subcommands().filter(|subcommand| !is_listed(subcommand.get_name())).collect();
    let style = *command.get_styles().get_header();
    let mut sections = String::new();
    for (heading, subcommands) in listed.chain([(OTHERS, others)]) {
        let ordered = subcommands
            .into_iter()
            .enumerate()
            .map(|(at, subcommand)| subcommand.clone().display_order(at));
        let mut group = Command::new("group").subcommands(ordered).disable_help_subcommand(true);
        group = group.max_term_width(WIDTH).help_template("  {subcommands}");
        let list = group.render_help().ansi().to_string();
        sections.push_str(&format!("{style}{heading}:{style:#}\n  {}\n\n", list.trim()));
    }
    command
        .help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} \
             {{usage}}\n\n{sections}{{all-args}}{{after-help}}"
        ))
        .mut_subcommands(|subcommand| subcommand.hide(true))
        .override_usage("tsinfra [OPTIONS] <COMMAND>")
}
