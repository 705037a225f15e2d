//! Checks on a real TDengine that every kind of change gives a window a new revision. The test
//! creates and drops the database `tsinfra_changes` at `TSINFRA_TDENGINE_URL`.

use std::collections::BTreeSet;
use std::process::Command;

use db_engine::backup::FingerprintMethod::Checksums;
use db_engine::backup::{Answers, QueryResult, TimeRange, Unanswered};
use db_engine::statement::Answer;
use db_engine::tdengine::rest;

use super::backups;

const CREATE: &str = "\
CREATE STABLE $.s (ts TIMESTAMP, i INT, l BIGINT, b BOOL, f FLOAT, d DOUBLE, v VARCHAR(9), n NCHAR(9)) TAGS (t INT)
INSERT INTO $.a USING $.s TAGS (1) VALUES (@1, 1, 9007199254740992, true, 1, 0.3, 'ab', '南') (@2, 5, 0, false, 2, 1, 'c', '')
INSERT INTO $.a (ts, i) VALUES (@3, 9)
INSERT INTO $.b USING $.s TAGS (2) (ts, i) VALUES (@1, 2)
CREATE TABLE $.p (ts TIMESTAMP, price DECIMAL(20, 4), d DOUBLE)
INSERT INTO $.p VALUES (@1, 1.5, 0.3)
CREATE TABLE $.k (ts TIMESTAMP, k VARCHAR(9) PRIMARY KEY, i INT)
INSERT INTO $.k VALUES (@1, 'a', 1) (@1, 'b', 2)";

const CHANGES: &str = "\
INSERT INTO $.a (ts, i) VALUES (@1, 5) (@2, 1)
INSERT INTO $.a (ts, i) VALUES (@1, 6) (@2, -1) (@3, 10)
INSERT INTO $.a (ts, i) VALUES (@1, 2) $.b (ts, i) VALUES (@1, 6)
INSERT INTO $.a (ts, l) VALUES (@1, 9007199254740993)
INSERT INTO $.a (ts, l) VALUES (@2, 4611686018427387904)
INSERT INTO $.a (ts, b) VALUES (@1, false) (@2, true)
INSERT INTO $.a (ts, f) VALUES (@1, 1.0000001)
INSERT INTO $.a (ts, d) VALUES (@1, 0.30000000000000004)
INSERT INTO $.a (ts, d) VALUES (@2, -1)
INSERT INTO $.a (ts, d) VALUES (@2, -256)
INSERT INTO $.a (ts, d) VALUES (@2, 1e300)
INSERT INTO $.a (ts, d) VALUES (@2, 2e300)
INSERT INTO $.a (ts, d) VALUES (@2, 1e-200)
INSERT INTO $.a (ts, d) VALUES (@2, 0)
INSERT INTO $.a (ts, d) VALUES (@2, NULL) (@3, 0)
INSERT INTO $.a (ts, v) VALUES (@1, 'ba')
INSERT INTO $.a (ts, n) VALUES (@1, '北')
INSERT INTO $.p (ts, price) VALUES (@1, 1.5001)
INSERT INTO $.p (ts, d) VALUES (@1, 0.30000000000000004)
INSERT INTO $.k VALUES (@1, 'a', 2) (@1, 'b', 1)
DELETE FROM $.a WHERE ts = @3
ALTER STABLE $.s ADD COLUMN e INT
ALTER STABLE $.s ADD TAG u INT";

fn send(sql: &str) -> Answer {
    let url = std::env::var("TSINFRA_TDENGINE_URL").expect("TSINFRA_TDENGINE_URL is set");
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--user",
        "root:taosdata",
        "--data-binary",
        sql,
        &format!("{url}/rest/sql"),
    ]);
    rest::parse(200, &curl.output().unwrap().stdout).unwrap()
}

fn change(line: &str) {
    let answer = send(&line.replace('$', "tsinfra_changes").replace('@', "179600000000000000"));
    assert!(!matches!(answer, Answer::Refused { .. }), "{line}: {answer:?}");
}

fn read<T>(read: impl Fn(&Answers) -> QueryResult<T>) -> T {
    let mut answers = Answers::default();
    loop {
        match read(&answers) {
            Ok(result) => return result,
            Err(Unanswered::Failed(why)) => panic!("{why}"),
            Err(Unanswered::Queries(queries)) => {
                answers
                    .0
                    .extend(queries.into_iter().map(|query| (query.clone(), send(&query.text))));
            }
        }
    }
}

fn revisions() -> Vec<Option<u64>> {
    let all = read(|answers| backups().definitions(answers));
    let (database, range) =
        (all.database("tsinfra_changes").unwrap(), TimeRange { start: i64::MIN, end: i64::MAX });
    let digests = read(|answers| backups().fingerprint(Checksums, database, range, answers));
    digests.into_values().map(|digest| digest.revision).collect()
}

#[test]
#[ignore = ".ci/explore servers, with TSINFRA_TDENGINE_URL"]
fn every_change_of_a_value_changes_the_revision() {
    change("DROP DATABASE IF EXISTS $");
    change("CREATE DATABASE $ PRECISION 'ns' KEEP 36500d");
    CREATE.lines().for_each(change);
    let mut seen = BTreeSet::from([revisions()]);
    for line in CHANGES.lines() {
        change(line);
        assert!(seen.insert(revisions()), "{line}");
    }
    let last = revisions();
    assert!(last.len() == 3 && !last.contains(&None));
    for line in [
        "FLUSH DATABASE $",
        "ALTER TABLE $.a SET TAG t = 7",
        "CREATE TABLE $.c USING $.s TAGS (3, 3)",
    ] {
        change(line);
        assert_eq!(revisions(), last, "{line}");
    }
    change("ALTER STABLE $.s ADD COLUMN raw VARBINARY(9)");
    change("INSERT INTO $.a (ts, raw) VALUES (@1, 'x')");
    assert!(revisions().contains(&None));
    change("DROP DATABASE $");
}
