//! The later stages of a change and the bounds of its approval, in the HTML page.

use maud::{Markup, html};
use tsinfra_model::plan::Plan;

use super::words::prose;
use crate::render::sections::impact::ImpactRow;
use crate::render::sections::stages::{BOUNDS_HEADING, StageOutline, bound_rows, outlines};

pub(super) fn section(plan: &Plan, full: bool) -> Markup {
    let outlines = outlines(plan, full);
    // A page has room for every name.
    let bounds = bound_rows(plan, true);

    html! {
        @if !outlines.is_empty() {
            section aria-labelledby="stages" {
                h2 #stages { "Later stages" }
                @for StageOutline { heading, lines } in &outlines {
                    h3 { (heading) }
                    ul { @for line in lines { li { (prose(line)) } } }
                }
                @if !bounds.is_empty() {
                    p { (BOUNDS_HEADING) "." }
                    table {
                        tbody {
                            @for ImpactRow { label, value } in &bounds {
                                tr { th scope="row" { (label) } td { (prose(value)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}
