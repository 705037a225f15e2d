//! `init` writes a starter stack, never overwrites a file, and reports missing options.

use std::fs;

use tsinfra_presentation::render::text::unwrap_lines;

use super::{err, folder, in_sandbox, out, run};

#[test]
fn starter_stack_applies_and_is_not_overwritten() {
    let folder = folder();
    let init = ["init", "meters.toml", "--engine", "TDengine", "--disks", "local", "--sandbox"];
    let written = run(folder.path(), &init);
    assert_eq!(written.status.code(), Some(0), "{}", err(&written));
    let text = fs::read_to_string(folder.path().join("meters.toml")).unwrap();
    assert!(text.contains("-meters\"") && text.contains("tsinfra apply meters.toml"), "{text}");
    let applied = run(folder.path(), &["apply", "meters.toml", "--sandbox", "--auto-approve"]);
    assert_eq!(applied.status.code(), Some(0), "{}{}", out(&applied), err(&applied));
    let again = run(folder.path(), &init);
    assert_eq!(again.status.code(), Some(1));
    assert!(err(&again).contains("already exists and was not overwritten"), "{}", err(&again));
}

#[test]
fn missing_option_is_named_without_a_terminal() {
    let folder = folder();
    let silent = run(folder.path(), &["init", "--engine", "iotdb", "--sandbox"]);
    assert_eq!(silent.status.code(), Some(1));
    assert!(err(&silent).contains("--disks is required"), "{}", err(&silent));
    assert!(!folder.path().join("stack.toml").exists());
}

#[test]
fn namespace_flag_is_written_to_the_stack() {
    let folder = folder();
    for (namespace, code) in [("No_Such", 1), ("kube-system", 1), ("foo", 0)] {
        let init = ["init", "--engine=iotdb", "--disks=csi", "--sandbox", "-n", namespace];
        assert_eq!(run(folder.path(), &init).status.code(), Some(code), "{namespace}");
    }
    assert!(out(&run(folder.path(), &["show"])).contains("in namespace `foo`"));
}

#[test]
fn stack_name_depends_on_directory_and_file() {
    let folder = folder();
    let name = |directory: &str, file: &str| {
        let directory = folder.path().join(directory);
        fs::create_dir_all(&directory).unwrap();
        run(&directory, &["init", file, "--engine=KWDB", "--disks=csi", "--sandbox"]);
        out(&run(&directory, &["validate", file])).split('`').nth(1).unwrap().to_owned()
    };
    assert_eq!(name("prod", "stack.toml"), "prod");
    assert_eq!(name("test", "stack.toml"), "test");
    assert_eq!(name("Site_A", "plant b.v2.toml"), "site-a-plant-b-v2");
    assert_ne!(name("一厂", "stack.toml"), name("二厂", "stack.toml"));
}

#[test]
fn single_node_stack_grows_to_three_members() {
    for (engine, survives) in [("iotdb", false), ("tdengine", true), ("kaiwudb", true)] {
        let folder = folder();
        let tsinfra = |line: &str, code: i32| {
            tsinfra_presentation::render::text::unwrap_lines(&in_sandbox(folder.path(), line, code))
        };
        let file = folder.path().join("stack.toml");
        let edit = |from: &str, to: &str| {
            fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
        };
        let created = tsinfra(&format!("init --engine {engine} --disks csi --nodes 1"), 0);
        assert!(created.contains("causes data loss"), "{created}");
        tsinfra("apply --auto-approve", 0);
        tsinfra("load --databases 1 --groups 2", 0);
        tsinfra("plan --detailed-exitcode", 0);
        let status = tsinfra("status --detailed-exitcode", 0);
        assert!(!status.contains("tolerance: any"), "{status}");
        let restarted = tsinfra("restart --auto-approve", 0);
        assert!(restarted.contains("Downtime"), "{restarted}");

        edit("nodes     = 1", "nodes     = 3");
        if engine == "tdengine" {
            edit("# Stores data", "[cluster.db.database.load0]\nreplica = 3\n# Stores data");
        }
        let growth = tsinfra("apply --auto-approve", 0);
        assert_eq!(growth.contains("cannot return"), engine == "kaiwudb", "{growth}");
        assert_eq!(growth.contains("other steps copy data"), engine == "tdengine", "{growth}");
        tsinfra("plan --detailed-exitcode", 0);
        let status = tsinfra("status --detailed-exitcode", 0);
        assert_eq!(status.contains("tolerance: any"), survives, "{status}");

        if engine == "kaiwudb" {
            edit("nodes     = 3", "nodes     = 4");
            assert!(!tsinfra("plan", 0).contains("cannot return"));
            edit("nodes     = 4", "nodes     = 1");
            assert!(tsinfra("plan", 4).contains("ranges have 3 replicas"));
        }
    }
}

#[test]
fn separate_stacks_match_golden_files() {
    for engine in ["iotdb", "tdengine", "kaiwudb"] {
        let folder = folder();
        let init =
            format!("init --engine {engine} --disks csi --separate --production --name plant");
        in_sandbox(folder.path(), &init, 0);
        let text = fs::read_to_string(folder.path().join("stack.toml")).unwrap();
        super::golden::check(&format!("init-separate-{engine}"), &text);
    }
}

#[test]
fn separate_pools_are_refused_on_one_node() {
    let folder = folder();
    let refused =
        in_sandbox(folder.path(), "init --engine iotdb --disks csi --separate --nodes 1", 1);
    assert!(refused.contains("--separate requires three Kubernetes nodes"), "{refused}");
    assert!(!folder.path().join("stack.toml").exists());
}

#[test]
fn separate_stack_survives_a_node_failure_or_init_warns() {
    for engine in ["iotdb", "tdengine", "kaiwudb"] {
        for profile in ["--throwaway", "--production"] {
            let folder = folder();
            let init = format!("init --engine {engine} --disks local --separate {profile}");
            let created = in_sandbox(folder.path(), &init, 0);
            in_sandbox(folder.path(), "apply --auto-approve", 0);
            in_sandbox(folder.path(), "load --databases 1 --groups 4", 0);

            let status = in_sandbox(folder.path(), "status", 0);
            let has_warning = created.contains("Warning: downtime if one Kubernetes node fails");
            assert_eq!(status.contains("tolerance: any"), !has_warning, "{created}{status}");
        }
    }
}

#[test]
fn throwaway_stack_reports_the_local_data_that_it_keeps() {
    const SECTION: &str = "\"Delete local volumes\" in docs/destroy-restore.md";
    let manual = include_str!("../../docs/destroy-restore.md");
    assert!(manual.contains("\n## Delete local volumes\n"));

    for (disks, keeps_data) in [("local", true), ("csi", false)] {
        let folder = folder();
        let init = format!("init --engine iotdb --disks {disks} --throwaway");
        let created = unwrap_lines(&in_sandbox(folder.path(), &init, 0));
        in_sandbox(folder.path(), "apply --auto-approve", 0);
        in_sandbox(folder.path(), "load --databases 1 --groups 3", 0);
        let destroyed = unwrap_lines(&in_sandbox(folder.path(), "destroy --auto-approve", 0));

        assert_eq!(created.contains(SECTION), keeps_data, "{created}");
        for words in [
            SECTION,
            "kept on its volume",
            "(kept on the volumes)",
            "6 PVCs and 6 PersistentVolumes kept.",
        ] {
            assert_eq!(destroyed.contains(words), keeps_data, "{words}: {destroyed}");
        }
        assert_eq!(destroyed.contains("-> none"), !keeps_data, "{destroyed}");
    }
}
