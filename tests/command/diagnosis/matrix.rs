//! Crosses the conditions of a member and of its volume with the commands that depend on them.

use tsinfra::diagnosis::claim::ClaimDiagnosis;
use tsinfra::diagnosis::volume::VolumeCondition;
use tsinfra::sandbox::DatabaseFault;

use super::*;
use crate::{err, out, run};

/// The restart names a healthy peer of the damaged member.
const COMMANDS: [&str; 5] = [
    "status --detailed-exitcode",
    "plan --detailed-exitcode",
    "restart stack.toml db-data-0 --auto-approve",
    "backup --auto-approve",
    "unattended",
];

enum Subject {
    Member,
    Claim,
    Volume,
}

struct Case {
    subject: Subject,
    /// The start of the subject's diagnosis, in `Debug` format.
    condition: &'static str,
    /// The exit code of each of `COMMANDS`.
    codes: [i32; 5],
    /// Text that `status` prints.
    evidence: &'static str,
    arrange: fn(&Plant),
}

/// `status` needs no attention for an intended or passing condition. A restart waits for such a
/// member, and times out with code 5 if the member does not recover.
const CASES: &[Case] = &[
    Case {
        subject: Subject::Member,
        condition: "Serving",
        codes: [0, 0, 0, 0, 0],
        evidence: "Bound 100Gi",
        arrange: |_| (),
    },
    Case {
        subject: Subject::Member,
        condition: "RestartingOften",
        codes: [2, 0, 0, 0, 2],
        evidence: "db-data-3 was OOM-killed",
        arrange: |plant| {
            plant.change(120, |cluster| cluster.exhaust_memory(&pod(), Duration::from_secs(5)))
        },
    },
    Case {
        subject: Subject::Member,
        condition: "Orphaned",
        codes: [2, 2, 4, 0, 2],
        evidence: "tsinfra apply",
        arrange: |plant| plant.change(30, |cluster| cluster.orphan(&stateful_set())),
    },
    Case {
        subject: Subject::Member,
        condition: "ReadOnly",
        codes: [2, 0, 4, 0, 2],
        evidence: "db-data-3 is ReadOnly and holds",
        arrange: |plant| plant.set_read_only(MEMBER),
    },
    Case {
        subject: Subject::Member,
        condition: "Leaving",
        codes: [0, 2, 0, 0, 0],
        evidence: "Removing",
        arrange: |plant| plant.send(0, MEMBER, "REMOVE DATANODE <MEMBER>"),
    },
    Case {
        subject: Subject::Member,
        condition: "Unknown",
        codes: [2, 2, 4, 4, 2],
        evidence: "respond",
        arrange: |plant| {
            plant.change(30, |cluster| {
                cluster.fail_database("plant/db", DatabaseFault::Unresponsive, DAY)
            })
        },
    },
    Case {
        subject: Subject::Member,
        condition: "Starting",
        codes: [0, 2, 0, 0, 0],
        evidence: "is starting",
        arrange: |plant| plant.change(1, |cluster| cluster.delete(&pod())),
    },
    Case {
        subject: Subject::Member,
        condition: "Failing",
        codes: [2, 2, 5, 0, 2],
        evidence: "CrashLoopBackOff",
        arrange: |plant| plant.change(600, |cluster| cluster.crash(&pod(), DAY)),
    },
    Case {
        subject: Subject::Member,
        condition: "NodeLost",
        codes: [2, 2, 4, 0, 2],
        evidence: "db-data-3: node worker-2 is NotReady",
        arrange: |plant| {
            let node = plant.pin_volume("openebs.io/nodeid");
            plant.change(900, |cluster| cluster.fail_node(&node, DAY));
        },
    },
    Case {
        subject: Subject::Member,
        condition: "VolumeLost",
        codes: [2, 4, 4, 0, 2],
        evidence: "tsinfra replace",
        arrange: Plant::lose_volume,
    },
    Case {
        subject: Subject::Member,
        condition: "Stopped",
        codes: [0, 0, 4, 4, 0],
        evidence: "stopped",
        arrange: |plant| drop(plant.expect("stop --auto-approve", 0)),
    },
    Case {
        subject: Subject::Member,
        condition: "ScaledAway",
        codes: [2, 2, 4, 0, 2],
        evidence: "tsinfra apply",
        arrange: |plant| plant.patch(120, &stateful_set(), &json!({ "spec": { "replicas": 3 } })),
    },
    Case {
        subject: Subject::Member,
        condition: "NotCreated",
        codes: [0, 2, 4, 0, 0],
        evidence: "not listed",
        arrange: |plant| {
            scale_in(plant, 0);
            plant.edit("nodes = 3", "nodes = 4");
        },
    },
    Case {
        subject: Subject::Claim,
        condition: "NeverBound",
        codes: [2, 2, 5, 0, 2],
        evidence: "Pending",
        arrange: |plant| {
            scale_in(plant, 0);
            plant.edit("nodes = 3", "nodes = 4");
            plant.change(0, |cluster| cluster.stall_storage(DAY));
            plant.expect("apply --auto-approve", 5);
        },
    },
    Case {
        subject: Subject::Claim,
        condition: "Expanding(Growing",
        codes: [2, 2, 0, 0, 2],
        evidence: "100Gi (999Gi requested)",
        arrange: |plant| plant.fail_to_expand("999Gi", 5),
    },
    Case {
        subject: Subject::Claim,
        condition: "Expanding(AwaitingNode",
        codes: [2, 2, 0, 0, 2],
        evidence: "the CSI driver requires a restart",
        arrange: |plant| plant.fail_to_expand("200Gi", 5),
    },
    Case {
        subject: Subject::Claim,
        condition: "Expanding(Failing",
        codes: [2, 2, 0, 0, 2],
        evidence: "the storage has no room",
        arrange: |plant| {
            plant.change(0, |cluster| cluster.stall_storage(DAY));
            plant.fail_to_expand("200Gi", 5);
        },
    },
    Case {
        subject: Subject::Claim,
        condition: "Expanding(Rejected",
        codes: [2, 2, 0, 0, 2],
        evidence: "has 100Gi of the requested 3000Gi",
        arrange: |plant| plant.fail_to_expand("3000Gi", 3),
    },
    Case {
        subject: Subject::Claim,
        condition: "Deleting",
        codes: [2, 0, 4, 0, 2],
        evidence: "being deleted",
        arrange: |plant| plant.change(30, |cluster| cluster.delete(&claim())),
    },
    Case {
        subject: Subject::Claim,
        condition: "VolumeDeleting",
        codes: [2, 0, 0, 0, 2],
        evidence: "being deleted",
        arrange: |plant| {
            let volume = plant.volume();
            plant.change(30, |cluster| cluster.delete(&volume));
        },
    },
    Case {
        subject: Subject::Volume,
        condition: "ReleasedWithData",
        codes: [2, 4, 4, 0, 2],
        evidence: "has a new, empty volume",
        arrange: |plant| {
            plant.edit("\"delete\"", "\"retain\"");
            plant.expect("apply --auto-approve", 0);
            plant.lose_volume();
        },
    },
    Case {
        subject: Subject::Volume,
        condition: "Deleting(PendingDeletion { error: None",
        codes: [2, 2, 0, 0, 2],
        evidence: "the CSI driver has not deleted it yet",
        arrange: |plant| fail_to_delete_volume(plant, None),
    },
    Case {
        subject: Subject::Volume,
        condition: "Deleting(PendingDeletion { error: Some",
        codes: [2, 2, 0, 0, 2],
        evidence: "failed to delete it: in use",
        arrange: |plant| fail_to_delete_volume(plant, Some("in use")),
    },
];

fn scale_in(plant: &Plant, code: i32) {
    plant.edit("nodes = 4", "nodes = 3");
    plant.expect(
        "apply --auto-approve --consent cluster.db.same-node --consent cluster.db.same-zone",
        code,
    );
}

fn fail_to_delete_volume(plant: &Plant, error: Option<&str>) {
    let volume = plant.volume();
    plant.change(0, |cluster| cluster.block_volume_deletion(&volume, error, DAY));
    scale_in(plant, 5);
}

fn diagnose(plant: &Plant, subject: &Subject, volume: &ObjectKey) -> String {
    let (observed, claim) = (&plant.survey().observed, &claim());
    match subject {
        Subject::Member => format!("{:?}", observed.member("db", &stateful_set(), 3).condition()),
        Subject::Claim => format!(
            "{:?}",
            ClaimDiagnosis::new(observed, claim, &observed.objects[claim]).condition
        ),
        Subject::Volume => {
            format!("{:?}", VolumeCondition::new(observed, volume, &observed.objects[volume]))
        }
    }
}

#[test]
fn commands_agree_about_each_condition() {
    let healthy = Plant::running(STACK);
    let volume = healthy.volume();
    let mut failures = Vec::new();
    for Case { subject, condition, codes, evidence, arrange } in CASES {
        let plant = healthy.copy();
        arrange(&plant);
        let diagnosis = diagnose(&plant, subject, &volume);
        if !diagnosis.starts_with(condition) {
            failures.push(format!("--- {condition}: the diagnosis is {diagnosis}"));
        }
        for (command, code) in COMMANDS.into_iter().zip(codes) {
            let output = run(plant.copy().0.path(), &Vec::from_iter(command.split(' ')));
            let text = out(&output) + &err(&output);
            let lacks_evidence =
                command.starts_with("status") && !unwrap_lines(&text).contains(evidence);
            if output.status.code() != Some(*code) || lacks_evidence {
                failures.push(format!(
                    "--- {condition}: `{command}`: {}, expected {code}\n{text}",
                    output.status
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
