//! Reading the nodes of each range from recorded responses.

use serde_json::json;

use super::*;

fn stores(pairs: &[(u32, u32)]) -> Answer {
    let rows =
        pairs.iter().map(|(node, store)| vec![json!(node.to_string()), json!(store.to_string())]);
    let columns = TABLES.placement[0].columns.iter().map(|it| (*it).to_owned()).collect();
    Answer::ResultTable(ResultTable { columns, rows: rows.collect() })
}

/// The holders of range 1, whose recorded stores are `{1,3,4,5,6}`. Only four nodes are members.
fn holders(stores: Answer) -> Result<Vec<String>, ResponseError> {
    let responses = [stores, table("ranges of six nodes")];
    let map = driver(KWDB_KIND).read_replica_map(&responses, &topology(status("four nodes")))?;
    assert_eq!((map.database_of(1), map.database_of(58)), (Some("system"), Some("archive")));
    Ok(map.layout.holders(0).iter().map(|it| map.members[*it as usize].clone()).collect())
}

#[test]
fn stores_are_mapped_to_their_nodes() {
    let found = holders(stores(&[(1, 1), (3, 2), (2, 3), (4, 4)])).unwrap();
    assert_eq!(found[..3], ["power-data-0.x", "power-data-1.x", "power-data-3.x"]);
}

#[test]
fn store_without_member_still_counts() {
    let found = holders(table("stores of three nodes")).unwrap();
    assert_eq!(found[2..], ["store 4", "store 5", "store 6"]);
}

#[test]
fn empty_response_is_an_error() {
    assert!(holders(stores(&[])).is_err());
}
