//! Draws the steps of a plan as an SVG graph, with each box below its dependencies.

use std::borrow::Cow;

use maud::{Markup, html};
use textwrap::core::display_width;
use tsinfra_model::plan::Plan;

use super::boxes::{EntryGraph, StepBox, css_class};
use super::layers::{EdgePath, GraphLayout, WIDTH, arrange};
use super::words::plural;
use crate::render::sections::steps::StepEntry;
use crate::render::text::escape_untrusted;

/// The page width in pixels. If the graph is wider, more steps share a box.
const PAGE_WIDTH: f64 = 1_120.0;

/// The maximum height in pixels of a graph that starts expanded. A taller graph would push the step
/// list out of view.
const OPEN_MAX: f64 = 1_400.0;

/// The CSS class and the meaning of each box colour.
const LEGEND: [(&str, &str); 4] = [
    ("comes", "creates"),
    ("changes", "changes or restarts"),
    ("goes", "deletes"),
    ("waits", "waits"),
];

/// The maximum number of steps listed in a box. Further steps appear as "and N more".
const MAX_STEPS_PER_BOX: usize = 4;

/// The most characters in a line of a box.
const LINE_CHARS_MAX: usize = 30;

/// The most lines of one step in a box.
const STEP_LINES_MAX: usize = 3;

/// The width of a digit in pixels.
const DIGIT: usize = 7;

/// The line height and the margin around the text, in pixels.
const LINE: f64 = 16.0;
const MARGIN: f64 = 7.0;

/// The text of one step in a box.
struct StepLabel {
    number: String,
    lines: Vec<String>,
}

/// The boxes with their text and layout.
struct GraphDrawing {
    boxes: Vec<StepBox>,
    labels: Vec<Vec<StepLabel>>,
    heights: Vec<f64>,
    layout: GraphLayout,
}

/// Renders the graph, or a notice if it is too large.
pub(super) fn figure(plan: &Plan, entries: &[StepEntry<'_>]) -> Markup {
    if entries.len() < 2 {
        return html! {};
    }
    let entry_graph = EntryGraph::new(plan, entries);
    let draw = |boxes: Option<Vec<StepBox>>| lay_out(plan, entries, boxes?);
    let exact = entry_graph.as_ref().and_then(|graph| draw(graph.group_exact()));
    let fits = exact.as_ref().is_some_and(|drawing| drawing.layout.width <= PAGE_WIDTH);
    let similar =
        entry_graph.as_ref().filter(|_| !fits).and_then(|graph| draw(graph.group_similar()));
    let is_exact = similar.is_none();
    let Some(drawing) = similar.or(exact) else {
        return html! {
            p {
                "The graph of " (plural(plan.steps.len(), "step")) " is too large to draw. The \
                     list shows each step's dependencies, and " code { "tsinfra graph" } " \
                     exports the graph for Graphviz."
            }
        };
    };
    html! {
        details open[drawing.layout.height <= OPEN_MAX] {
            summary { "Step graph" }
            div.graph tabindex="0" role="region" aria-label="Step graph; the list below contains \
                 the same information" {
                (svg(plan, entries, &drawing))
            }
            p.legend {
                @if is_exact {
                    "Each step starts as soon as all steps that point to it have finished. "
                } @else {
                    "Similar steps share a box. See the list for each step's exact dependencies. "
                }
                @for (class, word) in LEGEND { span.number.(class) { (word) } " " }
            }
        }
    }
}

/// Lays out the boxes, or returns `None` if there are too many edges.
fn lay_out(plan: &Plan, entries: &[StepEntry<'_>], boxes: Vec<StepBox>) -> Option<GraphDrawing> {
    let labels = |step_box: &StepBox| {
        let shown = step_box.entries.iter().take(MAX_STEPS_PER_BOX);
        shown.map(|entry| label(plan, &entries[*entry])).collect()
    };
    let labels: Vec<Vec<StepLabel>> = boxes.iter().map(labels).collect();
    let height = |(labels, step_box): (&Vec<StepLabel>, &StepBox)| {
        let lines: usize = labels.iter().map(|label| label.lines.len()).sum();
        let lines = lines + usize::from(step_box.entries.len() > MAX_STEPS_PER_BOX);
        f64::from(u32::try_from(lines).unwrap_or(u32::MAX)).mul_add(LINE, 2.0 * MARGIN)
    };
    let heights: Vec<f64> = labels.iter().zip(&boxes).map(height).collect();
    let after: Vec<&[usize]> = boxes.iter().map(|step_box| step_box.after.as_slice()).collect();
    let layout = arrange(&heights, &after, PAGE_WIDTH)?;
    Some(GraphDrawing { boxes, labels, heights, layout })
}

fn svg(plan: &Plan, entries: &[StepEntry<'_>], drawing: &GraphDrawing) -> Markup {
    let (width, height) =
        (format_pixels(drawing.layout.width), format_pixels(drawing.layout.height));
    html! {
        svg width=(width) height=(height) viewBox={ "0 0 " (width) " " (height) } aria-hidden="true" {
            marker #arrow viewBox="0 0 8 8" refX="7" refY="4" markerWidth="8" markerHeight="8"
                markerUnits="userSpaceOnUse" orient="auto" { path d="M0 0L8 4L0 8z" {} }
            @for EdgePath { from, to, path } in &drawing.layout.edges {
                path.line data-ends={ (from) " " (to) } d=(path) marker-end="url(#arrow)" {}
            }
            @for (at, step_box) in drawing.boxes.iter().enumerate() {
                @let (left, top) = drawing.layout.corners[at];
                g.box.(css_class(&plan.steps[entries[step_box.entries[0]].steps[0]])) data-box=(at)
                    transform={ "translate(" (format_pixels(left)) " " (format_pixels(top)) ")" } {
                    rect width=(format_pixels(WIDTH)) height=(format_pixels(drawing.heights[at])) rx="5" {}
                    (lines(step_box, &drawing.labels[at], entries))
                }
            }
        }
    }
}

/// Renders the text of a box. Each step links to its entry in the list.
fn lines(step_box: &StepBox, labels: &[StepLabel], entries: &[StepEntry<'_>]) -> Markup {
    let longest = labels.iter().map(|label| label.number.len()).max().unwrap_or(0);
    let room = longest.max(4) * DIGIT + 4;
    let mut line = 0_u32;
    let mut next = || {
        line += 1;
        format_pixels(f64::from(line).mul_add(LINE, MARGIN - 4.0))
    };
    html! {
        @for (entry, StepLabel { number, lines }) in step_box.entries.iter().zip(labels) {
            a href={ "#step-" (entries[*entry].first) } tabindex="-1" {
                @for (at, text) in lines.iter().enumerate() {
                    @let y = next();
                    @if at == 0 { text.count x=(room) y=(y) { (number) } }
                    text x=(room + 6) y=(y) { (text) }
                }
            }
        }
        @if step_box.entries.len() > MAX_STEPS_PER_BOX { text x=(room + 6) y=(next()) { "and " (step_box.entries.len() - MAX_STEPS_PER_BOX) " more" } }
    }
}

/// Returns a step's number and its title in a few short lines, without the namespace, which all
/// steps share.
fn label(plan: &Plan, entry: &StepEntry<'_>) -> StepLabel {
    let title = entry.title.replace(&format!("/{}/", plan.namespace), " ").replace('`', "");
    // Escaping lengthens the text, so it must precede wrapping.
    let title =
        escape_untrusted(&title.chars().take(LINE_CHARS_MAX * STEP_LINES_MAX).collect::<String>());
    let options =
        textwrap::Options::new(LINE_CHARS_MAX).word_splitter(textwrap::WordSplitter::NoHyphenation);
    let mut lines: Vec<String> =
        textwrap::wrap(&title, options).into_iter().map(Cow::into_owned).collect();
    if lines.len() > STEP_LINES_MAX {
        lines.truncate(STEP_LINES_MAX);
        if let Some(last) = lines.last_mut() {
            while display_width(last) + 3 > LINE_CHARS_MAX {
                last.pop();
            }
            last.push_str("...");
        }
    }
    StepLabel { number: entry.number(), lines }
}

fn format_pixels(pixels: f64) -> String {
    format!("{pixels:.0}")
}
