//! Histories in which tsinfra has made a false statement. The auditor supplies the assertions.

use serde_json::{Value, json};
use tsinfra::k8s::object::{Kind, ObjectKey};
use tsinfra::sandbox::DatabaseFault;

use super::failures::{WEEK, scale};
use super::site::{Command, Run, Site};
use super::stacks::{NAMESPACE, plain, pool};

impl Site {
    fn loaded(document: Value) -> Self {
        let mut site = Self::new(document);
        site.succeed(Command::Apply);
        site.load(4, 10 << 30);
        site
    }

    #[track_caller]
    fn attempt(&mut self, command: Command, consents: &[&str]) -> Run {
        let consents = Vec::from_iter(consents.iter().map(ToString::to_string));
        self.run(&command, &consents).unwrap_or_else(|finding| panic!("{}", self.report(&finding)))
    }

    #[track_caller]
    fn succeed(&mut self, command: Command) -> Run {
        let run = self.attempt(command, &[]);
        assert!(run.is_success, "{}", self.report("the command failed"));
        run
    }

    fn scale(&self, set: &str, replicas: u32) {
        self.sandbox.modify_cluster(|world| {
            scale(world, &ObjectKey::namespaced(Kind::StatefulSet, NAMESPACE, set), replicas)
        });
        self.pass(120);
    }
}

#[test]
fn excluded_cluster_is_not_recovered() {
    let mut site = Site::loaded(plain("tdengine", &["east", "west"]));
    site.sandbox.modify_cluster(|world| {
        world.fail_database("mill/east", DatabaseFault::Unresponsive, WEEK)
    });
    site.pass(600);
    site.document["cluster"]["west"]["pool"]["data"]["nodes"] = json!(4);
    site.succeed(Command::Exclude("cluster.east".to_owned()));
}

#[test]
fn restart_continues_after_a_recovery_and_leaves_other_clusters_alone() {
    let mut site = Site::loaded(plain("iotdb", &["east", "west"]));
    site.scale("east-config", 1);
    site.succeed(Command::Restart("cluster.west".to_owned()));
    site.succeed(Command::Restart("cluster.east".to_owned()));
}

/// Returns a TDengine cluster with 40 GiB on one member, whose stack now declares three replicas.
fn before_more_replicas(size: &str) -> Site {
    let mut document = plain("tdengine", &["east"]);
    document["cluster"]["east"]["pool"]["data"]["nodes"] = json!(1);
    let mut site = Site::loaded(document);
    site.document["cluster"]["east"]["pool"]["cold"] = pool("storage", 2, "kept");
    site.document["cluster"]["east"]["pool"]["cold"]["storage"]["size"] = json!(size);
    site.succeed(Command::Apply);
    site.document["cluster"]["east"]["database"]["load0"]["replica"] = json!(3);
    site
}

#[test]
fn more_replicas_move_data_and_interrupt_writes() {
    let run = before_more_replicas("100Gi").succeed(Command::Apply);
    assert_eq!(run.applied[0].plan.impact().bytes_moved >> 30, 80);
}

#[test]
fn estimate_of_a_tdengine_scale_out_has_real_sizes() {
    let mut site = Site::loaded(plain("tdengine", &["east"]));
    site.document["cluster"]["east"]["pool"]["data"]["nodes"] = json!(6);
    site.document["cluster"]["east"]["pool"]["data"]["scale_out"] = json!("migrate");
    let run = site.succeed(Command::Apply);
    assert!(run.applied[0].plan.follow_up.as_ref().unwrap().estimate.is_some());
}
