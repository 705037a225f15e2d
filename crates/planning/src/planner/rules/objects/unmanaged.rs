//! Warns before a new cluster is created beside a database that another tool runs. The user may expect the stack to take it over.

use db_engine::drivers::driver;
use tsinfra_model::k8s::object::{Kind, LABEL_STACK, claim_templates};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::observed::foreign::has_image_word;
use tsinfra_model::wording::summarize_names;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::cluster::ClusterModel;

pub fn warn_second_cluster(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    if cluster.declared.restore.is_some() || cluster.pools.iter().any(|pool| pool.live.is_some()) {
        return found;
    }
    let engine = cluster.declared.engine;
    let sets = input.observed.of_kind(Kind::StatefulSet).filter(|(key, live)| {
        live.label(LABEL_STACK).is_none()
            && !live.is_terminating()
            && !input.desired.objects.contains_key(key)
            && runs_database(live, driver(engine).info().image_words)
    });
    let names: Vec<&str> = sets.map(|(key, _)| key.name.as_str()).collect();
    if !names.is_empty() {
        let warning = format!(
            "Warning: {} already runs in this namespace, and no stack manages it (StatefulSet {}). This plan does not take it over: \
             it creates {} as a second cluster, without that data. To take it over instead, run `tsinfra import`.",
            engine.title(),
            summarize_names(&names),
            cluster.address
        );
        found.note_for(cluster.sets(), warning);
    }
    found
}

/// True if a StatefulSet has volumes, and an image whose repository path contains one of `words`.
fn runs_database(set: &LiveObject, words: &[&str]) -> bool {
    let mut images = set.as_set().template().containers().filter_map(|container| container.image());
    !claim_templates(&set.value).is_empty() && images.any(|image| has_image_word(image, words))
}
