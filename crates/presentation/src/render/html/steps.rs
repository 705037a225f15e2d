//! The steps section of the HTML page: a graph and an equivalent list.

use maud::{Markup, html};
use tsinfra_model::plan::Plan;

use super::boxes::{css_class, entry_index};
use super::graph;
use super::words::{plural, prose};
use crate::render::sections::steps::{StepEntry, entries, heading, ranges};

/// Renders the graph and the list, or nothing for a plan without steps.
pub(super) fn section(plan: &Plan, full: bool) -> Markup {
    let order = plan.order().unwrap_or_default();
    let entries = entries(plan, &order, full);
    html! {
        @if !entries.is_empty() {
            section aria-labelledby="steps" {
                h2 #steps { "Steps " small { (plural(order.len(), "step")) } }
                (graph::figure(plan, &entries))
                p { (prose(heading(plan))) "." }
                ol.steps { @for entry in &entries { (item(plan, entry, &entries)) } }
            }
        }
    }
}

fn item(plan: &Plan, entry: &StepEntry<'_>, all: &[StepEntry<'_>]) -> Markup {
    html! {
        li #{ "step-" (entry.first) } {
            span.number.(css_class(&plan.steps[entry.steps[0]])) { (entry.number()) }
            div {
                (prose(&entry.title))
                @if !entry.after.is_empty() || entry.until.is_some() {
                    p.about {
                        @if !entry.after.is_empty() { "after " (links(&entry.after, all)) }
                        @if !entry.after.is_empty() && entry.until.is_some() { "; " }
                        @if let Some(until) = &entry.until { (prose(until)) }
                    }
                }
                @if let Some(warning) = &entry.warning { p.warning { (prose(warning)) } }
            }
        }
    }
}

/// Renders step numbers as ranges, such as `1-4, 7`, that link to their entries.
fn links(after: &[usize], all: &[StepEntry<'_>]) -> Markup {
    let ranges = ranges(after);
    html! {
        @for (at, range) in ranges.split(", ").enumerate() {
            @if at > 0 { ", " }
            @let first = range.split('-').next().and_then(|number| number.parse().ok()).unwrap_or(1);
            a href={ "#step-" (all[entry_index(first, all)].first) } { (range) }
        }
    }
}
