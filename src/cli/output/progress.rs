//! Displays the progress of an apply: spinners on a terminal, plain lines elsewhere, or JSON lines.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use crate::apply::event::{ReplanEvent, StepEvent, StepEventKind};
use crate::apply::lock_guard::LockEvent;
use crate::cli::output::screen::Screen;
use crate::live::LogLevel;
use crate::plan::Plan;
use crate::plan::step::StepId;
use crate::render::text::{WIDTH, wrap_progress};
use crate::render::{events, json, outcome};

const TICK_INTERVAL: Duration = Duration::from_millis(120);

/// How often plain output repeats a waiting step's message if the message has not changed.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// How often plain output repeats a waiting step's message if only the numbers in the message have
/// changed.
const COUNTER_INTERVAL: Duration = Duration::from_secs(10);

/// The terminal columns that a progress bar reserves for its spinner, elapsed time and ellipsis.
const BAR_MARGIN: usize = 12;

/// The maximum number of progress bars. Each bar uses a thread, and hundreds of steps may be
/// waiting.
const BARS_MAX: usize = 16;

/// The progress bar of a running step.
pub(crate) struct StepBar {
    bar: ProgressBar,
    /// The last reason for waiting that was printed in full above the bars.
    printed: Option<String>,
}

pub(crate) enum ProgressDisplay<'a> {
    /// One JSON object per line.
    Json(&'a Screen),
    /// One line per event. A waiting step's unchanged message is repeated every minute, to show
    /// that the apply is still running.
    Lines(&'a Screen, RefCell<BTreeMap<StepId, (StepEventKind, Duration)>>),
    /// A spinner for each running step. Finished steps scroll away above the spinners.
    Bars(Screen, MultiProgress, RefCell<BTreeMap<StepId, StepBar>>),
}

impl<'a> ProgressDisplay<'a> {
    pub(crate) fn new(screen: &'a Screen, json: bool) -> Self {
        if json {
            Self::Json(screen)
        } else if std::io::stdout().is_terminal() && !is_logging_to_terminal(screen) {
            let draw = indicatif::ProgressDrawTarget::stdout();
            Self::Bars(*screen, MultiProgress::with_draw_target(draw), RefCell::default())
        } else {
            Self::Lines(screen, RefCell::default())
        }
    }

    /// Reports which process holds the stack's lock while tsinfra waits, or held the lock before
    /// tsinfra took it over.
    pub(crate) fn report_lock(&self, event: &LockEvent) {
        let (text, value) = match event {
            LockEvent::Waiting(lock) => (outcome::lock_wait(lock), json::lock_wait(lock)),
            LockEvent::TakenOver(lock) => (outcome::taken_over(lock), json::lock_taken_over(lock)),
        };
        match self {
            Self::Json(screen) => screen.json_line(&value),
            Self::Lines(screen, _) => screen.line(&text),
            Self::Bars(_, multi_bar, _) => print_above(multi_bar, &text),
        }
    }

    /// Reports that the apply continues with a new plan, or why it cannot.
    pub(crate) fn report_replan(&self, event: ReplanEvent<'_>) {
        let text = outcome::resume_note(event);
        match self {
            Self::Json(screen) => {
                screen.json_line(&json::delay_message(&text));
                if let ReplanEvent::Resumed { plan, .. } = event {
                    screen.json_line(&json::planned(plan));
                }
            }
            Self::Lines(screen, _) => screen.line(&text),
            Self::Bars(_, multi_bar, _) => print_above(multi_bar, &text),
        }
    }

    pub(crate) fn report_delay(&self, reason: &str) {
        match self {
            Self::Json(screen) => screen.json_line(&json::delay_message(reason)),
            Self::Lines(screen, _) => screen.note(reason),
            Self::Bars(_, multi_bar, _) => print_above(multi_bar, reason),
        }
    }

    /// Clears the progress bars, so that normal output can follow.
    pub(crate) fn finish(self) {
        if let Self::Bars(screen, multi_bar, _) = self {
            // Ignore errors from a closed terminal.
            let _ = multi_bar.clear();
            screen.line("");
        }
    }

    pub(crate) fn report_event(&self, plan: &Plan, event: &StepEvent) {
        match self {
            Self::Json(screen) => screen.json_line(&json::event(plan, event)),
            Self::Lines(screen, printed) => {
                if events::should_print(plan, event) && is_due(&mut printed.borrow_mut(), event) {
                    screen.line(&events::line_within(plan, event, screen.paint, width()));
                }
            }
            Self::Bars(screen, multi_bar, bars) => {
                update_bars(screen, multi_bar, bars, plan, event)
            }
        }
    }
}

/// Prints a line above the progress bars.
fn print_above(multi_bar: &MultiProgress, text: &str) {
    // The terminal may have gone away; the apply must not stop for that.
    let _ = multi_bar.println(text);
}

/// Returns the line width, at most the terminal's. A terminal would wrap longer lines in the middle
/// of a word.
fn width() -> usize {
    let terminal = terminal_size::terminal_size_of(std::io::stdout());
    terminal.map_or(WIDTH, |(columns, _)| usize::from(columns.0).min(WIDTH))
}

/// Truncates a message at a word boundary to fit in a progress bar.
fn truncate(message: &str) -> String {
    let folded = wrap_progress(message, width().saturating_sub(BAR_MARGIN));
    folded.split_once('\n').map_or_else(|| folded.clone(), |(first, _)| format!("{first} ..."))
}

/// True if the debug log goes to the terminal, where progress bars would overwrite the log.
fn is_logging_to_terminal(screen: &Screen) -> bool {
    screen.detail > LogLevel::Off && std::io::stderr().is_terminal()
}

/// True if a step's event is new or is due to be printed again. In that case, the event is also
/// recorded in `printed`.
fn is_due(printed: &mut BTreeMap<StepId, (StepEventKind, Duration)>, event: &StepEvent) -> bool {
    let is_repeat = printed.get(&event.step).is_some_and(|(kind, at)| {
        let elapsed = event.at.saturating_sub(*at);
        *kind == event.kind && elapsed < REPEAT_INTERVAL
            || elapsed < COUNTER_INTERVAL && differs_only_in_numbers(kind, &event.kind)
    });
    if !is_repeat {
        printed.insert(event.step.clone(), (event.kind.clone(), event.at));
    }
    !is_repeat
}

/// True if both events report a waiting step, and their messages are equal apart from digits.
fn differs_only_in_numbers(left: &StepEventKind, right: &StepEventKind) -> bool {
    let without_digits =
        |kind: &StepEventKind| events::waiting("", kind).replace(|c: char| c.is_ascii_digit(), "");
    let is_wait = |kind: &StepEventKind| matches!(kind, StepEventKind::Waiting { .. });
    is_wait(left) && is_wait(right) && without_digits(left) == without_digits(right)
}

fn update_bars(
    screen: &Screen,
    multi_bar: &MultiProgress,
    bars: &RefCell<BTreeMap<StepId, StepBar>>,
    plan: &Plan,
    event: &StepEvent,
) {
    let mut bars = bars.borrow_mut();
    let title = events::title(plan, event);
    let is_running = matches!(event.kind, StepEventKind::Started | StepEventKind::Waiting { .. });
    if is_running && bars.len() < BARS_MAX && !bars.contains_key(&event.step) {
        let bar = multi_bar.add(ProgressBar::new_spinner());
        if let Ok(style) = ProgressStyle::with_template("{spinner} {wide_msg} {elapsed}") {
            bar.set_style(style);
        }
        bar.set_message(truncate(&title));
        bar.enable_steady_tick(TICK_INTERVAL);
        bars.insert(event.step.clone(), StepBar { bar, printed: None });
    }
    match &event.kind {
        StepEventKind::Started => {}
        StepEventKind::Waiting { why, .. } => {
            if let Some(StepBar { bar, printed }) = bars.get_mut(&event.step) {
                let message = events::waiting(&title, &event.kind);
                // Print the reason in full if the bar would truncate it.
                let reason = why.first().filter(|_| truncate(&message) != message);
                if reason.is_some() && reason != printed.as_ref() {
                    *printed = reason.cloned();
                    print_above(multi_bar, &wrap_progress(&message, width()));
                }
                bar.set_message(truncate(&message));
            }
        }
        StepEventKind::Warning { .. } => {
            print_above(multi_bar, &events::line_within(plan, event, screen.paint, width()));
        }
        StepEventKind::Done { .. } | StepEventKind::Failed { .. } => {
            if let Some(StepBar { bar, .. }) = bars.remove(&event.step) {
                bar.finish_and_clear();
            }
            let line = events::line_within(plan, event, screen.paint, width());
            print_above(multi_bar, &line);
        }
    }
}
