//! Checks that a member can run at its destination with its data, and that its restart is safe
//! (safety rules 3, 16 and 26).

use std::collections::BTreeMap;

use db_engine::cluster::VolumeContent;
use db_engine::placement::separation_loss::FailureDomain;
use tsinfra_model::k8s::object::{LABEL_HOSTNAME, LABEL_ZONE, ObjectKey};
use tsinfra_model::k8s::scheduling::NodeMismatch;
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::fix::{Fix, Subcommand};
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::plan::{ChangeOperation, Plan};
use tsinfra_model::stack::Spread;
use tsinfra_model::wording::{bytes, summarize_names};

use crate::desired::spread::layout::SpreadLayout;
use crate::model::irrecoverable::MemberLoss;
use crate::model::member::{MemberIntent, MemberModel, MemberWorkload};
use crate::model::roster::RosterFilter;
use crate::planner::facts::membership::members::has_old_template;
use crate::planner::facts::objects::parts;
use crate::planner::facts::storage::displaced::{LocalMember, is_running, node_with_hostname};
use crate::planner::facts::storage::member_moves::{
    self, Destination, MOVE, MemberMove, MoveMethod, SAME_DISK, confirmed_node, copy_consent,
    current_node, is_postponed, reaches_other_volumes, same_disk_consent,
};
use crate::planner::findings::{Findings, RefusalDraft};
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::colocation::{consent_address, domain_name};
use crate::planner::rules::membership::failed_members;
use crate::planner::rules::membership::node_volumes::describe_rejection;

const REVERT: &str = "revert the change to the volumes";

/// True if the cluster can get no other change until the user has decided where this member's data is.
pub fn needs_decision(input: &PlanInput<'_>, one: &MemberMove<'_>) -> bool {
    // A replacement, and the scale-out that it may need, are decisions too.
    if !input.declared_lost().is_empty() {
        return false;
    }

    // The same edit and an apply can also prepare a replacement, or a scale-out before it.
    let may_replace = || {
        let LocalMember { cluster, member, .. } = one.local;
        let mut lost =
            cluster.members().filter(|other| MemberLoss::of(other).is_some()).chain([member]);
        member_moves::is_tier_growing(input, &one.local)
            || lost.all(|member| failed_members::is_replaceable(input, member))
    };

    match &one.route {
        Some((_, MoveMethod::OfferSameDisk { is_new })) => {
            one.local.is_moving() || *is_new && (one.is_contested || !may_replace())
        }
        Some((_, MoveMethod::Copy | MoveMethod::SameDisk | MoveMethod::OfferCopy)) => false,
        None => {
            let has_record = one.local.displaced.iter().any(|claim| claim.record.is_some());
            has_record || confirmed_node(input, &one.local).is_some()
        }
    }
}

/// The new volumes that no other member may bind.
#[derive(Default)]
pub struct GuardedDestinations<'a> {
    /// The volumes that must not be created yet.
    pub postponed: Vec<&'a ObjectKey>,
    /// The volumes that are created for one PVC, with that PVC.
    pub held: BTreeMap<ObjectKey, ObjectKey>,
}

pub fn guard_destinations<'a>(
    input: &PlanInput<'a>,
    selection: &Selection,
) -> GuardedDestinations<'a> {
    let is_apply = *input.operation == Operation::Apply;
    let has_lost_member = !input.declared_lost().is_empty();
    let mut guarded = GuardedDestinations::default();

    for one in member_moves::all(input) {
        let Some((to, method)) = &one.route else { continue };
        let pairs = one.local.displaced.iter().zip(&to.directories);
        let new = pairs.filter(|(_, free)| free.live.is_none());

        let must_wait = match method {
            // The user has decided to give the volume to the lost member.
            MoveMethod::OfferSameDisk { .. } if one.is_contested && has_lost_member => continue,
            // After a rename, the directory holds the member's data.
            MoveMethod::OfferSameDisk { .. } => {
                !is_apply
                    || has_lost_member
                    || is_excluded(input, selection, &one.local)
                    || member_moves::is_tier_growing(input, &one.local)
                    || one.local.is_departing()
                    || one.local.is_moving()
                    || one.is_contested
            }
            MoveMethod::Copy if is_apply && is_postponed(input, &one) => true,
            MoveMethod::Copy | MoveMethod::SameDisk | MoveMethod::OfferCopy => continue,
        };
        if must_wait {
            guarded.postponed.extend(new.map(|(_, free)| free.key));
        } else {
            // The apply prepares a replacement, whose PVC has the same name.
            guarded.held.extend(new.map(|(claim, free)| (free.key.clone(), claim.key.clone())));
        }
    }
    guarded
}

fn is_excluded(input: &PlanInput<'_>, selection: &Selection, local: &LocalMember<'_>) -> bool {
    if selection.excludes.is_empty() {
        return false;
    }

    let others = Selection { excludes: selection.excludes.clone(), ..Selection::default() };
    let owners = parts::parts(input.stack, input.desired, input.observed);
    !others.selects(&local.pool.stateful_set, &owners)
}

/// Refuses a member for which [`needs_decision`] is true.
pub fn refuse_undecided(input: &PlanInput<'_>, one: &MemberMove<'_>) -> Findings {
    let mut found = Findings::default();
    let (local, name) = (&one.local, one.name());

    let refusal = if let Some((to, _)) = &one.route {
        let consent = same_disk_consent(local, &to.hostname);
        let help = format!(
            "if the node was renamed, or if its disk is now in {}, confirm with --consent \
             {consent}, or name a different node there. tsinfra then checks the data before the \
             member starts. If the old node will recover, wait for it, and tsinfra copies the \
             data. If the disk is lost, {}",
            to.hostname,
            after_loss(local)
        );
        RefusalDraft::new(describe_unreachable(local), help).with_consents([consent])
    } else if let Some(node) = confirmed_node(input, local) {
        let _ = found.use_consent(input, &same_disk_consent(local, node));
        RefusalDraft::new(
            format!("{name} cannot move to {node}, which has no free volume for it"),
            format!("{}. Use the hostname of an existing node", add_volumes(input, local, node)),
        )
    } else {
        RefusalDraft::new(
            format!("the move of {name} is unfinished, and the stack has no free volume for it"),
            format!(
                "{}. To cancel the move, declare {} again",
                add_volumes(input, local, "one node"),
                old_directories(local)
            ),
        )
    };
    found.refuse(&local.address, Rule::Move, refusal);
    found
}

/// Returns what to do if the member's disk is lost, as a clause.
fn after_loss(local: &LocalMember<'_>) -> String {
    let key = &local.member.key;
    if local.is_departing() {
        return format!("force-remove the member with --consent {key}");
    }
    format!("keep the old volume in the stack and run `tsinfra replace STACK {}`", key.name)
}

fn describe_unreachable(local: &LocalMember<'_>) -> String {
    let name = &local.member.key.name;
    match local.old_node() {
        Some(node) => format!(
            "the data of {name} is on {node}, which is down or deleted, and the stack no longer \
             declares that volume"
        ),
        None => {
            format!("the PersistentVolume of {name} is missing, and the stack does not declare it")
        }
    }
}

fn add_volumes(input: &PlanInput<'_>, local: &LocalMember<'_>, node: &str) -> String {
    let volumes = local.displaced.iter().map(|claim| {
        let tier = input.stack.tier_address(&claim.tier.name);
        format!("a volume of at least {} to {tier}", bytes(claim.requested_bytes))
    });
    format!("add {} on {node}", Vec::from_iter(volumes).join(" and "))
}

pub fn old_directories(local: &LocalMember<'_>) -> String {
    let all = local.displaced.iter().filter_map(|claim| Some(claim.directory()?.to_string()));
    Vec::from_iter(all).join(" and ")
}

pub fn new_directories(to: &Destination<'_>) -> String {
    Vec::from_iter(to.directories.iter().map(|free| free.directory.to_string())).join(" and ")
}

/// Reports the displaced members that stay where they are, and how to move them.
pub fn report(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();

    // The stage after a move gets the same consents.
    for cluster in input.model.clusters.iter().filter(|_| !input.consents.is_empty()) {
        let prefixes = [SAME_DISK, MOVE].map(|choice| format!("{}.{choice}.", cluster.address));
        for consent in input.consents {
            let rest = prefixes.iter().find_map(|prefix| consent.strip_prefix(prefix));
            let pod = rest.and_then(|rest| rest.split('=').next());
            if pod.is_some_and(|pod| cluster.roster.member(pod).is_some()) {
                found.used_consents.insert(consent.clone());
            }
        }
    }
    found.merge(check_lost_members(input));
    if *input.operation != Operation::Apply {
        return found;
    }

    for one in member_moves::all(input) {
        let (local, name) = (&one.local, one.name());
        if needs_decision(input, &one) {
            continue;
        }
        if is_postponed(input, &one) {
            let text = format!("{name} moves to its new volume in a later stage.");
            found.defer_for([&local.pool.stateful_set], text);
            continue;
        }

        let old = old_directories(local);
        let stays = format!("{name} keeps its data in {old}, which the stack no longer declares.");

        let text = match &one.route {
            Some((to, MoveMethod::OfferCopy)) => format!(
                "{stays} To copy the data to {}, apply with --consent {}.",
                new_directories(to),
                copy_consent(local)
            ),
            Some((to, MoveMethod::OfferSameDisk { is_new })) => {
                let consent = same_disk_consent(local, &to.hostname);
                found.offered_disks.extend(is_new.then(|| consent.clone()));
                format!(
                    "{name} cannot start: {}. If its disk is now in {}, apply with --consent \
                     {consent}.",
                    describe_unreachable(local),
                    to.hostname,
                )
            }
            None if local.is_departing() => continue,
            None if let Some(volume) = outdated_volume(input, local) => format!(
                "{stays} To move the member back, delete {volume} and wipe its directory, which \
                 holds outdated files."
            ),
            None if !old.is_empty() => {
                format!("{stays} To move the member, {}.", add_volumes(input, local, "one node"))
            }
            Some((_, MoveMethod::Copy | MoveMethod::SameDisk)) | None => continue,
        };
        found.note_for([&local.pool.stateful_set], text);
    }
    found
}

/// Warns before a member is force-removed although the stack may name the new node of its disk. Without
/// `prepare`, nothing keeps an empty member off that directory. Refuses to remove a member that is
/// down only because its move was interrupted.
fn check_lost_members(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();

    for one in member_moves::of_lost_members(input) {
        if one.local.is_moving() && one.local.is_readable(input) {
            let reason = format!("{} has its data, but its move is unfinished", one.name());
            let fix = Subcommand::Apply;
            let help = format!("run `{fix}` to finish the move");
            found.block_with_fixes(&one.local.address, Rule::Move, reason, help, [fix]);
        }

        let Some((to, MoveMethod::OfferSameDisk { is_new })) = &one.route else { continue };
        if !is_new && to.same_paths(&one.local) == 0 {
            continue;
        }

        found.warn(format!(
            "Continue only if the disk of {} is lost. If its node was renamed, its data is now in \
             {}, where no empty member may start. To keep that data, run `tsinfra apply STACK \
             --consent {}` instead.",
            one.name(),
            new_directories(to),
            same_disk_consent(&one.local, &to.hostname)
        ));
    }
    found
}

/// Returns a declared volume that has outdated files of the member, as after a move.
fn outdated_volume<'a>(input: &PlanInput<'a>, local: &LocalMember<'a>) -> Option<&'a ObjectKey> {
    local.displaced.iter().find_map(|claim| {
        let mut declared = input.desired.volumes_of(&claim.tier.name).map(|(key, _)| key);
        declared.find(|key| {
            input.observed.objects.get(key).is_some_and(|live| {
                live.as_volume().claim_uid() != Some(claim.object.uid())
                    && live.claim_ref().as_ref() == Some(claim.key)
            })
        })
    })
}

/// Refuses to eject before a move, because the ejected objects would differ from the stack.
pub fn refuse_eject(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();

    for one in member_moves::all(input) {
        let is_due = matches!(
            one.route,
            Some((_, MoveMethod::Copy | MoveMethod::OfferSameDisk { is_new: true }))
        );
        if is_due || one.local.is_moving() || needs_decision(input, &one) {
            let reason = format!("{} has yet to move to its new volume", one.name());
            let help = format!("run `tsinfra apply STACK` first, or {REVERT}");
            found.block(&one.local.address, Rule::Unapplied, reason, help);
        }
    }
    found
}

/// Refuses a partial plan that would offer a member's destination to other members.
pub fn refuse_taken_destinations(input: &PlanInput<'_>, plan: &Plan) -> Findings {
    let mut found = Findings::default();
    if *input.operation != Operation::Apply || plan.selection.is_none() {
        return found;
    }

    for one in member_moves::all(input) {
        let Some((to, method)) = &one.route else { continue };
        if !matches!(method, MoveMethod::Copy | MoveMethod::SameDisk)
            && !needs_decision(input, &one)
        {
            continue;
        }

        for free in &to.directories {
            let operation = plan.changes.get(free.key).map(|change| change.operation);
            if operation == Some(ChangeOperation::Create) {
                let reason = format!(
                    "{} is the destination of {}, but this partial plan would let any member use it",
                    free.directory,
                    one.name()
                );
                let help = format!("apply with --target {} first", one.local.address);
                found.block(free.key, Rule::Move, reason, help);
            }
        }
    }
    found
}

/// The nodes of the members after the moves that were checked so far.
#[derive(Default)]
pub struct Placements<'a>(BTreeMap<&'a ObjectKey, &'a LiveObject>);

impl<'a> Placements<'a> {
    fn node_of(&self, input: &PlanInput<'a>, member: &MemberModel<'a>) -> Option<&'a LiveObject> {
        let current =
            || node_with_hostname(input, current_node(input, member)?).or(member.live_node());
        self.0.get(&member.key).copied().or_else(current)
    }

    /// Records a move before its check, because other members move at the same time.
    pub fn add(&mut self, local: &LocalMember<'a>, to: &Destination<'a>) {
        self.0.insert(&local.member.key, to.node);
    }

    /// Checks that Kubernetes will schedule a member at its destination.
    pub fn check(
        &mut self,
        input: &PlanInput<'a>,
        local: &LocalMember<'a>,
        to: &Destination<'a>,
    ) -> Findings {
        let mut found = Findings::default();

        if let Some(refusal) = self.scheduling_refusal(input, local, to) {
            let name = &local.member.key.name;
            let reason =
                format!("{name} would stay Pending on {}, because {}", to.hostname, refusal.reason);
            found.refuse(&local.address, Rule::Move, RefusalDraft { reason, ..refusal });
        }
        for (domain, label) in
            [(FailureDomain::Host, LABEL_HOSTNAME), (FailureDomain::Zone, LABEL_ZONE)]
        {
            if self.loses_separation(input, local, to, label) {
                found.merge(require_colocation_consent(input, local, to, domain));
            }
        }

        self.add(local, to);
        found
    }

    fn scheduling_refusal(
        &self,
        input: &PlanInput<'a>,
        local: &LocalMember<'a>,
        to: &Destination<'a>,
    ) -> Option<RefusalDraft> {
        let LocalMember { cluster, pool, member, .. } = *local;
        if !reaches_other_volumes(local, to.node) {
            let others = member.storage.iter().map(|storage| &storage.key);
            let others = others.filter(|key| local.displaced.iter().all(|claim| claim.key != *key));
            let names = summarize_names(&Vec::from_iter(others.map(|key| key.name.as_str())));
            return Some(RefusalDraft::new(
                format!("the volume of {names} stays on the old node"),
                "change the node of all of the member's local volumes in the same edit",
            ));
        }

        let set = local.stateful_set();
        let mut layout = SpreadLayout::new(input.observed, cluster.name, &pool.stateful_set, set);
        for (index, other) in pool.all_members(RosterFilter::All).enumerate() {
            // A member that no StatefulSet runs starts together with the other such members.
            let starts_later =
                other.intent == MemberIntent::Wanted && member.workload != MemberWorkload::Managed;
            let is_scheduled = other.key != member.key
                && (other.node.is_some() || starts_later || self.0.contains_key(&other.key));
            layout.place(index, if is_scheduled { self.node_of(input, other) } else { None });
        }

        match layout.mismatch(to.node) {
            Some(NodeMismatch::Cordoned) => {
                Some(RefusalDraft::new("that node is cordoned", "uncordon the node"))
            }
            Some(NodeMismatch::Unhealthy) => {
                Some(RefusalDraft::new("that node is not Ready", "recover the node first"))
            }
            Some(why) => Some(RefusalDraft::new(
                format!("that node {}", describe_rejection(why)),
                "change the node's labels or taints, or choose a different node",
            )),
            None => layout.broken_rule(to.node).map(|rule| {
                let help = match rule.level {
                    Spread::Node => {
                        "choose a node that has no member of this pool, or first apply \
                         `share_nodes = true` in the pool"
                    }
                    Spread::Zone => "choose a node in the zone of the old node",
                };
                let level = rule.level.as_str();
                RefusalDraft::new(format!("the pool must be spread evenly over its {level}s"), help)
            }),
        }
    }

    /// True if the member has a node or a zone to itself now, and shares it after the move.
    fn loses_separation(
        &self,
        input: &PlanInput<'a>,
        local: &LocalMember<'a>,
        to: &Destination<'a>,
        label: &str,
    ) -> bool {
        let peers = member_moves::peers(local);
        let domain_of = |node: Option<&'a LiveObject>| node?.label(label);
        let Some(new) = to.node.label(label) else { return false };
        if !peers.iter().any(|peer| domain_of(self.node_of(input, peer)) == Some(new)) {
            return false;
        }

        let Some(old_node) = local.old_node() else { return false };
        let had_peer = |is_same: &dyn Fn(&str) -> bool| {
            peers.iter().filter_map(|peer| current_node(input, peer)).any(is_same)
        };
        if label == LABEL_HOSTNAME {
            return !had_peer(&|node| node == old_node);
        }

        // The zone of a deleted Node is unknown.
        let Some(old) = domain_of(node_with_hostname(input, &old_node)) else { return false };
        !had_peer(&|node| domain_of(node_with_hostname(input, node)) == Some(old))
    }
}

fn require_colocation_consent(
    input: &PlanInput<'_>,
    local: &LocalMember<'_>,
    to: &Destination<'_>,
    domain: FailureDomain,
) -> Findings {
    let mut found = Findings::default();
    let place = domain_name(domain);
    let consent = consent_address(input.stack, local.cluster.name, domain);

    let reason = format!(
        "risk of data loss or downtime if one {place} fails. On {}, {} shares its {place} with \
         another {}",
        to.hostname, local.member.key.name, local.pool.title
    );
    let help = format!("choose a different {place}, or accept the risk with --consent {consent}");
    let refusal = RefusalDraft::new(&reason, help);
    if found.require_consent(input, &consent, &local.cluster.address, Rule::Placement, refusal) {
        found.warn(format!("{reason}."));
    }
    found
}

/// Only a member's first volume names the member. Its other volumes are known only by their paths.
pub fn check_unmarked_volumes(local: &LocalMember<'_>, to: &Destination<'_>) -> Findings {
    let mut found = Findings::default();

    for (claim, free) in local.displaced.iter().zip(&to.directories) {
        let is_unmarked = !matches!(claim.content, VolumeContent::Data | VolumeContent::Logs);
        if let Some(old) = claim.directory().filter(|old| old.path != free.directory.path)
            && is_unmarked
        {
            let reason = format!(
                "possible data loss: tsinfra cannot check that {} holds the data of {}",
                free.directory, claim.key.name
            );
            let help =
                format!("mount that disk at its old path, {}, and declare it there", old.path);
            found.block(&local.address, Rule::Move, reason, help);
        }
    }
    found
}

/// Refuses a `same-disk` consent for a member that works in a different directory. The confirmed
/// directory could only hold an outdated copy.
pub fn check_same_disk(local: &LocalMember<'_>, to: &Destination<'_>) -> Findings {
    let member = local.member;
    let is_same_place =
        member.node == to.node.metadata().name() && to.same_paths(local) == local.displaced.len();
    if !is_running(member) || is_same_place {
        return Findings::default();
    }

    Findings::blocked(
        &local.address,
        Rule::Move,
        format!(
            "possible data loss: {} runs in {}, so {} cannot hold its current data",
            member.key.name,
            old_directories(local),
            new_directories(to)
        ),
        format!(
            "omit --consent {}, so that tsinfra copies the data",
            same_disk_consent(local, &to.hostname)
        ),
    )
}

/// Refuses to stop a running member unless its cluster can do without it, and Kubernetes starts it
/// again as it is.
pub fn check_restart(input: &PlanInput<'_>, local: &LocalMember<'_>) -> Findings {
    let LocalMember { cluster, pool, member, .. } = *local;
    let name = &member.key.name;
    let mut found = Findings::default();

    let pools = cluster.quorum_peers(pool).flat_map(|peer| peer.all_members(RosterFilter::All));
    let existing = pools.filter(|peer| peer.entry.is_some() || peer.pod.is_some());
    let leaving =
        cluster.roster.retired_pools().flat_map(|old| old.all_members(RosterFilter::Listed));
    let down = existing.chain(leaving).filter(|peer| peer.is_out_of_service());
    let down = Vec::from_iter(down.map(|peer| peer.key.name.as_str()));

    if cluster.topology.is_none() || input.observed.has_cluster_id_mismatch(cluster.name) {
        let reason = format!("{name} cannot move while its database does not respond");
        let help = format!("restore access to the database first, or {REVERT}");
        found.block(&cluster.address, Rule::Quorum, reason, help);
    } else if !down.is_empty() {
        let reason =
            format!("{name} cannot move while these members are down: {}", summarize_names(&down));
        let help = format!("recover these members first (see `tsinfra status STACK`), or {REVERT}");
        found.block(&cluster.address, Rule::Quorum, reason, help);
    } else if member.entry.is_none() {
        let reason = format!("{name} cannot move before it has joined the database");
        let help = "wait until the member has joined, then plan again";
        found.block_with_fixes(&cluster.address, Rule::Quorum, reason, help, [Fix::Wait]);
    } else if member.workload != MemberWorkload::Managed
        || member.pod.is_some_and(|pod| has_old_template(input, pool, pod, false))
    {
        let reason =
            format!("{name} cannot move, because an earlier change to its pool is unfinished");
        let help = format!("{REVERT}, apply, and then change the volumes again");
        found.block(&local.address, Rule::Move, reason, help);
    }
    found
}
