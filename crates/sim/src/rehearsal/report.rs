//! Renders a rehearsal as text or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::{Value, json};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::step::StepId;
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::wording::{seconds, truncate};
use tsinfra_planning::desired::labels::domain_title;
use tsinfra_presentation::render::plan::{deleted_amount, moved_amount};
use tsinfra_presentation::render::sections::region_impact;
use tsinfra_presentation::render::sections::steps::{
    ranges, {self},
};
use tsinfra_presentation::render::text::{count, wrap};
use tsinfra_presentation::render::{self};

use super::faults::fault::Fault;
use super::forecast::{CrashResult, QuorumMargin, RehearsalResult};
use super::sample::action_kind;
use super::trial::TrialReport;

/// The maximum number of request log lines shown for a failed trial, excluding lock writes.
const MAX_JOURNAL_LINES: usize = 40;

const MAX_LINE_CHARS: usize = 400;

const MAX_FAILURES: usize = 3;

/// The maximum number of crashes after one kind of action that are listed individually. More are summarized in one line.
const MAX_SIMILAR: usize = 6;

pub fn text(plan: &Plan, result: &RehearsalResult) -> String {
    let mut text = String::new();
    let verb = plan.purpose.command();
    write_wrapped(
        &mut text,
        &format!(
            "Rehearsed `{verb}` of stack `{}` {}.",
            plan.stack,
            render::plan::describe_target(plan)
        ),
        "",
        "",
    );
    write_wrapped(
        &mut text,
        "The rehearsal ran on a simulated copy of the cluster. Nothing was changed.",
        "",
        "",
    );
    text.push('\n');
    let sum = plan.summary();
    let steps = count(plan.steps.len(), "step");
    let took = format!(
        "{steps}, {} in simulated time (simulated members start within seconds). The timeouts of a real run add up to \
         {}.",
        seconds(result.duration.as_secs()),
        seconds(result.total_timeout.as_secs())
    );
    write_wrapped(&mut text, &took, "  ", "  ");
    let data = format!("Data: {} to move, {} to delete.", moved_amount(&sum), deleted_amount(&sum));
    write_wrapped(&mut text, &data, "  ", "  ");
    text.push_str(&region_impact::section(plan));
    // A destroy is meant to stop all members.
    if plan.purpose == PlanPurpose::Apply {
        margins(&mut text, &result.margins);
    }
    crashes(&mut text, plan, &result.crashes);
    write_trials(&mut text, result);
    text
}

fn write_wrapped(text: &mut String, line: &str, first: &str, rest: &str) {
    let _ = writeln!(text, "{}", wrap(line, first, rest));
}

fn margins(text: &mut String, quorum_margins: &[QuorumMargin]) {
    if quorum_margins.is_empty() {
        return;
    }
    text.push_str("\nMinimum number of ready members (after all were first ready):\n\n");
    for margin in quorum_margins {
        let QuorumMargin { cluster, domain, ready, total, .. } = margin;
        let role = domain_title(domain);
        let mut line = format!("{cluster}, {role} members: {ready} of {total} ready");
        for (what, running, total) in &margin.replicas {
            let _ = write!(line, "; {what}: at least {running} of {total} replicas running");
        }
        if domain == "control" {
            let _ = write!(line, "; quorum is {}", total / 2 + 1);
        }
        write_wrapped(text, &line, "  ", "    ");
    }
}

fn crashes(text: &mut String, plan: &Plan, crashes: &[CrashResult]) {
    if crashes.is_empty() {
        return;
    }
    let heading =
        "If tsinfra is killed after a step (changes made so far; reruns needed to finish):";
    text.push('\n');
    write_wrapped(text, heading, "", "");
    text.push('\n');
    let order = plan.order().unwrap_or_default();
    let numbers = steps::numbers(&order);
    let mut by_kind: BTreeMap<&str, Vec<&CrashResult>> = BTreeMap::new();
    for crash in crashes.iter().filter(|crash| crash.violations.is_empty()) {
        by_kind.entry(action_kind(&crash.after)).or_default().push(crash);
    }
    for crash in crashes {
        let similar =
            by_kind.get_mut(action_kind(&crash.after)).filter(|_| crash.violations.is_empty());
        match similar {
            // Already included in the summary at the first crash of this kind.
            Some(similar) if similar.is_empty() => {}
            Some(similar) if similar.len() > MAX_SIMILAR => {
                write_crash_group(text, (plan, &numbers), &std::mem::take(similar));
            }
            _ => write_crash(text, (plan, &numbers), crash),
        }
    }
}

type NumberedPlan<'a> = (&'a Plan, &'a BTreeMap<&'a StepId, usize>);

/// The title of the step before a crash.
fn title<'a>((plan, _): NumberedPlan<'a>, crash: &'a CrashResult) -> &'a str {
    let step = crash.step.as_ref().and_then(|id| plan.steps.get(id));
    step.map_or(&crash.after, |step| &step.title)
}

fn number_prefix((_, numbers): NumberedPlan<'_>, crashes: &[&CrashResult]) -> String {
    let numbered = crashes.iter().filter_map(|crash| numbers.get(crash.step.as_ref()?).copied());
    let mut numbered: Vec<usize> = numbered.collect();
    numbered.sort_unstable();
    format!("  {:>3}  ", ranges(&numbered))
}

fn write_crash(text: &mut String, plan: NumberedPlan<'_>, crash: &CrashResult) {
    let then = runs(crash.reruns);
    let line = format!("{}: {}; {then}", title(plan, crash), describe_counts(counts(crash)));
    write_wrapped(text, &line, &number_prefix(plan, &[crash]), "       ");
    for violation in &crash.violations {
        write_wrapped(text, &format!("SAFETY RULE VIOLATED: {violation}"), "       ", "       ");
    }
}

/// Summarizes crashes after steps of one kind in one line, with the worst-case counts.
fn write_crash_group(text: &mut String, plan: NumberedPlan<'_>, crashes: &[&CrashResult]) {
    let Some(first) = crashes.first() else { return };
    let most = crashes.iter().fold([0; 6], |most, crash| {
        let counts = counts(crash);
        std::array::from_fn(|at| most[at].max(counts[at]))
    });
    let reruns = crashes.iter().map(|crash| crash.reruns).max().unwrap_or(0);
    let line = format!(
        "{} (and {} similar steps), worst case: {}; {}",
        title(plan, first),
        crashes.len() - 1,
        describe_counts(most),
        runs(reruns)
    );
    write_wrapped(text, &line, &number_prefix(plan, crashes), "       ");
}

/// Formats a number of reruns: `1 more run`, `2 more runs`.
fn runs(number: usize) -> String {
    count(number, "more run")
}

/// The objects added, changed and destroyed, and the restarts, moves and statements started before a crash.
fn counts(CrashResult { changes: leaves, started: begun, .. }: &CrashResult) -> [usize; 6] {
    [
        leaves.created.len(),
        leaves.changed.len(),
        leaves.deleted.len(),
        begun.restarts,
        begun.moves,
        begun.statements,
    ]
}

fn describe_counts(counts: [usize; 6]) -> String {
    let [added, changed, destroyed, restarts, moves, statements] = counts;
    let parts = [
        format!("{added} added"),
        format!("{changed} changed"),
        format!("{destroyed} destroyed"),
        format!("{} started", count(restarts, "restart")),
        format!("{} started", count(moves, "data move")),
        format!("{} sent", count(statements, "statement")),
    ];
    let parts = parts.into_iter().zip(counts).filter(|(_, number)| *number > 0);
    let parts: Vec<String> = parts.map(|(part, _)| part).collect();
    if parts.is_empty() { "only labels or the state changed".to_owned() } else { parts.join(", ") }
}

fn write_trials(text: &mut String, result: &RehearsalResult) {
    text.push('\n');
    for violation in &result.violations {
        write_wrapped(
            text,
            &format!("SAFETY RULE VIOLATED in the fault-free run: {violation}"),
            "",
            "  ",
        );
    }
    if result.is_sample {
        let steps = count(result.crashes.len(), "step");
        write_wrapped(
            text,
            &format!(
                "The plan is large, so only a sample was tested: crashes after {steps}. Use --exhaustive to test \
                 everything, which may take hours."
            ),
            "",
            "",
        );
    }
    let tally = result.tally;
    let broken = result.failures.len();
    if tally.trials > 0 {
        let trials = format!(
            "{} ({} fault types, one per trial, injected at {})",
            count(tally.trials, "additional trial"),
            result.fault_kinds,
            if result.is_sample { "a sample of requests" } else { "every request" }
        );
        let line = match broken {
            0 => format!(
                "No safety rule was violated in {trials}. Each trial needed at most {} to finish.",
                runs(tally.reruns_max)
            ),
            broken => format!("{broken} of {trials} violated a safety rule."),
        };
        write_wrapped(text, &line, "", "");
        if tally.fixed > 0 {
            let line = format!(
                "In {} of these trials, a plan was refused and the suggested fix had to be applied first.",
                tally.fixed
            );
            write_wrapped(text, &line, "", "");
        }
    }
    for failure in result.failures.iter().take(MAX_FAILURES) {
        let fault = |(request, fault): (&usize, &Fault)| {
            format!(
                "{} request {request}{}",
                fault.describe(),
                action_suffix(&failure.report, *request)
            )
        };
        let faults: Vec<String> = failure.faults.iter().map(fault).collect();
        if faults.is_empty() {
            write_wrapped(text, "In the fault-free run:", "", "  ")
        } else {
            write_wrapped(text, &format!("If {}:", faults.join(" and ")), "", "  ")
        }
        for line in &failure.report.violations {
            write_wrapped(text, &truncate(line, MAX_LINE_CHARS), "  ", "    ");
        }
        text.push('\n');
        let is_shown = |line: &&String| !line.contains(" Lease/");
        let journal: Vec<&String> = failure.report.journal.iter().filter(is_shown).collect();
        let omitted = journal.len().saturating_sub(MAX_JOURNAL_LINES);
        for line in journal.iter().take(MAX_JOURNAL_LINES) {
            write_wrapped(text, &truncate(line, MAX_LINE_CHARS), "  ", "    ");
        }
        if omitted > 0 {
            write_wrapped(
                text,
                &format!("{} omitted; use --json to see all", count(omitted, "line")),
                "  ",
                "    ",
            );
        }
    }
}

/// Returns a request's action, formatted to be appended to a message. Empty if the request is not a plan action.
fn action_suffix(report: &TrialReport, request: usize) -> String {
    let action = report.actions.iter().find(|(number, _)| *number == request);
    action.map_or_else(String::new, |(_, action)| format!(", `{action}`"))
}

pub fn json(plan: &Plan, result: &RehearsalResult) -> Value {
    let keys =
        |keys: &BTreeSet<ObjectKey>| keys.iter().map(ToString::to_string).collect::<Vec<_>>();
    let crash = |crash: &CrashResult| {
        json!({
            "after": crash.after,
            "step": crash.step,
            "made": keys(&crash.changes.created),
            "changed": keys(&crash.changes.changed),
            "gone": keys(&crash.changes.deleted),
            "restarts_started": crash.started.restarts,
            "moves_started": crash.started.moves,
            "statements_sent": crash.started.statements,
            "plain_runs": crash.reruns,
            "rules_broken": crash.violations,
        })
    };
    let margin = |margin: &QuorumMargin| {
        let replicas = margin
            .replicas
            .iter()
            .map(|(what, running, total)| json!({ "of": what, "running": running, "all": total }));
        json!({
            "cluster": margin.cluster,
            "domain": margin.domain,
            "ready": margin.ready,
            "all": margin.total,
            "replicas": replicas.collect::<Vec<_>>(),
        })
    };
    json!({
        "format_version": "1.3",
        "stack": plan.stack,
        "purpose": plan.purpose,
        "target": plan.basis.target,
        "steps": plan.steps.len(),
        "simulated_seconds": result.duration.as_secs(),
        "limit_seconds": result.total_timeout.as_secs(),
        "bytes_to_move": plan.summary().bytes_moved,
        "regions": plan.impacts,
        "bytes_to_delete": plan.summary().bytes_deleted,
        "lowest": result.margins.iter().map(margin).collect::<Vec<_>>(),
        "crashes": result.crashes.iter().map(crash).collect::<Vec<_>>(),
        "sample": result.is_sample,
        "trials": result.tally.trials,
        "trials_with_fixes": result.tally.fixed,
        "plain_runs_max": result.tally.reruns_max,
        "rules_broken": result.violations,
        "failures": result.failures.iter().map(|failure| json!({
            "faults": format!("{:?}", failure.faults),
            "rules_broken": failure.report.violations,
            "journal": failure.report.journal,
        })).collect::<Vec<_>>(),
    })
}
