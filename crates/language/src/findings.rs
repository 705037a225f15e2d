//! The errors found while reading a stack, the span of every key and value, and the values that are
//! invalid.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::diagnostics::{ErrorCode, StackError};

/// The keys from the root table to a value.
pub(super) type KeyPath = Vec<String>;

#[derive(Clone, Debug)]
pub(super) struct KeySpans {
    pub(super) key: Range<usize>,
    pub(super) value: Range<usize>,
}

/// Collects errors during parsing and validation, and suppresses errors that follow from earlier
/// ones.
///
/// Every value that is being read holds a reference to the log, so the log has interior mutability.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorLog {
    errors: RefCell<Vec<StackError>>,
    spans: RefCell<BTreeMap<KeyPath, KeySpans>>,
    invalid_paths: RefCell<BTreeSet<KeyPath>>,
    /// The spans affected by TOML syntax errors. Further errors inside these spans are not
    /// reported.
    suppressed_spans: RefCell<Vec<Range<usize>>>,
    /// Whether a syntax error may have affected the rest of the file.
    has_unrecovered_error: Cell<bool>,
    /// The start offsets of values that come from an input's default.
    defaults: RefCell<BTreeSet<usize>>,
}

impl ErrorLog {
    /// Reports a syntax error that parsing could not skip. Suppresses later errors in `span`, and
    /// all later conflict errors.
    pub(super) fn report_unrecovered_syntax(&self, error: StackError, span: Range<usize>) {
        self.suppressed_spans.borrow_mut().push(span);
        self.has_unrecovered_error.set(true);
        self.errors.borrow_mut().push(error.code(ErrorCode::Toml));
    }

    /// Reports a syntax error that was blanked out before the rest of the file was parsed.
    pub(super) fn report_recovered_syntax(&self, error: StackError) {
        self.errors.borrow_mut().push(error.code(ErrorCode::Toml));
    }

    /// Suppresses errors in a span that holds a placeholder for broken input.
    pub(super) fn suppress(&self, span: Range<usize>) {
        self.suppressed_spans.borrow_mut().push(span);
    }

    /// Reports an error, and marks the value at `path` as invalid.
    pub(super) fn report_invalid(&self, path: &[String], error: StackError) {
        self.mark_invalid(path);
        self.report(error);
    }

    /// Reports an error without marking any value as invalid, for example for an unknown key.
    pub(super) fn report(&self, error: StackError) {
        let start = error.labels.first().map_or(0, |label| label.span.start);
        if !self.suppressed_spans.borrow().iter().any(|span| span.contains(&start)) {
            self.errors.borrow_mut().push(error);
        }
    }

    /// Reports an error in the use of a module or an input.
    pub(super) fn report_module_error(&self, error: StackError) {
        self.report(error.code(ErrorCode::Module));
    }

    /// Reports a missing value or a conflict between values. Does nothing after a syntax error that
    /// parsing could not skip, because the syntax error may be the cause.
    pub(super) fn report_conflict(&self, error: StackError) {
        if !self.has_unrecovered_error.get() {
            let code =
                if error.code == ErrorCode::default() { ErrorCode::Conflict } else { error.code };
            self.errors.borrow_mut().push(error.code(code));
        }
    }

    /// Marks the value at `path` as invalid, so that later checks skip it.
    pub(super) fn mark_invalid(&self, path: &[String]) {
        self.invalid_paths.borrow_mut().insert(path.to_vec());
    }

    /// Returns whether the value at exactly this path is invalid or was reported as missing.
    pub(super) fn is_invalid_at(&self, path: &[String]) -> bool {
        self.invalid_paths.borrow().contains(path)
    }

    pub(super) fn mark_valid(&self, path: &[String]) {
        self.invalid_paths.borrow_mut().remove(path);
    }

    pub(super) fn without_errors(&self) -> Self {
        Self { errors: RefCell::default(), ..self.clone() }
    }

    /// Records those `errors` that also occur, with the same position and message, in every list in
    /// `others`.
    pub(super) fn add_common(&self, errors: Vec<StackError>, others: &[Vec<StackError>]) {
        let dedup_key = |error: &StackError| {
            let start = error.labels.first().map(|label| label.span.start);
            (start, error.message.clone())
        };
        let others: Vec<BTreeSet<_>> =
            others.iter().map(|list| list.iter().map(dedup_key).collect()).collect();
        let is_common =
            |error: &StackError| others.iter().all(|list| list.contains(&dedup_key(error)));
        self.errors.borrow_mut().extend(errors.into_iter().filter(is_common));
    }

    /// Returns whether `path`, its ancestors and its descendants are all valid.
    pub(super) fn is_valid(&self, path: &[&str]) -> bool {
        self.is_path_valid(&to_key_path(path))
    }

    /// Like [`Self::is_valid`], for an owned path.
    pub(super) fn is_path_valid(&self, path: &[String]) -> bool {
        let invalid_paths = self.invalid_paths.borrow();
        let next = invalid_paths.range(path.to_vec()..).next();
        next.is_none_or(|invalid| !invalid.starts_with(path)) && self.is_path_reachable(path)
    }

    /// Returns whether `path` and its ancestors are valid. Its descendants may have errors.
    pub(super) fn is_reachable(&self, path: &[&str]) -> bool {
        self.is_path_reachable(&to_key_path(path))
    }

    /// Like [`Self::is_reachable`], for an owned path.
    pub(super) fn is_path_reachable(&self, path: &[String]) -> bool {
        (0..=path.len()).all(|end| !self.invalid_paths.borrow().contains(&path[..end]))
    }

    /// Records that the value at this span comes from an input's default.
    pub(super) fn record_default(&self, span: Range<usize>) {
        self.defaults.borrow_mut().insert(span.start);
    }

    /// Returns whether the value at this span comes from an input's default.
    pub(super) fn is_default(&self, span: &Range<usize>) -> bool {
        self.defaults.borrow().contains(&span.start)
    }

    pub(super) fn record_spans(&self, path: &[String], spans: KeySpans) {
        self.spans.borrow_mut().insert(path.to_vec(), spans);
    }

    /// Returns the span of the value at `path`, or of the nearest enclosing table.
    pub(super) fn value_span(&self, path: &[&str]) -> Range<usize> {
        self.nearest_spans(path).map_or(0..0, |spans| spans.value)
    }

    pub(super) fn is_set(&self, path: &[&str]) -> bool {
        self.spans.borrow().contains_key(&to_key_path(path))
    }

    /// Returns the span of the key at `path`, or of the nearest enclosing table's key.
    pub(super) fn key_span(&self, path: &[&str]) -> Range<usize> {
        self.nearest_spans(path).map_or(0..0, |spans| spans.key)
    }

    fn nearest_spans(&self, path: &[&str]) -> Option<KeySpans> {
        let mut path = to_key_path(path);
        loop {
            if let Some(spans) = self.spans.borrow().get(&path) {
                return Some(spans.clone());
            }
            path.pop()?;
        }
    }

    pub(super) fn into_errors(self) -> Vec<StackError> {
        self.errors.into_inner()
    }
}

fn to_key_path(path: &[&str]) -> KeyPath {
    path.iter().map(|key| (*key).to_owned()).collect()
}
