//! Finds the tables or series that make a query or an export of their database fail, so that a
//! backup can continue without them.

use std::collections::BTreeSet;

use db_engine::backup::{DatabaseDefinition, OmittedRows};

use super::databases::RowError;
use super::task_run::failed;

/// With more unreadable objects, the cause is the database's health. Each costs several queries.
const UNREADABLE_MAX: usize = 100;

/// Marks an object as unreadable, and describes it.
pub(super) fn omit(database: &mut DatabaseDefinition, object: &str, why: &str) -> OmittedRows {
    database.unreadable.insert(object.to_owned());
    OmittedRows {
        database: database.name.clone(),
        description: format!("{object} in {}: {why}", database.name),
    }
}

/// Runs `read`. If the database rejects it, omits the objects that cause the rejection, and reads
/// the others.
pub(super) async fn read_others<T>(
    database: &mut DatabaseDefinition,
    omitted: &mut Vec<OmittedRows>,
    read: impl AsyncFn(&DatabaseDefinition) -> Result<T, RowError>,
) -> Result<T, RowError> {
    match read(database).await {
        Err(RowError::Unprocessed(_)) => {}
        result => return result,
    }
    let mut sample = database.clone();
    let objects = Vec::from_iter(database.readable().objects().into_iter().cloned());
    let all = BTreeSet::from_iter(database.objects().into_iter().cloned());
    let mut suspects = vec![objects.as_slice()];
    let mut found = 0;
    while let Some(group) = suspects.pop() {
        sample.unreadable = &all - &group.iter().cloned().collect();
        let why = match read(&sample).await {
            Ok(_) => continue,
            Err(RowError::Unprocessed(why)) => why,
            Err(fatal) => return Err(fatal),
        };
        match group {
            [object] if found < UNREADABLE_MAX => {
                omitted.push(omit(database, object, &why));
                found += 1;
            }
            [] | [_] => return Err(RowError::Fatal(failed(why))),
            _ => suspects.extend(group.chunks(group.len().div_ceil(2)).rev()),
        }
    }
    read(database).await
}
