//! The concatenation of a stack's sources: its own file, its modules and external inputs. One
//! offset identifies both a source and a position in it.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::diagnostics::error::{Label, StackError};

/// The concatenated sources, starting with the stack's own file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sources {
    text: String,
    files: Vec<SourceFile>,
    /// Maps the start offset of each `${...}` expression to the span where the expression's value
    /// was set.
    value_origins: BTreeMap<usize, Range<usize>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SourceFile {
    name: String,
    start: usize,
    /// The span of the module call that includes this source.
    used_at: Option<Range<usize>>,
}

impl Sources {
    pub(crate) fn new(name: &str, text: &str) -> Self {
        let file = SourceFile { name: name.to_owned(), start: 0, used_at: None };
        Self { text: text.to_owned(), files: vec![file], value_origins: BTreeMap::new() }
    }

    /// Appends a source and returns its start offset. `used_at` is the module call that includes
    /// it, if any.
    pub(crate) fn add(&mut self, name: &str, text: &str, used_at: Option<Range<usize>>) -> usize {
        self.text.push('\n');
        let start = self.text.len();
        self.text.push_str(text);
        self.files.push(SourceFile { name: name.to_owned(), start, used_at });
        start
    }

    pub(crate) fn record_value_origin(&mut self, expression: usize, value: Range<usize>) {
        self.value_origins.insert(expression, value);
    }

    pub(super) fn has_modules(&self) -> bool {
        self.files.len() > 1
    }

    /// Returns the total length in bytes.
    pub(crate) fn size(&self) -> usize {
        self.text.len()
    }

    pub(super) fn file_at(&self, offset: usize) -> usize {
        self.files.partition_point(|file| file.start <= offset).saturating_sub(1)
    }

    /// Returns the name, start offset and text of a source.
    pub(super) fn file(&self, index: usize) -> (&str, usize, &str) {
        let file = &self.files[index];
        let end = self.files.get(index + 1).map_or(self.text.len(), |next| next.start - 1);
        (&file.name, file.start, &self.text[file.start..end])
    }

    pub(super) fn name(&self) -> &str {
        self.file(0).0
    }

    /// Adds labels to an error for the origin of an invalid value and for the enclosing module
    /// call. Also widens spans to character boundaries, because the parsed text may have had
    /// narrower characters at the same offsets.
    pub(super) fn with_origin_labels(&self, mut error: StackError) -> StackError {
        for label in &mut error.labels {
            label.span.start = self.text.floor_char_boundary(label.span.start);
            label.span.end = self.text.ceil_char_boundary(label.span.end);
        }
        let Some(first) = error.labels.first() else { return error };
        let mut span = first.span.clone();
        // A value may be passed through several modules.
        while let Some(value) =
            self.value_origins.get(&span.start).filter(|value| value.start != span.start)
        {
            let label = "value set here";
            error.labels.push(Label::new(value.clone(), label));
            span = value.clone();
            if error.labels.len() > LABELS_MAX {
                break;
            }
        }
        let call_site = self.files[self.file_at(span.start)].used_at.clone();
        if let Some(call_site) = call_site.filter(|call_site| *call_site != span) {
            error.labels.push(Label::new(call_site, "used here"));
        }
        error
    }

    /// Returns a deduplication key for an error. All instances of a module give the same key for
    /// the same error.
    pub(super) fn dedup_key(&self, error: &StackError) -> (String, Option<usize>, String) {
        let offset = error.labels.first().map(|label| label.span.start);
        let file = offset.map_or(0, |offset| self.file_at(offset));
        let (name, start, _) = self.file(file);
        (name.to_owned(), offset.map(|offset| offset - start), error.message.clone())
    }
}

/// The number of labels on an error above which tracing a value back through module inputs stops.
const LABELS_MAX: usize = 4;
