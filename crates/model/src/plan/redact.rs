//! Redacts secret values in the displayed parts of a plan. The manifests in the plan's steps keep
//! the real values.

use db_engine::secret::looks_secret;
use serde_json::Value;

use super::{FieldChange, Plan};
use crate::k8s::fields::path::variable_of;
use crate::k8s::object::ANNOTATION_STORED_STACK;
use crate::observed::LiveObject;

const LOG_LINES_MAX: usize = 5;

pub const REDACTED: &str = "(sensitive value)";

/// Redacts the options and URL logins in a command line or a log line. A secret's end is unknown,
/// so the rest of its word is redacted too.
pub fn redact_words(text: &str) -> String {
    let redact_word = |word: &str| {
        let mut options = word.match_indices('=').map(|(at, _)| (&word[..at], &word[at + 1..]));
        let secret = options.find(|(name, value)| looks_secret(name, value));
        let login = word.split_once("://").filter(|(_, rest)| rest.contains('@'));
        match (login, secret) {
            (Some((scheme, _)), None) => format!("{scheme}://{REDACTED}"),
            (Some(_), Some(_)) => REDACTED.to_owned(),
            (None, Some((name, _))) => format!("{name}={REDACTED}"),
            (None, None) => word.to_owned(),
        }
    };
    Vec::from_iter(text.split(' ').map(redact_word)).join(" ")
}

impl Plan {
    /// Replaces the values of environment variables that look like secrets, in all changes and
    /// drift. Also hides the stack that a CronJob stores, which may contain the same values.
    pub fn redact(&mut self) {
        let changed = self.changes.values_mut().flat_map(|change| &mut change.fields);
        let drifted = self.drift.iter_mut().flat_map(|drift| &mut drift.fields);
        for FieldChange { path, before, after, .. } in changed.chain(drifted) {
            if path.contains(ANNOTATION_STORED_STACK) {
                [&mut *before, &mut *after]
                    .into_iter()
                    .flatten()
                    .for_each(|value| *value = REDACTED.into());
            }
            let variable = variable_of(path);
            [before, after].into_iter().flatten().for_each(|value| redact(variable, value));
        }
    }
}

fn redact(variable: Option<&str>, value: &mut Value) {
    match value {
        Value::String(text) if variable.is_some_and(|name| looks_secret(name, text)) => {
            REDACTED.clone_into(text);
        }
        Value::Object(fields) => {
            let name = fields.get("name").and_then(Value::as_str).map(str::to_owned);
            for (key, value) in fields {
                redact(name.as_deref().filter(|_| key == "value"), value);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| redact(None, item)),
        _ => {}
    }
}

/// Returns the last log lines of a container that has failed, as a sentence to append to another.
/// Empty if there are none. The kubelet copies them into the pod's status.
pub fn log_tail(pod: &LiveObject) -> String {
    let ends = pod.as_pod().all_statuses().filter_map(|status| status.last_termination());
    let log = ends.filter(|end| end["exitCode"] != 0).find_map(|end| end["message"].as_str());
    let lines = log.into_iter().flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.collect();
    match &lines[lines.len().saturating_sub(LOG_LINES_MAX)..] {
        [] => String::new(),
        last => {
            let lines = redact_words(&last.join(" | "));
            format!(". Its log ends with: {}", lines.trim_end_matches('.'))
        }
    }
}
