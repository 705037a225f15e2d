//! The encoding of gRPC calls, compared with recorded messages.

use db_engine::kaiwudb::dialect::kwdb::CALLS;
use db_engine::kaiwudb::rpc::encode_reply;
use db_engine::statement::Answer;
use serde_json::json;

/// Decodes hex, as recorded from 3.2.1.
fn bytes(hex: &str) -> Vec<u8> {
    let digits = hex.as_bytes().chunks(2).map(|two| std::str::from_utf8(two).expect("ASCII"));
    digits.map(|two| u8::from_str_radix(two, 16).expect("a byte")).collect()
}

fn refused(code: i64, message: &str) -> Answer {
    Answer::Refused { code, message: message.to_owned() }
}

#[test]
fn commands_round_trip() {
    for (text, path, message) in [
        ("init", CALLS.bootstrap, ""),
        ("node status", CALLS.status, ""),
        ("node decommission 4", CALLS.decommission, "0a01041001"),
        ("node recommission 3", CALLS.decommission, "0a0103"),
    ] {
        let call = CALLS.call(text).expect(text);
        assert_eq!((call.path, call.message), (path, bytes(message)), "{text}");
        assert_eq!(CALLS.decode_command(path, &bytes(message)).as_deref(), Some(text));
    }
    for text in [
        "SHOW DATABASES",
        "node decommission",
        "node decommission ",
        "node decommission 0",
        "node decommission 4 5",
        "node drain 4",
    ] {
        assert!(CALLS.call(text).is_none(), "{text}");
    }
}

#[test]
fn decommission_names_exactly_one_node() {
    // An unpacked node ID, as older encoders write it.
    assert_eq!(
        CALLS.decode_command(CALLS.decommission, &bytes("08041001")).as_deref(),
        Some("node decommission 4")
    );
    for message in ["", "1001", "0a0204051001", "ff"] {
        assert_eq!(CALLS.decode_command(CALLS.decommission, &bytes(message)), None, "{message}");
    }
    assert_eq!(CALLS.decode_command(CALLS.status, &bytes("0802")), None);
    assert_eq!(CALLS.decode_command("/kwbase.server.serverpb.Admin/Drain", &[]), None);
}

#[test]
fn node_list_decodes_omitted_zero_fields() {
    let list = CALLS.call("node status").expect("a call");
    for (message, rows) in [
        (
            "120608011001183a120608021001183a120608031001183a",
            json!([
                [1, true, 58, false, false],
                [2, true, 58, false, false],
                [3, true, 58, false, false]
            ]),
        ),
        ("12080804100118282001", json!([[4, true, 40, true, false]])),
    ] {
        let answer = (list.parse_response)(0, "", &bytes(message)).expect("a response");
        let Answer::ResultTable(table) = &answer else { panic!("{answer:?}") };
        assert_eq!(
            table.columns,
            ["id", "is_live", "replicas", "is_decommissioning", "is_draining"]
        );
        assert_eq!(json!(table.rows), rows);
        assert_eq!(encode_reply("node status", &answer), (0, String::new(), bytes(message)));
    }
    let truncated = (list.parse_response)(0, "", &bytes("1206"));
    assert!(truncated.unwrap_err().to_string().starts_with("cannot decode the node list: "));
    assert_eq!(encode_reply("node status", &Answer::Accepted).0, 13, "gRPC status INTERNAL");
}

#[test]
fn repeated_init_succeeds() {
    let read = |text: &str, status, status_message: &str| {
        let call = CALLS.call(text).expect("a call");
        (call.parse_response)(status, status_message, &[]).expect("a response")
    };
    for status_message in ["cluster has already been initialized", "already connected to cluster"] {
        assert_eq!(read("init", 2, status_message), Answer::Accepted);
        assert_eq!(read("node decommission 4", 2, status_message), refused(2, status_message));
    }
    assert_eq!(read("init", 0, ""), Answer::Accepted);
    assert_eq!(read("node recommission 4", 0, ""), Answer::Accepted);
    let waiting_message =
        "node waiting for init; /kwbase.server.serverpb.Admin/DecommissionStatus not available";
    for text in ["init", "node status", "node decommission 4"] {
        let answer = refused(14, waiting_message);
        assert_eq!(read(text, 14, waiting_message), answer);
        assert_eq!(encode_reply(text, &answer), (14, waiting_message.to_owned(), Vec::new()));
    }
}

/// Returns the range and the member of each recorded replica that is behind, and then the
/// unreadable members. `edit` changes the responses first.
fn lagging_replicas(edit: fn(&mut Vec<Answer>)) -> Vec<String> {
    let engine = super::driver(super::KWDB_KIND);
    let mut topology = super::topology(super::status("four nodes"));
    topology.members.retain(|_, member| member.id <= 3);
    let recorded = include_str!("../recorded/kaiwudb-ranges.hex").lines();
    let mut responses = Vec::new();
    for (statement, hex) in engine.follower_statements(&topology).into_iter().zip(recorded) {
        let call = CALLS.call(&statement.text).expect("a call");
        assert_eq!(CALLS.decode_command(call.path, &call.message).as_ref(), Some(&statement.text));
        let response = (call.parse_response)(0, "", &bytes(hex)).expect("a table");
        let (_, _, encoded) = encode_reply(&statement.text, &response);
        assert_eq!((call.parse_response)(0, "", &encoded).expect("a table"), response);
        responses.push(response);
    }
    edit(&mut responses);
    let reading = engine.read_followers(&responses, &topology);
    let followers = reading.followers.into_iter();
    let behind = followers.filter(|follower| follower.index != follower.leader_index);
    let behind = behind.map(|follower| format!("{} {}", follower.group, follower.address));
    behind.chain(reading.unreadable_members.into_keys()).collect()
}

#[test]
fn replica_that_is_behind_or_missing_is_found() {
    assert_eq!(lagging_replicas(|_| ()), ["63 power-data-2.x", "75 power-data-2.x"]);
}

#[test]
fn leftover_replica_of_a_deleted_range_is_ignored() {
    let found = lagging_replicas(|responses| {
        for response in responses {
            if let Answer::ResultTable(table) = response {
                table.rows.retain(|row| row[0] != 75 || row[3] == true);
            }
        }
    });
    assert_eq!(found, ["63 power-data-2.x"]);
}

#[test]
fn unreadable_node_does_not_hide_the_other_nodes() {
    let found = lagging_replicas(|responses| responses[0] = refused(14, "unavailable"));
    assert_eq!(found, ["63 power-data-2.x", "75 power-data-2.x", "power-data-0.x"]);
    let found = lagging_replicas(|responses| responses[1] = refused(14, "unavailable"));
    assert_eq!(found, ["63 power-data-2.x", "75 power-data-2.x", "power-data-1.x"]);
}

#[test]
fn dormant_range_has_no_followers() {
    let found = lagging_replicas(|responses| {
        for response in responses {
            if let Answer::ResultTable(table) = response {
                table.rows.iter_mut().for_each(|row| row[3] = json!(row[0] != 63));
            }
        }
    });
    assert_eq!(found, ["75 power-data-2.x"]);
}
