//! Reads the objects that belong to no database: users, privileges and topics. Streams and
//! functions are only listed as omitted.

use std::collections::BTreeSet;

use super::sql::{self, identifier};
use crate::backup::{Answers, Definition, DefinitionPart, QueryResult, RestoreStage};
use crate::statement::Statement;

/// `ins_topics` truncates a statement near this length, in bytes (`TSDB_SHOW_SQL_LEN` is 2,048).
const TRUNCATED_BYTES: usize = 2040;

const STREAMS: &str = "SELECT stream_name, `sql` FROM information_schema.ins_streams";

/// Not paged: 16 MiB hold 7,000 topics with the longest statement, or 100,000 privileges.
const QUERIES: [&str; 5] = [
    "SELECT * FROM information_schema.ins_users",
    "SELECT topic_name, `sql` FROM information_schema.ins_topics",
    "SELECT * FROM information_schema.ins_user_privileges",
    STREAMS,
    "SELECT name FROM information_schema.ins_functions",
];

pub(super) fn read(answers: &Answers, omitted: &mut Vec<String>) -> QueryResult<Vec<Definition>> {
    let queries = QUERIES.map(Statement::read);
    answers.require(queries.clone())?;
    let [users, topics, privileges, _, functions] =
        queries.each_ref().map(|query| answers.table(query));
    let (mut definitions, users) = (Vec::new(), users?);

    // Older releases lack `createdb`.
    let can_create = users.texts(["name", "createdb"]).unwrap_or_default();
    for [name, enable, sysinfo] in sorted(users.texts(["name", "enable", "sysinfo"])?) {
        let can_create = can_create.iter().any(|[user, flag]| *user == name && flag == "1");
        if name != "root" {
            definitions.extend(user(&name, enable == "1", sysinfo == "1", can_create));
        }
    }

    let functions = sorted(functions?.texts(["name"])?);
    let mut restored_topics = BTreeSet::new();
    for [name, text] in sorted(topics?.texts(["topic_name", "sql"])?) {
        let lowercase = text.to_lowercase();
        let calls_function =
            functions.iter().any(|[function]| lowercase.contains(&function.to_lowercase()));
        if text.len() < TRUNCATED_BYTES && names_its_database(&lowercase) && !calls_function {
            definitions.push(Definition::new(format!("topic/{name}"), RestoreStage::Last, text));
            restored_topics.insert(name);
        } else {
            omitted.push(format!("topic {} ({text})", identifier(&name)));
        }
    }

    let columns = ["user_name", "privilege", "db_name", "table_name", "condition"];
    for row in sorted(privileges?.texts(columns)?).iter().filter(|[user, ..]| user != "root") {
        let [user, privilege, object, ..] = row;
        match grant(row, &restored_topics) {
            Some(definition) => definitions.push(definition),
            None => omitted.push(format!(
                "a {privilege} privilege of user {} on {}",
                identifier(user),
                identifier(object)
            )),
        }
    }

    omitted.extend(streams(answers)?);
    omitted.extend(
        functions.iter().map(|[name]| format!("user-defined function {}", identifier(name))),
    );
    Ok(definitions)
}

/// Describes each stream. Its state cannot be exported, and a new stream could compute the restored
/// rows a second time.
pub(super) fn streams(answers: &Answers) -> QueryResult<Vec<String>> {
    let rows = sorted(answers.table(&Statement::read(STREAMS))?.texts(["stream_name", "sql"])?);
    Ok(rows.iter().map(|[name, text]| format!("stream {} ({text})", identifier(name))).collect())
}

fn sorted<T: Ord>(mut rows: Vec<T>) -> Vec<T> {
    rows.sort();
    rows
}

fn user(name: &str, is_enabled: bool, has_sysinfo: bool, can_create: bool) -> Vec<Definition> {
    let (key, name, stage) = (format!("user/{name}"), identifier(name), RestoreStage::AfterRows);
    let create = Definition::new(&key, stage, format!("CREATE USER {name} PASS '"))
        .then(DefinitionPart::Password, format!("' SYSINFO {}", u8::from(has_sysinfo)));
    let changes = [(!is_enabled, "ENABLE 0"), (can_create, "CREATEDB 1")];
    let alter = |(_, clause)| {
        Definition::new(format!("{key}/{clause}"), stage, format!("ALTER USER {name} {clause}"))
    };
    [create].into_iter().chain(changes.into_iter().filter(|change| change.0).map(alter)).collect()
}

/// False if a topic's statement relies on an earlier `USE`, which the REST API cannot repeat.
fn names_its_database(lowercase: &str) -> bool {
    let words: Vec<&str> = lowercase.split_whitespace().collect();
    words.windows(2).all(|pair| !["from", "stable"].contains(&pair[0]) || pair[1].contains('.'))
}

/// Returns `None` if the privilege cannot be granted again. TDengine reports a tag condition in an
/// internal form, and a privilege without its condition would give access to more tables.
fn grant(row: &[String; 5], topics: &BTreeSet<String>) -> Option<Definition> {
    let [user, privilege, object, table, condition] = row;
    let level = match privilege.as_str() {
        _ if !condition.is_empty() => return None,
        "subscribe" if topics.contains(object) => identifier(object),
        "read" | "write" | "alter" if table.is_empty() => format!("{}.*", identifier(object)),
        "read" | "write" | "alter" => sql::path(object, table),
        _ => return None,
    };
    let grant = format!("{} ON {level} TO {}", privilege.to_ascii_uppercase(), identifier(user));
    Some(Definition::new(
        format!("privilege/{grant}"),
        RestoreStage::Last,
        format!("GRANT {grant}"),
    ))
}
