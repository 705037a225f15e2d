//! The header and the impact summary of the HTML page.

use maud::{Markup, html};
use tsinfra_model::plan::impact::Impact;
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::wording::{capitalized, format_thousands};

use super::words::{name, prose};
use crate::render::paint::Paint;
use crate::render::plan::{heading, no_changes, refusals_heading};
use crate::render::sections::impact::{self, ImpactRow, deleted_amount, moved_amount};
use crate::render::text::unwrap_lines;

pub(super) fn title(plan: &Plan) -> String {
    let stack = name(&plan.stack);
    match plan.purpose {
        PlanPurpose::Apply => format!("Plan for stack {stack}"),
        PlanPurpose::Destroy => format!("Plan to destroy stack {stack}"),
        PlanPurpose::Refresh => format!("Drift in stack {stack}"),
        PlanPurpose::Adopt => format!("Plan to adopt objects into stack {stack}"),
        PlanPurpose::Forget => format!("Plan to stop managing objects in stack {stack}"),
    }
}

pub(super) fn header(plan: &Plan) -> Markup {
    html! {
        header {
            h1 { (title(plan)) }
            (verdict(plan))
            @if !plan.steps.is_empty() { (totals(plan)) }
        }
    }
}

/// Renders whether the plan can be applied, and its main risks.
fn verdict(plan: &Plan) -> Markup {
    let is_idle = plan.is_empty() && plan.state_updates.is_empty();
    let total = plan.total_impact();
    let subject = if plan.follow_up.is_some() { "the change" } else { "this plan" };
    let stages = match plan.follow_up {
        None => "",
        Some(_) if plan.has_unknown_stages() => {
            " Later stages have no forecast, and can add to the impact."
        }
        Some(_) => " The impact includes the forecast of later stages.",
    };
    let deletes = total
        .loses_data()
        .then(|| format!("data loss: {subject} permanently deletes {}", deleted_amount(&total)));
    let risks: Vec<String> = [impact::disruption(&total), deletes, impact::lock_outs(&total)]
        .into_iter()
        .flatten()
        .collect();
    html! {
        @if !plan.refusals.is_empty() {
            p.verdict.refused { strong { (refusals_heading(plan)) "." } }
        } @else if is_idle {
            p.verdict.idle { (prose(&unwrap_lines(&no_changes(plan, Paint::default())))) }
        } @else if !risks.is_empty() {
            p.verdict.deletes {
                strong { "Ready to apply." @for risk in &risks { " " (capitalized(risk)) "." } }
                (stages)
                " Nothing has been changed yet."
            }
        } @else {
            p.verdict.due { strong { "Ready to apply." } (stages) " Nothing has been changed yet." }
        }
        @if !plan.refusals.is_empty() {
            p { (prose(&heading(plan))) "." }
        } @else if !is_idle {
            @let what = match plan.purpose {
                PlanPurpose::Refresh => format!("Plan to update only the state of stack `{}`", plan.stack),
                _ => heading(plan),
            };
            p { (prose(&what)) ". Command: " code.command { (name(&plan.command())) } }
        }
    }
}

/// Renders the totals, most important first.
fn totals(plan: &Plan) -> Markup {
    let sum = plan.summary();
    let number = |count: usize| format_thousands(u64::try_from(count).unwrap_or(u64::MAX));
    let always = matches!(plan.purpose, PlanPurpose::Apply | PlanPurpose::Destroy);
    let objects = [
        (sum.add, "to add", always, "comes"),
        (sum.change, "to change", always, "changes"),
        (sum.replace, "to re-create", false, "changes"),
        (sum.destroy, "to destroy", always, "goes"),
        (sum.adopt, "to adopt", false, "comes"),
        (sum.forget, "to stop managing", false, "changes"),
    ];
    let objects = objects.into_iter().filter(|(count, _, always, _)| *always || *count > 0);
    let own = plan.impact();
    let total = &plan.total_impact();
    let data = [moved_figure(plan, &own, total), deleted_figure(plan, &own, total)];
    html! {
        dl.figures {
            @for (count, what, _, class) in objects {
                div class=[(count > 0).then_some(class)] { dt { (what) } dd { (number(count)) } }
            }
            div { dt { @if sum.steps == 1 { "step" } @else { "steps" } } dd { (number(sum.steps)) } }
            @for DataFigure { amount, caption, class } in data {
                div class=[class] { dt { (caption) } dd { (capitalized(&amount)) } }
            }
        }
    }
}

struct DataFigure {
    amount: String,
    caption: String,
    /// The CSS class that highlights an amount above zero.
    class: Option<&'static str>,
}

fn moved_figure(plan: &Plan, own: &Impact, total: &Impact) -> DataFigure {
    let moves_data = total.moves_data();
    let (amount, mark) = if plan.has_uncertain_moves && !moves_data {
        ("unknown".to_owned(), "")
    } else {
        with_certainty(plan, &moved_amount(own), moved_amount(total), moves_data)
    };

    let caption = format!("of data to move{mark}");
    DataFigure { amount, caption, class: moves_data.then_some("changes") }
}

fn deleted_figure(plan: &Plan, own: &Impact, total: &Impact) -> DataFigure {
    let deletes_data = total.deletes_data();
    let (amount, mark) =
        with_certainty(plan, &deleted_amount(own), deleted_amount(total), deletes_data);

    let caption = if deletes_data && !total.loses_data() {
        format!("to delete, drained first{mark}")
    } else {
        format!("of data to delete{mark}")
    };
    DataFigure { amount, caption, class: deletes_data.then_some("goes") }
}

/// Returns the amount of the whole change, and the words that mark it as a minimum or a forecast.
fn with_certainty(plan: &Plan, own: &str, total: String, is_some: bool) -> (String, &'static str) {
    match (plan.has_unknown_stages(), is_some) {
        (true, false) => ("unknown".to_owned(), ""),
        (true, true) => (total, " (at least)"),
        (false, _) if total == own => (total, ""),
        (false, _) => (total, " (forecast)"),
    }
}

/// Renders the impact summary, or nothing for a plan without steps.
pub(super) fn impact(plan: &Plan) -> Markup {
    html! {
        @if !plan.steps.is_empty() {
            section aria-labelledby="impact" {
                h2 #impact { (impact::title(plan)) }
                table {
                    tbody {
                        @for ImpactRow { label, value } in impact::rows(plan) {
                            tr { th scope="row" { (label) } td { (prose(&value)) } }
                        }
                    }
                }
            }
        }
    }
}
