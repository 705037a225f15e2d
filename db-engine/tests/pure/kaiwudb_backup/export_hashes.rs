//! The samples of large tables, and the script that hashes their exports.

use db_engine::backup::FingerprintMethod::SampledRowHashes;

use super::*;

fn hash(files: &[&str], ignored: &str) -> Result<String, String> {
    let database = definitions().database("tsd").unwrap().clone();
    let script = slices(backups()).hash_export(&database, &database.tables[0].name);
    let Some(Instruction::Script { text, arguments }) = script else { panic!("not a script") };
    let staging = format!("kwdb-hash-{}-{:?}", std::process::id(), std::thread::current().id());
    let staging = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(staging);
    let rows = staging.join(&arguments[0]);
    fs::create_dir_all(&rows).unwrap();
    for (chunk, content) in files.iter().enumerate() {
        fs::write(rows.join(format!("n1.{chunk}.csv")), content).unwrap();
    }
    let arguments = ["-c", text, "script", &arguments[0], ignored];
    let output = Command::new("bash").args(arguments).current_dir(&staging).output().unwrap();
    fs::remove_dir_all(staging).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// The value is the start of `printf '1,"a%%c%%n%%p"\n2,b\n' | md5sum`.
#[test]
fn stored_hashes_stay_valid() {
    assert_eq!(hash(&["2,x,b\n", "1,y,\"a,\n%\"\n"], "2").unwrap(), "a9c258a9b947e534\n");
}

#[test]
fn unfinished_value_is_an_error() {
    assert!(hash(&["1,\"a\n"], "").unwrap_err().contains("inside a quoted value"));
}

#[test]
fn lines_of_a_value_stay_with_their_row() {
    let [one, other] = ["1,\"\na\"\n2,\"\nb\"\n", "1,\"\nb\"\n2,\"\na\"\n"];
    assert_ne!(hash(&[one], "").unwrap(), hash(&[other], "").unwrap());
}

fn row(fields: [&str; 3]) -> String {
    let quote = |field: &str| {
        let is_plain = !field.contains([',', '"', '\n', '\r']);
        if is_plain { field.to_owned() } else { format!("\"{}\"", field.replace('"', "\"\"")) }
    };
    fields.map(quote).join(",") + "\n"
}

proptest! {
    #![proptest_config(crate::config::proptest_config(40))]

    #[test]
    fn hash_ignores_only_the_order_and_the_mutable_tags(
        [value, other, tag, device] in prop::array::uniform4("[,\"\n\r%cn\0é\\\\]{0,5}"),
    ) {
        let first = row([&other, &tag, &value]);
        let original = hash(&[&first, &row([&value, &tag, &device])], "2").unwrap();
        let with = |fields| hash(&[&(row(fields) + &first)], "2").unwrap();
        prop_assert_eq!(&with([&value, &other, &device]), &original);
        prop_assert_eq!(with([&other, &tag, &device]) == original, other == value);
        prop_assert_eq!(with([&value, &tag, &other]) == original, other == device);
    }
}

#[test]
fn only_a_large_table_is_sampled() {
    let mut database = definitions().database("tsd").unwrap().clone();
    database.tables.truncate(1);
    for (values, is_sampled, end) in
        [(99_999, false, "00:16:40.000"), (100_000, true, "00:00:02.001")]
    {
        let (range, mut hashed) = (TimeRange { start: 0, end: 1_000_000 }, String::new());
        let read =
            |answers: &Answers| backups().fingerprint(SampledRowHashes, &database, range, answers);
        let respond = |query: &str| {
            if query.contains("oldest") {
                return format!(
                    "size|oldest|newest\n{values}|1970-01-01 00:00:01+00:00|1970-01-01 00:03:21+00:00"
                );
            }
            if !query.contains("GROUP BY") {
                hashed += query;
            }
            "a|b\n99999|4".to_owned()
        };
        let digest = run(read, respond).unwrap().into_values().next().unwrap();
        assert_eq!((digest.count, digest.needs_export), (values, is_sampled));
        assert!(hashed.ends_with(&format!("< '1970-01-01 {end}+00:00'")), "{hashed}");
    }
}
