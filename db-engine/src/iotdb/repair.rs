//! Repairs replicas that miss rows: flush, then load the files of every replica into the cluster.
//!
//! `LOAD` writes a file to all replicas of its regions, and loading a row twice keeps one row. The file operations run in the
//! DataNodes' containers; see `repair.sh`.

use std::collections::BTreeMap;

use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{CommandOutput, PodCommand, Topology, host};
use crate::iotdb::unclean_stop::STATE_DIR;
use crate::statement::{Answer, Recipient, Statement};

const SCRIPT: &str =
    concat!(include_str!("files.sh"), include_str!("tables.sh"), include_str!("repair.sh"));

/// The first word of a statement that runs the repair script, [`script`], instead of SQL.
pub const PROGRAM: &str = "repair-files";

/// The repair script's exit code while its work is still in progress (`EX_TEMPFAIL`).
pub const IN_PROGRESS: i64 = 75;

/// The files that one `LOAD` takes: those of all tree-model databases, or those of one table-model database.
struct LoadBatch<'a> {
    table_database: Option<&'a str>,
    regions: Vec<i64>,
}

/// Returns the changes that repair the region groups of the members at the `damaged` addresses.
pub(super) fn changes(topology: &Topology, damaged: &[&str]) -> Vec<DatabaseChange> {
    let mut holders: BTreeMap<&str, BTreeMap<Option<&str>, Vec<i64>>> = BTreeMap::new();
    for (id, group) in topology.data_groups.iter() {
        if damaged.iter().any(|address| group.holders.contains(*address)) {
            let table = Some(group.database.as_str()).filter(|name| !name.starts_with("root."));
            for holder in &group.holders {
                holders.entry(holder).or_default().entry(table).or_default().push(*id);
            }
        }
    }
    let batches = |by_database: BTreeMap<_, _>| -> Vec<LoadBatch<'_>> {
        by_database
            .into_iter()
            .map(|(table_database, regions)| LoadBatch { table_database, regions })
            .collect()
    };
    let mut holders: Vec<_> = holders.into_iter().map(|(at, all)| (at, batches(all))).collect();
    // The value that is loaded last wins, and a damaged replica may have missed an overwrite.
    holders.sort_by_key(|(address, _)| !damaged.contains(address));
    let flush = change("flush", "seal all data files".to_owned(), None, Statement::change("FLUSH"));
    let mut changes = vec![flush];
    changes.extend(holders.iter().flat_map(|(address, batches)| link_changes(address, batches)));
    for (address, batches) in &holders {
        changes.extend(batches.iter().flat_map(|batch| load(address, batch)));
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

fn link_changes(address: &str, batches: &[LoadBatch<'_>]) -> [DatabaseChange; 2] {
    let pairs = batches.iter().flat_map(|batch| {
        batch.regions.iter().map(|region| format!(" {}:{region}", batch.regions[0]))
    });
    let (name, arguments) = (host(address), format!("link{}", pairs.collect::<String>()));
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

fn load(address: &str, batch: &LoadBatch<'_>) -> [DatabaseChange; 2] {
    let (name, id) = (host(address), batch.regions[0]);
    let load = format!("LOAD '{STATE_DIR}/repair/{id}'");
    let statement = match batch.table_database {
        None => Statement::long_running(format!("{load} onSuccess=delete")),
        Some(database) => {
            let database = database.replace('\'', "''");
            let options = format!("'database-name'='{database}', 'on-success'='delete'");
            Statement::long_running(format!("{load} WITH ({options})")).with_table_dialect()
        }
    };
    let (loading, waiting) = (
        format!("load the data files of {name} into all replicas"),
        format!("wait for the data files of {name} to be loaded"),
    );
    [
        change(&format!("load/{id}"), loading, Some(address), statement),
        script_change(&format!("loaded/{id}"), waiting, address, &format!("await-load {id}")),
    ]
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
            member.map(|it| format!("/{}", host(it))).unwrap_or_default()
        ),
        title: format!("{title}: `{}`", statement.text),
        reason: "a replica may be missing rows after an unclean stop".to_owned(),
        member: member.map(str::to_owned),
        statement: Some(Statement { recipient, ..statement }),
        condition: DatabaseCondition::Idle,
    }
}

/// Returns the shell script that performs a replica repair's file operations in a DataNode's container.
///
/// It has no comments and no indentation, because it is sent in a URL and proxies limit the length of URLs.
pub fn script() -> String {
    let code = SCRIPT.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
    code.collect::<Vec<_>>().join("\n")
}

/// Returns the pod command if the statement invokes the repair script. Arguments are never interpreted as shell code.
pub(super) fn command(statement: &Statement) -> Option<PodCommand> {
    let arguments = statement.text.strip_prefix(PROGRAM)?.split_whitespace();
    let script = script();
    let argv = ["/bin/bash", "-c", &script, PROGRAM].into_iter().chain(arguments);
    Some(PodCommand {
        container: "datanode",
        argv: argv.map(str::to_owned).collect(),
        parse_response,
    })
}

fn parse_response(output: &CommandOutput) -> Result<Answer, String> {
    Ok(match output.exit_code {
        0 => Answer::Accepted,
        code => Answer::Refused { code, message: output.stderr.trim().to_owned() },
    })
}
