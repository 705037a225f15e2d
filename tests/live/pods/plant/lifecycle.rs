//! The main operations on a secured cluster, while a client writes to both data models.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tsinfra::k8s::object::{Kind, ObjectKey};

use super::PodFixture;
use super::backups::SCHEMA;
use super::backups::store::Store;
use crate::bed::VERSION_VARIABLE;
use crate::pods::client::Client;
use crate::pods::login::RestLogin;
use crate::pods::nodes::files_under;

const SECURED: &str =
    "\ncredentials = { secret = \"db-root\", generate = true }\ntls = { generate = true }\nengine";

const APPLY: [&str; 2] = ["apply", "--auto-approve"];

#[test]
#[ignore = ".ci/run pods"]
fn real_database_lifecycle() {
    let (mut plant, store) = PodFixture::secured_and_writing("life");
    plant.run("rolling restart", &["restart", "--auto-approve"]);
    plant.assert_all_rows();
    plant.scale_out();
    plant.edit("nodes = 4", "nodes = 3").finish_scale_in();
    let backup = plant.back_up_under_writes();
    plant.assert_nothing_left(&store);
    plant.destroy_and_restore(&store, &backup);
}

/// Adds a power cut with the default TCP timeouts, a damaged replica, a killed scale-in and a drill.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_lifecycle_with_faults() {
    let (mut plant, store) = PodFixture::secured_and_writing("rough");

    plant.run("rolling restart", &["restart", "--auto-approve"]);
    plant.restart_with_power_cuts(1);
    plant.assert_all_rows();

    plant.scale_out();

    let damaged = plant.damage_peer_of("db-data-3");
    plant.edit("nodes = 4", "nodes = 3");
    plant.fail(
        "the incomplete replica stops the scale-in",
        &APPLY,
        &format!("on {damaged} lacks at least"),
    );
    plant.fail(
        "`status` reports the replica",
        &["status", "--detailed-exitcode"],
        &format!("until repaired: {damaged}"),
    );
    plant.run("repaired", &["repair", "--auto-approve"]);
    plant.assert_all_rows();
    plant.kill_during_move(&APPLY);
    plant.finish_scale_in();

    let backup = plant.back_up_under_writes();
    let drill = plant.run("drilled", &["drill", "--auto-approve"]);
    assert!(drill.text.contains("Drill complete!"), "{}", drill.text);
    plant.assert_nothing_left(&store);

    plant.destroy_and_restore(&store, &backup);
}

/// What a restore must bring back.
struct BackedUp {
    contents: Vec<Vec<String>>,
    /// The number of rows that were acknowledged before the backup started.
    acknowledged: u64,
}

impl PodFixture {
    fn secured_and_writing(name: &'static str) -> (Self, Store) {
        let mut plant = Self::enter(name);
        let store = Store::start(&plant.bed);
        store.create_secret(plant.name);
        plant.edit("\nengine", SECURED).add_backup_table().apply("created");
        let pods = plant.client.objects(Kind::Pod);
        // An older kubelet would reject a pod with these sysctls.
        let is_allowed =
            std::env::var(VERSION_VARIABLE).ok().is_none_or(|version| &*version >= "1.29");
        for (_, pod) in pods.iter() {
            let sysctl = pod.text("/spec/securityContext/sysctls/0/name");
            assert_eq!(sysctl, is_allowed.then_some("net.ipv4.tcp_keepalive_time"));
        }
        plant.log_in();
        plant.start_writing();
        plant.add_database();
        plant.add_database();
        (plant, store)
    }

    fn scale_out(&mut self) {
        self.edit(
            "nodes = 3\nstorage = { tier = \"disk\"",
            "scale_out = \"migrate\"\nnodes = 4\nstorage = { tier = \"disk\"",
        );
        let moved = self.run("3 -> 4 DataNodes", &["apply", "--auto-approve", "--full"]);
        assert!(
            moved.text.contains("comparing the replicas") && !moved.text.contains("not compared"),
            "{}",
            moved.text
        );
        self.assert_all_rows();
    }

    fn finish_scale_in(&self) {
        let drained = self.apply("4 -> 3 DataNodes");
        assert!(!drained.text.contains("More changes remain"), "{}", drained.text);
        self.assert_all_rows();
    }

    fn back_up_under_writes(&mut self) -> BackedUp {
        SCHEMA.lines().for_each(|line| drop(self.sql(line)));
        self.assert_front_matches_recording();
        let backup = BackedUp { contents: self.contents(), acknowledged: self.written() };
        self.run("backed up", &["backup", "--auto-approve"]);
        self.assert_all_rows();
        self.stop_writing();
        backup
    }

    fn destroy_and_restore(&mut self, store: &Store, backup: &BackedUp) {
        self.destroy_with_volumes(store);
        (self.name, self.client) = ("copy", Client::new(Arc::clone(&self.bed), "copy"));
        self.stack = include_str!("../stack.toml").replace("NAME", self.name);
        store.create_secret(self.name);
        self.edit("\nengine", SECURED).restore("restored");
        self.log_in();
        assert_eq!(self.contents(), backup.contents);
        self.assert_rows(backup.acknowledged);
        self.assert_queried_rows(backup.acknowledged);
    }

    fn log_in(&mut self) {
        let (password, ca) =
            (self.secret("db-root", "password"), self.secret("db-certificates", "ca.crt"));
        self.client.login = RestLogin::plain(&password).with_ca(&ca);
    }

    /// Restarts a DataNode. As soon as tsinfra is done, the node of a DataNode that shares a region with it loses power. That
    /// DataNode restarts next.
    pub(crate) fn restart_with_power_cuts(&self, cuts: usize) {
        const MEMBERS: [&str; 3] = ["db-data-2", "db-data-1", "db-data-0"];
        let regions = self.holders();
        let share_region = |pods: [&str; 2]| {
            regions
                .iter()
                .any(|holders| pods.iter().all(|pod| holders.iter().any(|held| held == pod)))
        };
        let (mut member, mut restarted) = (MEMBERS[0], Vec::new());
        for _ in 0..cuts {
            restarted.push(member);
            let others = MEMBERS.into_iter().filter(|pod| *pod != member);
            let peer =
                others.min_by_key(|pod| (!share_region([member, pod]), restarted.contains(pod)));
            let peer = peer.expect("there are three DataNodes");
            let node = self.node_of(peer);
            self.run(&format!("{member} restarted"), &["restart", member, "--auto-approve"]);
            self.power_cycle(&node);
            member = peer;
        }
    }

    /// Deletes the first data file of a replica whose region is also on `member`. No lag shows such a gap. Returns the replica's pod.
    fn damage_peer_of(&self, member: &str) -> String {
        let replicas = self.eventually("the replicas cannot be read", || self.client.replicas());
        let (region, holders) =
            replicas.iter().find(|(_, holders)| holders.contains_key(member)).expect("a region");
        let peer = holders.keys().find(|pod| *pod != member).expect("a second replica");
        let files = files_under(&self.nodes.path(
            &self.node_of(peer),
            &format!("mnt/{}/data/data/datanode/data/sequence", self.name),
        ));
        let is_of_region = |file: &&PathBuf| {
            file.ancestors().nth(2).is_some_and(|directory| directory.ends_with(region))
        };
        let files: Vec<&PathBuf> = files.iter().filter(is_of_region).collect();
        let first = files
            .iter()
            .filter(|file| file.extension().is_some_and(|extension| extension == "tsfile"))
            .min()
            .expect("a file");
        for file in [first, Path::new(&format!("{}.resource", first.display()))] {
            fs::remove_file(file).expect("the file is deleted");
        }
        self.run(
            &format!("{peer} restarted without a file of region {region}"),
            &["restart", peer, "--auto-approve"],
        );
        assert_ne!(self.gaps(), Vec::<String>::new());
        peer.clone()
    }
}

/// Without its data, the first ConfigNode bootstraps a second cluster.
#[test]
#[ignore = ".ci/explore pods"]
fn real_seed_config_node_recovers_from_an_empty_volume() {
    let mut plant = PodFixture::enter("seed");
    let spare = |number| {
        format!(
            "{{ node = \"worker-4\", path = \"/mnt/seed/spare{number}\", capacity = \"1Gi\" }},"
        )
    };
    plant.apply("created");
    plant
        .edit("volumes = [", &format!("volumes = [{}{}", spare(1), spare(2)))
        .apply("spare volumes");
    plant.start_writing();
    let claim = ObjectKey::namespaced(Kind::PersistentVolumeClaim, "seed", "data-db-config-0");
    crate::kubernetes::delete(&plant.bed.kubeconfig, &claim);
    plant.restart("db-config-0");
    plant.wait_for_status("db-config-0 has a new, empty volume");
    plant.fail("an apply is refused", &APPLY, "new, empty volume");
    plant.run("replaced", &["replace", "db-config-0", "--auto-approve"]);
    plant.apply("settings restored");
    plant.assert_all_rows();
}
