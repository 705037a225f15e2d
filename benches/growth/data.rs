//! The cost of commands as the data, the backups and the unattended work grow.

use std::fs;

use tempfile::TempDir;

use crate::{REPEATS, stacks, usage};

const UNATTENDED: &str = "[unattended]\nimage = \"registry.example/tsinfra:1\"\nallow = [\"backup\", \"drill\", \"restore-objects\"]\n";

struct Site(TempDir);

impl Site {
    fn deploy(stack: &str) -> Self {
        let site = Self(tempfile::tempdir().expect("a directory"));
        site.write(stack);
        site.run("apply --auto-approve");
        site
    }

    fn write(&self, stack: &str) {
        fs::write(self.0.path().join("stack.toml"), stack).expect("the stack is written");
    }

    /// Returns the command's CPU time in seconds.
    fn run(&self, line: &str) -> f64 {
        let mut command = usage::command(usage::tsinfra());
        usage::measure(command.args(line.split(' ')).arg("--sandbox").current_dir(&self.0), 0)
            .cpu_seconds
    }

    fn fastest(&self, line: &str) -> f64 {
        (0..REPEATS).map(|_| self.run(line)).fold(f64::INFINITY, f64::min)
    }
}

fn backup(number: usize, cluster: usize) -> String {
    format!(
        "[backup.b{number}]\ncluster = \"c{cluster}\"\nrepository = \"s3:https://s3.example/b{number}\"\nsecret = \"store\"\nschedule = \"*/5 * * * *\"\ndrill = \"0 4 * * 0\"\n"
    )
}

fn replicated_cluster() -> String {
    stacks::clusters(1, &[3], 0)
        .replace(
            "schema_replication = 1, data_replication = 1",
            "schema_replication = 3, data_replication = 2, settings.wal_buffer_size_in_byte = 1048576",
        )
        .replace("2.0.5", "2.0.12")
        .replace("\"4Gi\"", "\"32Gi\"")
}

/// Returns the cost of a plan without changes, and of one that migrates the only DataNode pool.
fn migration(groups: usize) -> [f64; 2] {
    let stack = replicated_cluster();
    let site = Site::deploy(&stack);
    site.run(&format!("load --groups {groups} --size 1Mi"));
    let unchanged = site.fastest("plan");
    site.write(&stack.replace("pool.data0", "pool.fresh"));
    [unchanged, site.fastest("plan")]
}

/// Returns the cost of a plan that moves two of four databases to a new, larger pool.
fn placement(groups: usize) -> f64 {
    let stack = replicated_cluster();
    let site = Site::deploy(&stack);
    site.run(&format!("load --groups {groups} --size 1Mi"));

    let mut edited: toml::Table = stack.parse().expect("a stack");
    let cluster = edited["cluster"]["c0"].as_table_mut().expect("a cluster");
    let mut cold = cluster["pool"]["data0"].clone();
    cold["storage"]["size"] = "1Ti".into();
    cluster["pool"].as_table_mut().expect("pools").insert("cold".into(), cold);
    cluster.extend(toml::toml! {
        database."root.load0".pools = ["cold"]
        database.load1.pools = ["cold"]
    });

    site.write(&edited.to_string());
    site.fastest("plan")
}

fn backups(count: usize) -> f64 {
    let backups: String = (0..count).map(|number| backup(number, 0)).collect();
    Site::deploy(&(stacks::clusters(1, &[3], 0) + UNATTENDED + &backups)).fastest("plan")
}

/// Returns the cost of an unattended run that backs up every cluster.
fn unattended(clusters: usize) -> f64 {
    let backups: String = (0..clusters).map(|number| backup(number, number)).collect();
    let stack = stacks::clusters(clusters, &[3], 0) + UNATTENDED + &backups;
    let site =
        Site::deploy(&stack.replace("drill = \"0 4 * * 0\"\n", "").replace("\"drill\", ", ""));
    let measure = |_| {
        // The sandbox's clock advances, so the backups are due again.
        site.run("sandbox fail repository");
        site.run("sandbox recover");
        site.run("unattended")
    };
    site.run("unattended");
    (0..REPEATS).map(measure).fold(f64::INFINITY, f64::min)
}

pub(crate) fn print_table() {
    println!("\n| CPU seconds | First | Second | Ratio | Limit |\n|---|---|---|---|---|");
    let print = |title: &str, first: f64, second: f64, limit: u32| {
        println!("| {title} | {first:.2} | {second:.2} | {:.1} | {limit} |", second / first);
    };
    let [unchanged, small] = migration(384);
    print("`plan` for 384 region groups: no changes, a pool migration", unchanged, small, 10);
    print(
        "`plan` of a pool migration: 384 and 3,840 region groups",
        small,
        migration(3_840)[1],
        15,
    );
    let [few, many] = [384, 3_840].map(placement);
    print("`plan` of a move to `pools`: 384 and 3,840 region groups", few, many, 15);
    print("`plan`: 100 and 1,000 backups with drills", backups(100), backups(1_000), 15);
    let [few, many] = [6, 60].map(unattended);
    print("`unattended` with due backups: 6 and 60 clusters", few, many, 15);
}
