//! Defines KWDB's functions, streams, schedules and audit policies. They belong to no database, so
//! only the restore of a whole cluster creates them.
//!
//! The messages are from `sql/sqlbase/structured.proto` and `jobs/jobspb/schedule.proto`.

use std::collections::BTreeMap;

use prost::Message;

use super::access::{is_true, keyword};
use super::catalog::{Database, Object, optional_rows};
use super::sql::{find, literal, qualify, quote, tokens};
use crate::backup::{Answers, Definition, Definitions, QueryResult, RestoreStage};
use crate::statement::Statement;

#[derive(Clone, PartialEq, Message)]
struct FunctionDescriptor {
    #[prost(string, tag = "5")]
    body: String,
}

/// `ExecutionArguments`, which holds a `google.protobuf.Any`.
#[derive(Clone, PartialEq, Message)]
struct ScheduleArguments {
    #[prost(message, tag = "1")]
    any: Option<AnyArgument>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyArgument {
    #[prost(message, tag = "2")]
    value: Option<SqlArgument>,
}

#[derive(Clone, PartialEq, Message)]
struct SqlArgument {
    #[prost(string, tag = "1")]
    statement: String,
}

#[derive(Clone, PartialEq, Message)]
struct ScheduleDetails {
    /// An index into [`ON_PREVIOUS_RUNNING`].
    #[prost(uint32, tag = "1")]
    wait: u32,
    /// An index into [`ON_FAILURE`].
    #[prost(uint32, tag = "2")]
    on_error: u32,
}

const ON_PREVIOUS_RUNNING: [&str; 3] = ["wait", "start", "skip"];
const ON_FAILURE: [&str; 3] = ["reschedule", "retry", "pause"];

pub(super) fn queries() -> [Statement; 4] {
    [
        "SELECT function_name, argument_types, return_type, descriptor FROM \
         kwdb_internal.kwdb_functions JOIN system.user_defined_routine ON name = function_name AND \
         routine_type = 2 ORDER BY 1",
        "SELECT name, target_table_name, \"options\", \"query\" FROM kwdb_internal.kwdb_streams \
         ORDER BY 1",
        "SELECT schedule_name, schedule_expr, execution_args, schedule_details, next_run IS NULL \
         AS is_paused FROM system.scheduled_jobs WHERE executor_type = 'scheduled-sql-executor' \
         ORDER BY 1",
        "SELECT audit_name, target_type, target_id, operations, operators, \"enable\" FROM \
         kwdb_internal.audit_policies ORDER BY 1",
    ]
    .map(Statement::read)
}

/// Adds each object to the global definitions. An object that cannot be expressed is listed as
/// omitted.
pub(super) fn add(
    all: &mut Definitions,
    databases: &[Database],
    answers: &Answers,
) -> QueryResult<()> {
    let [functions, streams, schedules, audits] = queries();
    let mut define = |kind: &str, name: &str, text: Option<String>| {
        let key = format!("{kind} {}", quote(name));
        match text {
            Some(text) => all.global.push(Definition::new(key, RestoreStage::Last, text)),
            None => all.omitted.push(format!("the {key}")),
        }
    };
    let columns = ["function_name", "argument_types", "return_type", "descriptor"];
    for row in optional_rows(answers, &functions, columns)? {
        define("function", &row[0], function(&row));
    }
    for row in optional_rows(answers, &streams, ["name", "target_table_name", "options", "query"])?
    {
        define("stream", &row[0], stream(&row, databases));
    }
    let columns =
        ["schedule_name", "schedule_expr", "execution_args", "schedule_details", "is_paused"];
    for row in optional_rows(answers, &schedules, columns)? {
        define("schedule", &row[0], schedule(&row));
    }
    let columns = ["audit_name", "target_type", "target_id", "operations", "operators", "enable"];
    for row in optional_rows(answers, &audits, columns)? {
        define("audit policy", &row[0], audit(&row, databases));
    }
    Ok(())
}

/// Decodes a value of the type `BYTES`, such as `\x0802`.
fn decode<M: Message + Default>(text: &str) -> Option<M> {
    let pairs = text.strip_prefix("\\x")?.as_bytes().chunks(2);
    let bytes = pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok());
    M::decode(bytes.collect::<Option<Vec<u8>>>()?.as_slice()).ok()
}

/// The items of a list such as `INT, DOUBLE`.
fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(", ").filter(|item| !item.is_empty())
}

/// The full, quoted name of the first object that `is_wanted` accepts.
fn find_object(
    databases: &[Database],
    is_wanted: impl Fn(&Database, &Object) -> bool,
) -> Option<String> {
    databases.iter().find_map(|database| {
        let object = database.objects.iter().find(|object| is_wanted(database, object))?;
        Some(qualify(&database.name, &object.path()))
    })
}

/// The catalog does not store the names of the arguments, and the Lua code does not need them.
fn function([name, arguments, result, descriptor]: &[String; 4]) -> Option<String> {
    let argument = |(at, kind)| Some(format!("a{at} {}", keyword(kind).ok()?));
    let arguments: Vec<String> =
        items(arguments).enumerate().map(argument).collect::<Option<_>>()?;
    Some(format!(
        "CREATE FUNCTION {}({}) RETURNS {} LANGUAGE LUA BEGIN {} END",
        quote(name),
        arguments.join(", "),
        keyword(result).ok()?,
        literal(&decode::<FunctionDescriptor>(descriptor)?.body)
    ))
}

fn stream([name, target, options, query]: &[String; 4], databases: &[Database]) -> Option<String> {
    let target = find_object(databases, |database, table| {
        *target == format!("{}.{}.{}", database.name, table.schema, table.name)
    })?;
    let options: BTreeMap<String, String> = serde_json::from_str(options).ok()?;
    let options = options.iter().map(|(key, value)| format!("{} = {}", quote(key), literal(value)));
    let options = options.collect::<Vec<_>>().join(", ");
    find(&tokens(query)?, ";").is_none().then(|| {
        format!("CREATE STREAM {} INTO {target} WITH OPTIONS ({options}) AS {query}", quote(name))
    })
}

fn schedule([name, times, arguments, details, is_paused]: &[String; 5]) -> Option<String> {
    let statement = decode::<ScheduleArguments>(arguments)?.any?.value?.statement;
    let ScheduleDetails { wait, on_error } = decode(details).unwrap_or_default();
    let pause = if is_true(is_paused) {
        format!("; PAUSE SCHEDULE {}", quote(name))
    } else {
        String::new()
    };
    Some(format!(
        "CREATE SCHEDULE {} FOR SQL {} RECURRING {} WITH SCHEDULE OPTIONS on_previous_running = \
         '{}', on_execution_failure = '{}'{pause}",
        quote(name),
        literal(&statement),
        literal(times),
        ON_PREVIOUS_RUNNING.get(wait as usize)?,
        ON_FAILURE.get(on_error as usize)?
    ))
}

fn audit(
    [name, kind, id, operations, users, is_enabled]: &[String; 6],
    databases: &[Database],
) -> Option<String> {
    let target = match id.as_str() {
        "" | "0" => keyword(kind).ok()?.to_owned(),
        id => format!(
            "{} {}",
            keyword(kind).ok()?,
            find_object(databases, |_, object| object.id == id)?
        ),
    };
    let operations: Vec<&str> = items(operations).map(keyword).collect::<Result<_, _>>().ok()?;
    let user = |user: &str| if user == "ALL" { user.to_owned() } else { quote(user) };
    let (name, users) = (quote(name), items(users).map(user).collect::<Vec<_>>().join(", "));
    let enable =
        if is_true(is_enabled) { format!("; ALTER AUDIT {name} ENABLE") } else { String::new() };
    Some(format!(
        "CREATE AUDIT {name} ON {target} FOR {} TO {users}{enable}",
        operations.join(", ")
    ))
}
