//! Reading the nodes of each range from recorded responses.

use serde_json::json;

use super::*;

fn stores(pairs: &[(u32, u32)]) -> Answer {
    let rows =
        pairs.iter().map(|(node, store)| vec![json!(node.to_string()), json!(store.to_string())]);
    let columns = TABLES.placement[0].columns.iter().map(|it| (*it).to_owned()).collect();
    Answer::ResultTable(ResultTable { columns, rows: rows.collect() })
}

/// The holders of range 3, whose recorded stores are `{1,2,4}`.
fn holders(stores: Answer) -> Result<Vec<String>, ResponseError> {
    let responses = [stores, table("ranges of four nodes")];
    let map = driver(KWDB_KIND).read_replica_map(&responses, &topology(status("four nodes")))?;
    assert_eq!((map.groups.len(), map.groups[2]), (63, 3));
    Ok(map.layout.holders(2).iter().map(|it| map.members[*it as usize].clone()).collect())
}

#[test]
fn stores_are_mapped_to_their_nodes() {
    let swapped = stores(&[(1, 1), (3, 2), (2, 3), (4, 4)]);
    assert_eq!(holders(swapped).unwrap(), ["power-data-0.x", "power-data-2.x", "power-data-3.x"]);
}

#[test]
fn store_without_member_still_counts() {
    let found = holders(table("stores of three nodes")).unwrap();
    assert!(found.len() == 3 && found[2] == "store 4", "{found:?}");
}

#[test]
fn empty_response_is_an_error() {
    assert!(holders(stores(&[])).is_err());
}
