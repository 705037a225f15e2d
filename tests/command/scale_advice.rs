//! The advice to add members appears only if more members would gain space.

use super::{folder, in_sandbox};

#[test]
fn more_members_are_not_advised_for_a_replica_that_outgrows_its_volume() {
    for (load, is_advised) in [("--groups 3 --size 49Gi", false), ("--groups 21 --size 7Gi", true)]
    {
        let folder = folder();
        let run = |line: &str| in_sandbox(folder.path(), line, 0);
        run("init --engine iotdb --disks local --name plant");
        run("apply --auto-approve");
        run(&format!("load --databases 1 {load}"));
        let status = run("status");
        assert!(status.contains("% full"), "{status}");
        assert_eq!(status.contains("`nodes ="), is_advised, "{status}");
    }
}

#[test]
fn a_running_rebalance_is_named_before_the_next_scale_out() {
    let folder = folder();
    let run = |line: &str| {
        Vec::from_iter(in_sandbox(folder.path(), line, 0).split_whitespace()).join(" ")
    };
    run("init --engine kaiwudb --disks csi --name plant");
    run("apply --auto-approve");
    run("load --databases 1 --groups 3 --size 33Gi");
    assert!(!run("status").contains("moving data"));
    let file = folder.path().join("stack.toml");
    let mut stack: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    stack["cluster"]["db"]["pool"]["data"]["nodes"] = 4.into();
    std::fs::write(file, stack.to_string()).unwrap();
    run("apply --auto-approve");
    assert!(run("status").contains("moving data to db-data-3"));
}
