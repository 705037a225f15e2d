//! Formats the steps of a plan as a Graphviz DOT graph.

use std::fmt::Write as _;

use tsinfra_model::plan::Plan;
use tsinfra_model::plan::graph::StepGraph;
use tsinfra_model::plan::step::{Action, Step};

use super::text::escape_untrusted;

/// Returns the DOT graph. Edges point from each step to its dependents.
pub fn dot(plan: &Plan) -> String {
    let mut text = String::from(
        "digraph plan {\n  rankdir = \"LR\";\n  node [shape = \"box\", style = \"rounded\"];\n",
    );
    for (id, step) in &plan.steps {
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "  {} [label = {}, color = {}];",
            quoted(&id.0),
            quoted(&step.title),
            quoted(colour(step))
        );
    }
    for (before, id) in StepGraph::new(&plan.steps).edges() {
        let _ = writeln!(text, "  {} -> {};", quoted(&before.0), quoted(&id.0));
    }
    text.push_str("}\n");
    text
}

fn colour(step: &Step) -> &'static str {
    match step.action {
        Action::Create { .. } => "darkgreen",
        Action::Update { .. }
        | Action::Hold { .. }
        | Action::SetReclaim { .. }
        | Action::Pin { .. }
        | Action::Reserve { .. }
        | Action::Relabel { .. }
        | Action::TakeOver { .. }
        | Action::Patch { .. }
        | Action::Execute { .. }
        | Action::Backup(_)
        | Action::Expand { .. }
        | Action::Orphan { .. }
        | Action::Identify { .. }
        | Action::Restart { .. }
        | Action::Scale { .. } => "goldenrod",
        Action::Delete { .. }
        | Action::DeleteEmptySet { .. }
        | Action::ForceDeletePod { .. }
        | Action::Unbind { .. }
        | Action::Purge { .. }
        | Action::ResumeJob { .. }
        | Action::DeleteCompletedJob { .. } => "firebrick",
        Action::Await => "gray40",
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", escape_untrusted(text).replace('\\', "\\\\").replace('"', "\\\""))
}
