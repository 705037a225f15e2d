//! Parses `[cluster.NAME.user.USER]`.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use db_engine::engine::Unsupported;
use db_engine::users::{DatabaseAccess, UserManagement, UserRules, UserSpec};
use tsinfra_model::stack::{Cluster, ObjectPatch};

use super::engine_tables::validate_database_name;
use super::object_patch;
use crate::diagnostics::quoted;
use crate::reader::{TomlTable, Value};

/// Reads the users of a cluster whose engine is valid.
pub(super) fn read(table: &TomlTable<'_>, cluster: &mut Cluster) {
    let Some(value) = table.get("user") else { return };
    let engine = match management(cluster) {
        Ok(engine) => engine,
        Err(Unsupported { reason, help, .. }) => {
            value.report_invalid(reason, "not supported", help);
            return;
        }
    };
    for (name, value) in value.named_entries() {
        if let Err(Unsupported { reason, help, .. }) = validate_name(&name, engine.rules()) {
            let message = format!("invalid user name {}: {reason}", value.name());
            value.report_invalid(message, "invalid name", help);
        } else if let Some((user, patch)) = read_user(&value, cluster, engine) {
            if !patch.is_empty() {
                cluster.secret_patches.users.insert(name.clone(), patch);
            }
            cluster.users.insert(name, user);
        }
    }
}

fn management(cluster: &Cluster) -> Result<&'static dyn UserManagement, Unsupported> {
    if cluster.is_insecure {
        return Err(Unsupported::new(
            "an insecure cluster has no passwords, so any client can log in as any user",
            "remove the users, or create the cluster without `insecure`",
        ));
    }
    let engine = driver(cluster.engine).info().users.ok_or_else(|| {
        Unsupported::new(
            format!("tsinfra does not manage the users of {}", cluster.engine.title()),
            "remove the users from the stack, and create them with SQL",
        )
    })?;

    // An invalid version has its own error.
    if !cluster.version.is_empty() {
        engine.check_release(&cluster.version)?;
    }
    Ok(engine)
}

/// The rule is stricter than the engines', which differ in how they treat case and symbols.
fn validate_name(name: &str, rules: UserRules) -> Result<(), Unsupported> {
    let UserRules { min_name_length: min, max_name_length: max, .. } = rules;
    if rules.reserved_names.contains(&name) {
        let help =
            "choose a different name. The cluster's `credentials` set the password of `root`";
        return Err(Unsupported::new("the database reserves this name", help));
    }
    let is_allowed = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '_');
    let reason = if let Some(letter) = name.chars().find(|letter| !is_allowed(*letter)) {
        format!("`{}` is not allowed", letter.escape_debug())
    } else if !name.starts_with(|letter: char| letter.is_ascii_lowercase()) {
        "must start with a letter".to_owned()
    } else if !(min..=max).contains(&name.len()) {
        format!("must have {min} to {max} characters")
    } else {
        return Ok(());
    };
    let help = format!("use {min} to {max} of `a-z`, `0-9` and `_`, and start with a letter");
    Err(Unsupported::new(reason, help))
}

/// Reads a user, and the patch of its Secret.
fn read_user(
    value: &Value<'_>,
    cluster: &Cluster,
    engine: &dyn UserManagement,
) -> Option<(UserSpec, ObjectPatch)> {
    let table = value.table()?;
    let credentials = table.table("credentials");
    let secret = credentials.read("secret", Value::secret_name);
    let generates_password = credentials.flag("generate");
    let patch = object_patch::read_secret(&credentials, generates_password);
    let mut access = BTreeMap::new();
    for level in DatabaseAccess::ALL {
        let Some(list) = table.get(level.as_str()) else { continue };
        let items = list.list();
        // The edition of a different image is known only once it runs.
        if cluster.image.repository.is_none()
            && !items.is_empty()
            && let Err(Unsupported { reason, help, .. }) = engine.check_edition(None)
        {
            list.report_invalid(reason, "cannot be enforced", help);
            continue;
        }
        let databases = items.iter().filter_map(|item| read_database(item, cluster, engine));
        // `write` comes last, and includes `read`.
        access.extend(databases.map(|database| (database, level)));
    }
    Some((UserSpec { secret: secret?, generates_password, access }, patch))
}

fn read_database(
    item: &Value<'_>,
    cluster: &Cluster,
    engine: &dyn UserManagement,
) -> Option<String> {
    let name = item.text()?;
    if let Err(Unsupported { reason, help, .. }) = validate_database_name(&name, cluster.engine) {
        let message = format!("invalid database name {}: {reason}", quoted(&name));
        item.report_invalid(message, "invalid name", help);
        return None;
    }

    // An invalid version has its own error.
    if !cluster.version.is_empty()
        && let Err(Unsupported { reason, help, .. }) =
            engine.check_database(&name, &cluster.version)
    {
        let message = format!("cannot grant access to database {}: {reason}", quoted(&name));
        item.report_invalid(message, "not supported", help);
        return None;
    }
    Some(name)
}
