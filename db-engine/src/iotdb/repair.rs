//! Repairs replicas that miss rows: flush, then load the files of every replica into the cluster.
//!
//! `LOAD` writes a file to all replicas of its regions, and loading a row twice keeps one row. The
//! file operations run in the DataNodes' containers; see `repair.sh`.

use std::collections::BTreeMap;

use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{CommandOutput, MalformedOutput, PodCommand, Topology, host};
use crate::iotdb::backup::sql;
use crate::iotdb::databases::is_tree_model;
use crate::iotdb::scripts;
use crate::statement::{Answer, Recipient, Statement};

/// The first word of a statement that runs the repair script, [`script`], instead of SQL.
pub const PROGRAM: &str = "repair-files";

/// The repair script's exit code while its work is still in progress (`EX_TEMPFAIL`).
pub const IN_PROGRESS: i64 = 75;

/// The directory from which `LOAD` reads. IoTDB 2.0.12 rejects every path below `/iotdb/data` (pull
/// request 18271 of apache/iotdb). Every DataNode already has a writable `/iotdb/ext`, so none has
/// to restart. It is a different mount of the data volume, so moving files there copies them. One
/// region at a time is therefore moved.
const LOAD_DIR: &str = "/iotdb/ext/tsinfra";

/// Returns the changes that repair the region groups of the members at the `damaged` addresses.
pub(super) fn changes(topology: &Topology, damaged: &[&str]) -> Vec<DatabaseChange> {
    let mut holders: BTreeMap<&str, Vec<i64>> = BTreeMap::new();
    for (id, group) in topology.data_groups.iter() {
        if damaged.iter().any(|address| group.holders.contains(*address)) {
            group.holders.iter().for_each(|holder| holders.entry(holder).or_default().push(*id));
        }
    }
    let mut holders = Vec::from_iter(holders);
    // The value that is loaded last wins, and a damaged replica may have missed an overwrite.
    holders.sort_by_key(|(address, _)| !damaged.contains(address));
    let flush = change("flush", "seal all data files".to_owned(), None, Statement::change("FLUSH"));
    let mut changes = vec![flush];
    changes.extend(holders.iter().flat_map(|(address, regions)| link_changes(address, regions)));
    for (address, regions) in &holders {
        changes.extend(
            regions.iter().flat_map(|id| load(address, *id, &topology.data_groups[id].database)),
        );
    }
    changes.extend(holders.iter().map(|(address, _)| {
        script_change(
            "clean",
            format!("remove the hard links on {}", host(address)),
            address,
            "clean",
        )
    }));
    changes
}

fn link_changes(address: &str, regions: &[i64]) -> [DatabaseChange; 2] {
    let regions: String = regions.iter().map(|region| format!(" {region}")).collect();
    let (name, arguments) = (host(address), format!("link{regions}"));
    [
        script_change(
            "link",
            format!("hard-link the sealed data files on {name}"),
            address,
            &arguments,
        ),
        script_change(
            "linked",
            format!("wait for the hard links to be created on {name}"),
            address,
            "await-links",
        ),
    ]
}

fn load(address: &str, region: i64, database: &str) -> [DatabaseChange; 3] {
    let files = format!("region {region} of {}", host(address));
    let directory = format!("repair/{region}");
    let statement = if is_tree_model(database) {
        // The verification rejects files that disagree about the type of an altered series. These
        // files are the cluster's own, so its queries already read them.
        load_tree_statement(&directory, " verify=false")
    } else {
        load_tables_statement(&directory, database, "")
    };
    let script = |name: &str, title: String, command: &str| {
        script_change(&format!("{name}/{region}"), title, address, &format!("{command} {region}"))
    };
    [
        script("stage", format!("copy {files} out of the data directory"), "stage"),
        change(
            &format!("load/{region}"),
            format!("load {files} into all replicas"),
            Some(address),
            statement,
        ),
        script("loaded", format!("wait for {files} to be loaded"), "await-load"),
    ]
}

/// Returns the statement that loads and deletes the files in a subdirectory of [`LOAD_DIR`].
pub(super) fn load_statement(directory: &str, database: &str) -> Statement {
    if is_tree_model(database) {
        load_tree_statement(directory, "")
    } else {
        load_tables_statement(directory, database, "")
    }
}

fn load_tree_statement(directory: &str, more_options: &str) -> Statement {
    Statement::long_running(format!("LOAD '{LOAD_DIR}/{directory}' onSuccess=delete{more_options}"))
}

/// Returns the table-model form of [`load_statement`]. Each of `more_options` follows a comma.
pub(super) fn load_tables_statement(
    directory: &str,
    database: &str,
    more_options: &str,
) -> Statement {
    let options = format!("'database-name'={}, 'on-success'='delete'", sql::literal(database));
    let text = format!("LOAD '{LOAD_DIR}/{directory}' WITH ({options}{more_options})");
    Statement::long_running(text).with_table_dialect()
}

fn script_change(name: &str, title: String, address: &str, arguments: &str) -> DatabaseChange {
    let statement = Statement::change(format!("{PROGRAM} {arguments}"));
    DatabaseChange { title: title.clone(), ..change(name, title, Some(address), statement) }
}

fn change(name: &str, title: String, member: Option<&str>, statement: Statement) -> DatabaseChange {
    let recipient = if member.is_some() { Recipient::Subject } else { Recipient::Others };
    DatabaseChange {
        name: format!(
            "repair/{name}{}",
            member.map(|address| format!("/{}", host(address))).unwrap_or_default()
        ),
        title: format!("{title}: `{}`", statement.text),
        reason: "a replica may be missing rows after an unclean stop".to_owned(),
        member: member.map(str::to_owned),
        statement: Some(Statement { recipient, ..statement }),
        condition: DatabaseCondition::Unobservable,
    }
}

/// Returns the shell script that performs a replica repair's file operations in a DataNode's
/// container.
pub fn script() -> String {
    compact(scripts::REPAIR)
}

/// Prepends the functions of `files.sh`. Removes comments and indentation, because a script is sent
/// in a URL and proxies limit the length of URLs.
fn compact(script: &str) -> String {
    let code = include_str!("files.sh")
        .lines()
        .chain(script.lines())
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    code.collect::<Vec<_>>().join("\n")
}

/// Returns the pod command if the statement invokes the repair script.
pub(super) fn command(statement: &Statement) -> Option<PodCommand> {
    let argv = script_argv(statement, PROGRAM, scripts::REPAIR)?;
    Some(PodCommand { container: "datanode", argv, parse_response })
}

/// Returns the command line of `script` if the statement starts with `program`. Arguments are never
/// interpreted as shell code.
pub(super) fn script_argv(
    statement: &Statement,
    program: &str,
    script: &str,
) -> Option<Vec<String>> {
    let arguments = statement.text.strip_prefix(program)?.split_whitespace();
    Some(
        ["/bin/bash", "-c", &compact(script), program]
            .into_iter()
            .chain(arguments)
            .map(str::to_owned)
            .collect(),
    )
}

fn parse_response(output: &CommandOutput) -> Result<Answer, MalformedOutput> {
    Ok(match output.exit_code {
        0 => Answer::Accepted,
        code => Answer::Refused { code, message: output.stderr.trim().to_owned() },
    })
}
