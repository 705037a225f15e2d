//! Parses a `patch` into JSON, and checks every field against its Kubernetes type.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};
use tsinfra_model::k8s::patch::{FieldShape, PatchTarget};
use tsinfra_model::stack::nearest::nearest;

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::keys::normalize_name;
use crate::reader::Value;

/// The lists whose items are merged by a key, each with that key.
const LIST_KEYS: [(&str, &str); 9] = [
    ("containers", "name"),
    ("initContainers", "name"),
    ("env", "name"),
    ("volumes", "name"),
    ("imagePullSecrets", "name"),
    ("volumeMounts", "mountPath"),
    ("volumeDevices", "devicePath"),
    ("hostAliases", "ip"),
    ("topologySpreadConstraints", "topologyKey"),
];

/// Reads the values inside one `patch` table.
#[derive(Clone, Copy)]
pub(super) struct PatchReader {
    target: PatchTarget,
    /// The length of the key path of the `patch` table.
    root: usize,
}

impl PatchReader {
    pub(super) fn new(target: PatchTarget, patch: &Value<'_>) -> Self {
        Self { target, root: patch.path().len() }
    }

    /// Converts a top-level field of the patch to JSON. Returns `None` if the field has an error,
    /// or lacks a required key.
    pub(super) fn read_complete(self, value: &Value<'_>) -> Option<Json> {
        let field = self.read_field(value).filter(|_| value.is_valid())?;
        let (name, table) = value.path().split_last()?;

        for missing in self.target.missing_fields(&json!({ name: field })) {
            let path = Vec::from_iter(table.iter().chain(&missing).map(String::as_str));
            let (key, title) = (path.last().unwrap_or(&""), self.target.title());
            let error =
                StackError::new(format!("missing required key `{key}` in the {title} patch"))
                    .label(value.findings().value_span(&path), format!("missing `{key}`"))
                    .help(format!("add `{key}`"));
            value.report(error.code(ErrorCode::MissingKey));
        }
        value.is_valid().then_some(field)
    }

    fn read_field(self, value: &Value<'_>) -> Option<Json> {
        match self.target.shape_at(value.path().get(self.root..)?) {
            FieldShape::Object(fields) => Some(self.read_object(self.known_entries(value, fields))),
            FieldShape::Map => Some(self.read_object(value.named_entries())),
            FieldShape::List => Some(self.read_list(value)),
            FieldShape::Text | FieldShape::IntegerOrText if value.is_text() => {
                value.scalar().map(Json::from)
            }
            // Reports the wrong type.
            FieldShape::Text => value.text().map(Json::from),
            FieldShape::Bool => value.boolean().map(Json::from),
            FieldShape::Integer(max) => read_integer(value, max),
            FieldShape::IntegerOrText => read_integer(value, i32::MAX.into()),
            FieldShape::Quantity => {
                value.any_quantity().map(|quantity| json!(quantity.to_string()))
            }
            FieldShape::Unsupported => {
                let message = format!("{} is set only by Kubernetes", value.name());
                value.report_invalid(message, "not allowed", "remove the key");
                None
            }
        }
    }

    fn read_object(self, entries: Vec<(String, Value<'_>)>) -> Json {
        let fields = entries.into_iter();
        let fields = fields.filter_map(|(key, value)| Some((key, self.read_field(&value)?)));
        Map::from_iter(fields).into()
    }

    fn read_list(self, list: &Value<'_>) -> Json {
        let key =
            LIST_KEYS.iter().find(|(name, _)| list.path().last().is_some_and(|last| last == name));

        let (mut items, mut seen) = (Vec::new(), BTreeSet::new());
        for value in list.list() {
            let Some(item) = self.read_field(&value) else { continue };
            if let Some((name, key)) = key
                && let Some(id) = item[key].as_str().filter(|id| !seen.insert((*id).to_owned()))
            {
                let message = format!("`{name}` has two entries with the {key} {}", quoted(id));
                value.report_invalid(message, "duplicate", "merge the two entries");
            }
            items.push(item);
        }
        items.into()
    }

    /// Returns the entries of a table whose keys are among `fields`, and reports the other keys.
    pub(super) fn known_entries<'a>(
        self,
        table: &Value<'a>,
        fields: &[&'static str],
    ) -> Vec<(String, Value<'a>)> {
        let entries = table.named_entries().into_iter();
        let (known, unknown): (Vec<_>, Vec<_>) =
            entries.partition(|(key, _)| fields.contains(&key.as_str()));

        for (key, value) in unknown {
            let title = self.target.title();
            let error =
                StackError::new(format!("unknown key {} in the {title} patch", quoted(&key)))
                    .label(value.key_span(), "unknown key")
                    .help(self.unknown_key_help(&key, fields));
            value.report(error.code(ErrorCode::UnknownKey));
        }
        known
    }

    fn unknown_key_help(self, key: &str, fields: &[&'static str]) -> String {
        let same =
            fields.iter().copied().find(|field| normalize_name(field) == normalize_name(key));
        if let Some(field) = same.or_else(|| nearest(key, fields.iter().copied())) {
            return format!("did you mean `{field}`?");
        }
        if key.starts_with('$') {
            return format!(
                "remove the key. A {} patch can add and change fields, but does not support \
                 directives",
                self.target.title()
            );
        }

        let in_spec = self.target.shape_at(&["spec".to_owned(), key.to_owned()]);
        if fields.contains(&"spec") && in_spec != FieldShape::Unsupported {
            return format!("use `spec.{key}`");
        }
        format!("the valid keys are `{}`", fields.join("`, `"))
    }
}

fn read_integer(value: &Value<'_>, max: i64) -> Option<Json> {
    value.number_in(0..=max, "use an integer in this range").map(Json::from)
}
