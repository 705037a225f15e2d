//! Members on `hostPath` volumes without a node affinity, as Apache IoTDB's Kubernetes guide has them.

use tsinfra_model::k8s::object::{Kind, Labels, ObjectKey};
use tsinfra_model::plan::fix::{Fix, KubectlCall, Subcommand};
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_sim::sandbox::DatabaseFault;

use crate::audit::failures::WEEK;
use crate::audit::host_paths::{mounts, with_tier};
use crate::audit::site::{Command, Site, Start};
use crate::audit::stacks::{NAMESPACE, plain};

const ENGINES: [&str; 3] = ["iotdb", "tdengine", "kaiwudb"];

/// The new nodes are empty, so the scheduler prefers them.
fn unpinned(engine: &str) -> Site {
    let mut site = Site::loaded(with_tier(plain(engine, &["east"])));
    site.unpin_volumes();
    for name in ["empty-1", "empty-2"] {
        site.sandbox.modify_cluster(|world| world.add_node(name, &Labels::new()));
    }
    site.pass(60);
    site
}

fn pod(name: &str) -> ObjectKey {
    ObjectKey::namespaced(Kind::Pod, NAMESPACE, name)
}

fn is_reported(site: &Site) -> bool {
    site.checkup().next.is_some_and(|next| next.why.contains("hostPath"))
}

#[test]
fn new_cluster_is_pinned_under_the_first_approval() {
    for engine in ENGINES {
        let mut site = Site::new(with_tier(plain(engine, &["east"])));
        let run = site.succeed(Command::Apply);

        assert!(run.applied.len() > 1, "{}", site.report("nothing was pinned"));
        assert!(run.applied[1..].iter().all(|stage| stage.start == Start::Covered));
        assert!(!is_reported(&site));
        assert!(site.checkup().plan.unwrap().is_empty());
    }
}

#[test]
fn restart_keeps_every_member_on_its_node() {
    for engine in ENGINES {
        let mut site = unpinned(engine);
        let before = mounts(&site.sandbox.snapshot());
        assert!(is_reported(&site));
        assert_eq!(site.checkup().next.unwrap().subcommand(), Some(&Subcommand::Apply));

        let control = site.copy();
        control.sandbox.modify_cluster(|world| world.delete(&pod("east-data-0")));
        control.pass(400);
        assert_ne!(mounts(&control.sandbox.snapshot()), before, "Kubernetes moves no member");

        site.succeed(Command::Restart("cluster.east".to_owned()));
        assert_eq!(mounts(&site.sandbox.snapshot()), before);
        assert!(!is_reported(&site));
    }
}

#[test]
fn vacate_does_not_leave_the_data_behind() {
    for engine in ENGINES {
        let mut site = unpinned(engine);
        let world = site.sandbox.snapshot();
        let node = world.get(&pod("east-data-1")).unwrap()["spec"]["nodeName"].as_str().unwrap();
        site.sandbox.modify_cluster(|world| world.set_cordon(node, true));

        // The auditor accepts a refusal, or a new member on a new volume.
        site.attempt(Command::Vacate(node.to_owned()), &[]);
        for (volume, now) in mounts(&site.sandbox.snapshot()) {
            assert!(mounts(&world).get(&volume).is_none_or(|earlier| *earlier == now));
        }
    }
}

#[test]
fn member_that_is_down_starts_only_after_its_volume_is_pinned() {
    for engine in ENGINES {
        let mut site = unpinned(engine);
        let before = mounts(&site.sandbox.snapshot());
        site.scale("east-data", 2);

        let run = site.attempt(Command::Apply, &[]);
        let [refusal] = run.refusals.as_slice() else { panic!("{}", site.report("one refusal")) };
        assert_eq!(refusal.code, RefusalCode::Unpinned);
        assert!(matches!(refusal.fixes[..], [Fix::Kubectl(KubectlCall::Pin(_))]));

        site.follow_advice();
        assert_eq!(mounts(&site.sandbox.snapshot()), before);
    }
}

#[test]
fn recovery_of_a_removed_pool_waits_until_its_volumes_are_pinned() {
    for engine in ENGINES {
        let mut site = unpinned(engine);
        site.scale("east-data", 2);
        site.sandbox.modify_cluster(|world| {
            world.fail_database("mill/east", DatabaseFault::Unresponsive, WEEK)
        });
        let before = mounts(&site.sandbox.snapshot());

        let pools = site.document["cluster"]["east"]["pool"].as_object_mut().unwrap();
        let pool = pools.remove("data").unwrap();
        pools.insert("fresh".to_owned(), pool);

        for command in [Command::Apply, Command::Target("cluster.east".to_owned())] {
            let run = site.attempt(command, &[]);
            let is_refused = run.refusals.iter().any(|refusal| {
                refusal.code == RefusalCode::Unpinned && refusal.reason.contains("east-data-2")
            });
            assert!(is_refused, "{}", site.report("east-data-2 may start"));
            assert_eq!(mounts(&site.sandbox.snapshot()), before);
        }
    }
}

#[test]
fn only_requested_and_verified_volumes_are_pinned() {
    let pinned = |site: &Site| {
        let world = site.sandbox.snapshot();
        let volumes = world.of_kind(Kind::PersistentVolume);
        volumes.filter(|(_, volume)| volume["spec"]["nodeAffinity"].is_object()).count()
    };
    let mut site = unpinned("iotdb");

    let mut silent = site.copy();
    silent.sandbox.modify_cluster(|world| {
        world.fail_database("mill/east", DatabaseFault::Unresponsive, WEEK)
    });
    silent.attempt(Command::Apply, &[]);
    assert_eq!(pinned(&silent), 0);

    assert!(!site.attempt(Command::Replace("east-data-1".to_owned()), &[]).is_success);
    assert_eq!(pinned(&site), 0);

    site.succeed(Command::Target("cluster.east.pool.config".to_owned()));
    assert_eq!(pinned(&site), 3);
    site.succeed(Command::Restart("east-data-1".to_owned()));
    assert_eq!(pinned(&site), 6);
}

#[test]
fn destroy_prints_the_nodes_of_retained_volumes() {
    let mut site = unpinned("tdengine");
    let before = mounts(&site.sandbox.snapshot());

    let notes = site.succeed(Command::Destroy("cluster.east".to_owned())).notes.concat();
    for (volume, node) in &before {
        assert!(notes.contains(&format!("{volume} on {node}")), "{notes}");
    }
    assert_eq!(site.attempt(Command::Apply, &[]).refusals.len(), 3);
}
