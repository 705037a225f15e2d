//! Refuses stacks whose state would not fit in its ConfigMap. Kubernetes would reject it only at the end of an apply, when the
//! UIDs are known.

use tsinfra_model::inventory::Inventory;
use tsinfra_model::plan::Connection;
use tsinfra_model::plan::rule::Rule;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

const MAX_BYTES: usize = 1 << 20;
/// The bytes that one PVC adds to the compressed state. A PVC needs less than other objects, because it has no digest.
const BYTES_PER_CLAIM: usize = 35;
const BYTES_PER_OBJECT: usize = 75;

/// Refuses a stack whose estimated state exceeds the 1 MiB limit of a ConfigMap, except in the sandbox, which has no limit.
pub fn check(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();
    let pools = input.desired.clusters.values().flat_map(|cluster| &cluster.pools);
    let claims: usize = pools.map(|pool| pool.addresses.len() * pool.claims.len()).sum();
    let objects = input.desired.objects.len();
    let fits = claims * BYTES_PER_CLAIM + objects * BYTES_PER_OBJECT <= MAX_BYTES;
    if !fits && input.basis.connection != Connection::Sandbox {
        let key = Inventory::key(&input.stack.namespace, &input.stack.name);
        let reason = format!(
            "the state for {objects} objects and {claims} PVCs would exceed the 1 MiB size limit of a ConfigMap"
        );
        found.block(key, Rule::Refused, reason, "declare some of the clusters in a separate stack");
    }
    found
}
