//! A node spoken to by its own program, in its pod: what of a dialect is not known from outside.
//!
//! All is as ZNBase has it, in `pkg/cli/node.go`, `init.go` and `debug.go` of Yangjxxxxx/ZNBase at dcf993b7. How many replicas a node
//! still has comes only from `node decommission`, which goes through the index of all ranges; what nodes tell each other falls to 0
//! for one that was killed. So a node that leaves is told so again by whoever looks. If somebody keeps it in the same second, it
//! may have to be kept once more.

use std::iter;

use jiff::civil::DateTime;
use jiff::{SignedDuration, Unit};
use serde_json::Value;

use crate::engine::{Command, MemberState, Printed, Topology, TopologyMember, Unreadable};
use crate::kaiwudb::dialect::Program;
use crate::kaiwudb::nodes::Node;
use crate::kaiwudb::rpc::{COLUMNS, FOUNDED};
use crate::kaiwudb::talk::{Health, Told, count, flag};
use crate::kaiwudb::workload::PORT;
use crate::kaiwudb::zones::Zone;
use crate::kaiwudb::{csv, databases, nodes};
use crate::rows::Rows;
use crate::statement::{Answer, Show, Statement};
use crate::topology::address_of;

/// Answered at once in any case: by SQL a node says nothing as long as its cluster has not begun.
pub(super) const GREETING: Show = Show { text: "debug gossip-values", columns: &[] };

/// All nodes, with what they hold and how their ranges are.
pub(super) const STATUS: Show = Show {
    text: "node status --all",
    columns: &[
        "id",
        "address",
        "build",
        "started_at",
        "updated_at",
        "is_available",
        "is_live",
        "replicas_leaders",
        "replicas_leaseholders",
        "ranges",
        "ranges_unavailable",
        "ranges_underreplicated",
        "live_bytes",
        "key_bytes",
        "value_bytes",
        "intent_bytes",
        "system_bytes",
        "gossiped_replicas",
        "is_decommissioning",
        "is_draining",
    ],
};

/// Which cluster it is, by what each makes for itself as it begins. It is answered only while ranges have a majority.
pub(super) const CLUSTER: Show = Show {
    text: "SELECT sha256(value) AS cluster_id FROM system.settings WHERE name = 'cluster.secret'",
    columns: &["cluster_id"],
};

pub(super) const ZONES: Show =
    Show { text: "SELECT config_sql FROM [SHOW ZONE CONFIGURATIONS]", columns: &["config_sql"] };

pub(super) const SETTINGS: Show = Show {
    text: "SELECT variable, value FROM [SHOW ALL CLUSTER SETTINGS] WHERE variable != 'cluster.secret' \
           AND variable NOT LIKE '%.key' AND variable NOT LIKE '%.token' AND variable NOT LIKE '%.password' \
           ORDER BY variable",
    columns: &["variable", "value"],
};

/// All a node is asked, in this order.
pub(super) const SURVEY: [Show; 6] = [GREETING, STATUS, CLUSTER, ZONES, SETTINGS, databases::SHOW];

/// Has `node decommission` print how things are, and not wait for the end.
pub(super) const AT_ONCE: &str = "--wait=none";

const CSV: &str = "--format=csv";

/// How [`STATUS`] is asked for. It is SQL within the program, which waits for a majority without end; and a command goes on in its
/// pod when nobody listens any more, with 60 MB each. Nobody listens for longer than this. The program's own `--timeout` is no way:
/// it takes each nanosecond for a millisecond (`runStatusNodeInner`).
const BOUNDED: &str = "sslmode=disable&statement_timeout=10s";

/// How a member that was told to leave is called, be it live or not.
const LEAVES: &str = "decommissioning";

/// Nodes write their figures down every 10 s; two of these times, as they do so one after the other.
const FIGURES: SignedDuration = SignedDuration::from_secs(20);

/// How what a command printed is read.
type ReadPrinted = fn(&Printed) -> Result<Answer, String>;

/// What is run for a text; `None`: it is SQL, which needs no program.
pub(super) fn command(program: &Program, text: &str) -> Option<Command> {
    let (more, read_answer): (&[&str], ReadPrinted) = match text {
        "init" => (&[], read_done),
        _ if text == GREETING.text => (&[], read_done),
        _ if text == STATUS.text || text.ends_with(AT_ONCE) => (&[CSV], read_table),
        _ if text.starts_with("node decommission ") => (&[AT_ONCE], read_done),
        _ if text.starts_with("node recommission ") => (&[], read_done),
        _ => return None,
    };
    let words = iter::once(program.path).chain(text.split(' ')).chain(more.iter().copied());
    let place = match text == STATUS.text {
        true => format!("--url=postgresql://localhost:{PORT}?{BOUNDED}"),
        false => format!("--host=localhost:{PORT}"),
    };
    let argv = words.chain(["--insecure", &place]).map(str::to_owned).collect();
    Some(Command { container: program.container, argv, read_answer })
}

fn read_table(printed: &Printed) -> Result<Answer, String> {
    match printed.code {
        0 => csv::table(&printed.stdout).map(Answer::Table),
        _ => Ok(refused(printed)),
    }
}

fn read_done(printed: &Printed) -> Result<Answer, String> {
    let was_founded = FOUNDED.iter().any(|words| printed.stderr.contains(words));
    Ok(if printed.code == 0 || was_founded { Answer::Accepted } else { refused(printed) })
}

/// In one line, without the word that errors begin with.
fn refused(printed: &Printed) -> Answer {
    let words: Vec<&str> = printed.stderr.split_whitespace().collect();
    let message = words.join(" ");
    let message = message.strip_prefix("Error: ").map_or(message.clone(), str::to_owned);
    Answer::Refused { code: printed.code, message }
}

/// What the answers to [`SURVEY`] tell.
pub(super) fn read(answers: &[Answer]) -> Result<Told<'_>, Unreadable> {
    let rows = |show: Show| {
        let at = SURVEY.iter().position(|asked| *asked == show);
        Rows::of(show, at.and_then(|at| answers.get(at)))
    };
    let status = rows(STATUS)?;
    let (figures, mut unsettled) = (Figures::of(&status)?, Vec::new());
    let listed = listed(&status)?;
    let (mut members, version) = nodes::members(&listed, &mut unsettled);
    for node in listed.iter().filter(|node| node.is_decommissioning && !node.is_live) {
        let member = members.get_mut(address_of(node.endpoint));
        if let Some(member) = member.filter(|member| member.id == node.id) {
            member.status = format!("{LEAVES}, not live");
        }
    }
    Ok(Told {
        cluster_id: rows(CLUSTER)?.first_text("cluster_id")?,
        members,
        // It is asked next who of those that leave is empty.
        returned: [].into(),
        version,
        unsettled,
        queriers: [].into(),
        health: figures.health,
        spread: figures.spread,
        zones: Zone::all(&rows(ZONES)?, ZONES.columns)?,
        settings: rows(SETTINGS)?,
        databases: rows(databases::SHOW)?,
    })
}

/// The nodes that may be members. Of one that leaves it is not known here whether it is empty.
fn listed<'a>(status: &Rows<'a>) -> Result<Vec<Node<'a>>, Unreadable> {
    let (ids, held) = (status.column("id", count)?, status.column("gossiped_replicas", figure)?);
    let (endpoints, releases) = (status.texts("address")?, status.texts("build")?);
    let (starts, live) = (status.texts("started_at")?, status.column("is_live", flag)?);
    let leaving = status.column("is_decommissioning", flag)?;
    let draining = status.column("is_draining", flag)?;
    let has_followed = |row: usize| endpoints[row + 1..].contains(&endpoints[row]);
    let is_member = |row: &usize| endpoints[*row] != NULL && !(leaving[*row] && has_followed(*row));
    let node = |row: usize| Node {
        id: i64::try_from(ids[row]).unwrap_or(i64::MAX),
        endpoint: endpoints[row],
        release: releases[row],
        since: starts[row],
        is_live: live[row],
        replicas: held[row].unwrap_or(0).max(u64::from(leaving[row])),
        is_decommissioning: leaving[row],
        is_draining: draining[row],
    };
    Ok((0..ids.len()).filter(is_member).map(node).collect())
}

/// How a missing value is printed.
const NULL: &str = "NULL";

/// A number that may be missing; else it has to be one.
#[expect(clippy::option_option, reason = "what is no number is told from what is not there")]
fn figure(value: &Value) -> Option<Option<u64>> {
    if value == NULL { Some(None) } else { count(value).map(Some) }
}

/// What live nodes have written down of their ranges.
struct Figures {
    health: Health,
    spread: Vec<(u64, u64)>,
}

impl Figures {
    fn of(status: &Rows<'_>) -> Result<Self, Unreadable> {
        let live = status.column("is_live", flag)?;
        let sum = |name| -> Result<Option<u64>, Unreadable> {
            let all = status.column(name, figure)?.into_iter().zip(&live);
            Ok(all.filter(|(_, is_live)| **is_live).map(|(figure, _)| figure).sum())
        };
        let time = |value: &Value| {
            let text = value.as_str()?;
            text.split('+')
                .next()?
                .parse::<DateTime>()
                .ok()
                .or_else(|| (text == NULL).then_some(DateTime::ZERO))
        };
        let of_live = |name| -> Result<Vec<DateTime>, Unreadable> {
            let all = status.column(name, time)?.into_iter().zip(&live);
            Ok(all.filter(|(_, is_live)| **is_live).map(|(time, _)| time).collect())
        };
        let (starts, told) = (of_live("started_at")?, of_live("updated_at")?);
        let since = starts.iter().max().zip(told.iter().min());
        let since = since.and_then(|(start, told)| told.since((Unit::Second, *start)).ok());
        let is_new = since.is_none_or(|since| {
            since.to_duration(DateTime::ZERO).is_ok_and(|since| since < FIGURES)
        });
        // Each range is led by one of its replicas.
        let (ranges, held) = (sum("replicas_leaders")?, sum("ranges")?);
        let spread = ranges.zip(held).filter(|(ranges, _)| *ranges > 0).map(|(ranges, held)| {
            let (each, more) = (held / ranges, held % ranges);
            vec![(each, ranges - more), (each + 1, more)]
        });
        let (unavailable, fewer) = (sum("ranges_unavailable")?, sum("ranges_underreplicated")?);
        let health = Health {
            unavailable: unavailable.unwrap_or(0),
            underreplicated: fewer.unwrap_or(0),
            is_outdated: is_new || spread.is_none(),
            stored: sum("live_bytes").ok().flatten().unwrap_or(0),
        };
        Ok(Self { health, spread: spread.unwrap_or_default() })
    }
}

/// What those that leave are asked next: how much each still has.
pub(super) fn details(topology: &Topology) -> Option<Statement> {
    let leaving = topology.members.values().filter(leaves);
    let ids: Vec<String> = leaving.map(|member| member.id.to_string()).collect();
    let text = || format!("node decommission {} {AT_ONCE}", ids.join(" "));
    (!ids.is_empty()).then(|| Statement::read(text()))
}

fn leaves(member: &&TopologyMember) -> bool {
    member.state == MemberState::Leaving || member.status.starts_with(LEAVES)
}

/// The columns of the answer to that.
const HELD: Show = Show { text: "node decommission", columns: &COLUMNS };

/// The same view with what the answer to [`details`] says: who is empty has left.
pub(super) fn read_details(
    answers: &[Answer],
    mut topology: Topology,
) -> Result<Topology, Unreadable> {
    if details(&topology).is_none() {
        return Ok(topology);
    }
    let rows = Rows::of(HELD, answers.first())?;
    let ids = rows.column("id", count)?;
    let held: Vec<(u64, u64)> = ids.into_iter().zip(rows.column("replicas", count)?).collect();
    let mut returned = Vec::new();
    topology.members.retain(|address, member| {
        let held = held.iter().find(|(id, _)| i64::try_from(*id).is_ok_and(|id| id == member.id));
        member.regions = held.map_or(member.regions, |(_, replicas)| *replicas);
        let has_left = held.is_some() && member.regions == 0;
        if has_left && member.state == MemberState::Leaving {
            returned.push((address.clone(), member.id));
        }
        !has_left
    });
    topology.returned.extend(returned);
    Ok(topology)
}
