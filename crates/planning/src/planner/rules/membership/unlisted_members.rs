//! Checks members whose pods are Ready but which the database does not list.

use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::rule::Rule;

use crate::desired::DesiredPool;
use crate::planner::findings::Findings;

/// Refuses a member that was dropped from the database and still has its old data, which prevents it from rejoining.
pub fn refuse(pool: &DesiredPool, pod: &ObjectKey, claim: &ObjectKey) -> Findings {
    let mut found = Findings::default();
    found.block(
        pod,
        Rule::StaleClaim,
        format!(
            "the pod is Ready, but this {} was dropped from the database. The member's old data on {} prevents it from \
             rejoining",
            pool.title, claim.name
        ),
        format!(
            "if you do not need that data, delete {claim} and then {pod}. The pod then starts empty, as a new {}",
            pool.title
        ),
    );
    found
}
