//! Backups of the data directories: one replica of each vgroup, and the leader's mnode.
//!
//! The scripts depend on the file layout of taosdata/TDengine at 80e229ce, and check it.

use std::collections::{BTreeMap, BTreeSet};

use super::tables::Detail;
use super::{counts, databases, global, sql, transfer};
use crate::backup::cluster_files::{
    ClusterFiles, FileTask, LogPositions, MemberInstall, RecordedMember, TableCensus,
};
use crate::backup::{Answers, Definitions, ExportUnit, Instruction, QueryResult, Unexportable};
use crate::statement::Statement;
use crate::topology::Topology;

const CUT: &str = concat!(
    include_str!("client.sh"),
    include_str!("files/journal.sh"),
    include_str!("files/cut.sh")
);
const INSTALL: &str = concat!(
    include_str!("client.sh"),
    include_str!("files/journal.sh"),
    include_str!("files/install.sh")
);

/// The unit that every member gets: the list of dnodes, and the hash of the password.
const DNODE: &str = "dnode";
const MNODE: &str = "mnode";

pub(super) struct TdengineFiles;

impl ClusterFiles for TdengineFiles {
    fn series(&self) -> &'static str {
        "3.3.6"
    }

    fn omissions(&self) -> &'static [&'static str] {
        &["streams and TSMAs", "the messages that the consumers of a topic have not read"]
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        let mut databases = databases::read(answers, Detail::Tables)?.databases;
        for database in &mut databases {
            database.widths = counts::widths(database);
        }
        Ok(Definitions { databases, omitted: global::streams(answers)?, ..Definitions::default() })
    }

    fn table_census(
        &self,
        database: &str,
        created_until: Option<i64>,
        answers: &Answers,
    ) -> QueryResult<Option<TableCensus>> {
        counts::table_census(database, created_until, answers)
    }

    fn members(&self, topology: &Topology) -> Result<Vec<RecordedMember>, Unexportable> {
        let streams = topology.streams.as_ref().ok_or(Unexportable::UnknownPlacement)?;
        let mut held: BTreeMap<&String, BTreeSet<String>> = BTreeMap::new();
        for (id, holders) in topology.replicas.iter().flat_map(|map| map.holders_by_id()) {
            for address in holders {
                held.entry(address).or_default().insert(id.to_string());
            }
        }
        let mut members = Vec::new();
        for (address, dnode) in &topology.members {
            let mut units = held.remove(address).unwrap_or_default();
            // The two counts come from different queries.
            if units.len() as u64 != dnode.regions {
                return Err(Unexportable::UnknownPlacement);
            }
            units.insert(DNODE.to_owned());
            if topology.voters.contains_key(address) {
                units.insert(MNODE.to_owned());
            }
            let mut components = BTreeSet::new();
            for (name, hosts) in [("qnode", &topology.compute_members), ("snode", &streams.snodes)]
            {
                if hosts.contains(address) {
                    components.insert(name.to_owned());
                }
            }
            members.push(RecordedMember {
                id: dnode.id,
                address: address.clone(),
                units,
                components,
                ..RecordedMember::default()
            });
        }
        Ok(members)
    }

    fn voter_unit(&self) -> &'static str {
        MNODE
    }

    fn metadata_units(&self) -> &'static [&'static str] {
        &[DNODE, MNODE]
    }

    fn instructions(&self, task: FileTask<'_>) -> Vec<Instruction> {
        let script = |text, command: &str, arguments: Vec<String>| {
            vec![Instruction::Script {
                text,
                arguments: [vec![command.to_owned()], arguments].concat(),
            }]
        };
        match task {
            FileTask::DigestMetadata => script(CUT, "digest", Vec::new()),
            FileTask::CutMetadata => script(CUT, "metadata", Vec::new()),
            FileTask::FindDamagedIndexes => script(CUT, "damaged", Vec::new()),
            FileTask::ReadPositions(units) => {
                script(CUT, "positions", units.iter().map(ToString::to_string).collect())
            }
            FileTask::Flush(databases) => {
                let flush = |name: &&str| {
                    Statement::change(format!("FLUSH DATABASE {}", sql::identifier(name)))
                };
                databases.iter().map(flush).map(Instruction::Sql).collect()
            }
            FileTask::ListFiles(units, positions) => {
                script(CUT, "list", with_positions(units, positions))
            }
            FileTask::Cut(units, positions) => {
                script(CUT, "vnodes", with_positions(units, positions))
            }
            FileTask::Receive { backup } => script(INSTALL, "receive", vec![backup.to_owned()]),
            FileTask::Install(installation) => {
                script(INSTALL, "install", install_arguments(installation))
            }
            FileTask::Start => script(INSTALL, "start", Vec::new()),
            FileTask::SetPassword => script(INSTALL, "password", Vec::new()),
            FileTask::ExportFrom { address, database, slice } => {
                vec![transfer::export_from(address, database, slice)]
            }
        }
    }
}

fn with_positions(units: &[ExportUnit], positions: &LogPositions) -> Vec<String> {
    let mut arguments = Vec::new();
    for unit in units {
        // No file reaches an unknown position.
        let position = positions.get(&unit.directory).unwrap_or(&i64::MAX);
        arguments.extend([unit.directory.clone(), position.to_string()]);
    }
    arguments
}

fn install_arguments(
    MemberInstall { member, addresses, keeps_expired_rows }: &MemberInstall<'_>,
) -> Vec<String> {
    let components = Vec::from_iter(member.components.iter().map(String::as_str)).join(" ");
    let mut arguments = vec![member.id.to_string(), components, keeps_expired_rows.to_string()];
    for (id, address) in *addresses {
        arguments.extend([id.to_string(), address.clone()]);
    }
    arguments
}
