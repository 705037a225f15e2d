//! Logins that would let nobody in, or anybody.

use db_engine::drivers::driver;
use db_engine::statement::HIDDEN;

use crate::desired::certificates;
use crate::object::{Kind, ObjectKey};
use crate::plan::rule::Rule;
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::stack::Cluster;

/// Refuses what nobody could log in by: a cluster founded with it would let in neither tsinfra nor its own members.
pub fn check(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for (name, unfit) in &input.observed.unfit_logins {
        let address = input.stack.cluster_address(name);
        plan.block(address, Rule::Credentials, unfit.reason.clone(), unfit.help.clone());
    }
}

/// Says of each cluster that runs without certificates that it is open.
pub fn tell_insecure(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    let has_some = |cluster: &Cluster| {
        let name = certificates::name(&cluster.name);
        let secret = ObjectKey::within(Kind::Secret, &input.stack.namespace, name);
        input.observed.objects.contains_key(&secret)
    };
    let clusters = input.stack.clusters.values().filter(|cluster| cluster.is_insecure);
    for cluster in clusters.filter(|cluster| !has_some(cluster)) {
        let called = input.stack.cluster_address(&cluster.name);
        plan.note(format!(
            "{called} runs without certificates: anyone who can reach it can read, change and delete all its data."
        ));
    }
}

/// Says that anybody may log in to a database that is protected otherwise: it has answered, and no Secret says how.
pub fn tell_of_the_vendors(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &Cluster) {
    if !cluster.protect || driver(cluster.engine).insecure_key().is_some() {
        return;
    }
    let (engine, called) = (driver(cluster.engine), input.stack.cluster_address(&cluster.name));
    let (user, _) = engine.default_login();
    let way_on = match engine.set_password(HIDDEN) {
        Some(_) => {
            "Put a different password into a Secret, and name that Secret as `credentials` of the cluster."
                .to_owned()
        }
        None => {
            format!(
                "Set a different password for `{user}`, put it into a Secret, and name that Secret as \
                 `credentials` of the cluster."
            )
        }
    };
    plan.note(format!(
        "Anyone who can reach {called} can log in with the vendor's default password. {way_on}"
    ));
}
