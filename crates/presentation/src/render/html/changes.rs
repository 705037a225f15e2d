//! The sections of the HTML page for object changes, drift and state updates.

use maud::{Markup, html};
use similar::ChangeTag;
use tsinfra_model::plan::drift::DriftKind;
use tsinfra_model::plan::{Change, ChangeOperation, FieldChange, Plan};

use super::words::{name, plural, prose};
use crate::render::plan::{OPERATIONS, conflict, renamed, shows_reason};
use crate::render::sections::drift::{describe_drift, describe_state_update};
use crate::render::sections::values::{format_value, word_diff};

/// The maximum total number of fields shown for new objects without `--full`. A first plan for a
/// hundred clusters has ten times as many, which takes a browser seconds to render.
const FIELDS_MAX: usize = 5_000;

/// The longest old or new field value, in bytes, that is shown in full side by side. Longer values
/// get a word diff.
const SHORT_MAX: usize = 60;

pub(super) fn objects(plan: &Plan, full: bool) -> Markup {
    let is_new = |change: &&Change| change.operation == ChangeOperation::Create;
    let fields: usize =
        plan.changes.values().filter(is_new).map(|change| change.fields.len()).sum();
    let has_fields = full || fields <= FIELDS_MAX;
    let contents = plan.content_changes();
    html! {
        @if !plan.changes.is_empty() || !plan.moved.is_empty() || !contents.is_empty() {
            section aria-labelledby="changes" {
                h2 #changes { (if plan.refusals.is_empty() { "Planned changes " } else { "Blocked changes " }) small { (plural(plan.changes.len() + contents.len(), "object")) } }
                @for moved in &plan.moved { p { (prose(&renamed(moved))) "." } }
                @if !has_fields {
                    p { "The " (plural(fields, "field")) " of new objects are omitted; use " code { "--full" } " to include them." }
                }
                ul.objects {
                    @for (key, change) in &plan.changes {
                        li {
                            (operation(change.operation)) " "
                            code.address { (name(&key.to_string())) } " "
                            span.about { (prose(&change.summary)) }
                            @if shows_reason(plan, key, change) {
                                p.why { "because " (prose(&change.reason)) }
                            }
                            @if has_fields || change.operation != ChangeOperation::Create {
                                (fields_of(change))
                            }
                        }
                    }
                    @for (address, change) in &contents {
                        li {
                            (operation(change.operation)) " "
                            code.address { (name(&address.to_string())) } " "
                            span.about { (prose(&change.summary)) }
                        }
                    }
                }
                @if !plan.conflicts.is_empty() {
                    h3 { "Fields set by other field managers" }
                    ul.objects { @for field in &plan.conflicts { li { (prose(&conflict(field))) } } }
                }
            }
        }
    }
}

pub(super) fn drift(plan: &Plan) -> Markup {
    html! {
        @if !plan.drift.is_empty() {
            section aria-labelledby="drift" {
                h2 #drift { "Changed outside tsinfra since the last apply" }
                p { "Each field shows the stack value, then the live value." }
                ul.objects {
                    @for drift in &plan.drift {
                        li {
                            @let class = if drift.kind == DriftKind::Deleted { "goes" } else { "changes" };
                            span.sign.(class) { "drift" } " "
                            code.address { (name(&drift.object.to_string())) } " "
                            span.about { (prose(&describe_drift(drift))) }
                            @if !drift.fields.is_empty() { (fields(&drift.fields)) }
                        }
                    }
                }
            }
        }
    }
}

pub(super) fn state_updates(plan: &Plan) -> Markup {
    html! {
        @if !plan.state_updates.is_empty() {
            section aria-labelledby="learned" {
                h2 #learned { "State updates" }
                ul.objects {
                    @for update in &plan.state_updates {
                        li { code.address { (name(&update.address)) } " " span.about { (describe_state_update(update.kind)) } }
                    }
                }
            }
        }
    }
}

fn operation(operation: ChangeOperation) -> Markup {
    let known = OPERATIONS.into_iter().find(|(known, _, _)| *known == operation);
    let (_, sign, word) = known.unwrap_or((operation, "", ""));
    let class = match operation {
        ChangeOperation::Create | ChangeOperation::Adopt => "comes",
        ChangeOperation::Update | ChangeOperation::Replace => "changes",
        ChangeOperation::Delete | ChangeOperation::Recycle | ChangeOperation::Forget => "goes",
        ChangeOperation::Keep => "stays",
    };
    html! { span.sign.(class) { (sign) " " (word) } }
}

/// Renders the changed fields of an object. The fields of a new object are collapsed.
fn fields_of(change: &Change) -> Markup {
    let is_open = [ChangeOperation::Update, ChangeOperation::Replace, ChangeOperation::Adopt]
        .contains(&change.operation);
    html! {
        @if change.fields.is_empty() {
        } @else if is_open {
            @if change.operation == ChangeOperation::Adopt { p.why { "after adoption, the next \
                 apply would change:" } }
            (fields(&change.fields))
        } @else {
            details { summary { (plural(change.fields.len(), "field")) } (fields(&change.fields)) }
        }
    }
}

fn fields(fields: &[FieldChange]) -> Markup {
    html! { ul.fields { @for change in fields { li { (field(change)) } } } }
}

fn field(field: &FieldChange) -> Markup {
    let (before, after) =
        (field.before.as_ref().map(format_value), field.after.as_ref().map(format_value));
    html! {
        code.path { (name(&field.path)) } ": "
        @match (&before, &after) {
            (Some(before), Some(after)) if before.len().max(after.len()) > SHORT_MAX => {
                @for (tag, run) in word_diff(before, after) {
                    @match tag {
                        ChangeTag::Equal => (run),
                        ChangeTag::Delete => del { (run) },
                        ChangeTag::Insert => ins { (run) },
                    }
                }
            }
            (Some(before), Some(after)) => { del { (before) } " → " ins { (after) } }
            (Some(before), None) => del { (before) },
            (None, Some(after)) => ins { (after) },
            (None, None) => {}
        }
        @if let Some(manager) = &field.drifted_by {
            " " span.about { "set by " code { (name(manager)) } }
        }
    }
}
