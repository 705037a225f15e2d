//! Evaluates the expressions of a stack or module.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use toml::Spanned;
use toml::de::DeValue;
use tsinfra_model::stack::nearest::nearest;

use super::address::ClientAddress;
use super::expression::{StringSegment, split_names, split_segments};
use super::tree::{QUALIFIED_MARKER, TomlNode};
use crate::diagnostics::quoted;
use crate::lookalikes;

/// The maximum size of a stack in bytes, after expanding all modules and expressions.
pub(super) const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The names that expressions can refer to in one stack or module.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpressionScope<'t> {
    /// The input values by name. `None` marks an invalid or missing value whose error was already
    /// reported.
    pub(super) inputs: Inputs<'t>,
    /// The key and value of the current `for_each` entry.
    pub(super) each: Option<(TomlNode<'t>, TomlNode<'t>)>,
    /// The tiers that this stack or module declares.
    pub(super) tiers: BTreeSet<String>,
    /// The prefix of this module's resource names.
    pub(super) prefix: String,
    /// The outputs of the called modules.
    pub(super) modules: BTreeMap<String, BTreeMap<String, TomlNode<'t>>>,
    /// The addresses of this module's clusters. `None` outside `[outputs]`.
    pub(super) clusters: Option<BTreeMap<String, ClientAddress>>,
}

pub(super) type Inputs<'t> = BTreeMap<String, Option<TomlNode<'t>>>;

/// An error message and its fix, or `None` if the error was already reported.
type EvalError = Option<(String, String)>;

fn eval_error(message: String, help: impl Into<String>) -> EvalError {
    Some((message, help.into()))
}

impl<'t> ExpressionScope<'t> {
    /// Evaluates the `${...}` expressions in a string. If the whole string is one expression, the
    /// result keeps its own type, such as integer, and comes with the span where the value was set.
    pub(super) fn evaluate(
        &self,
        text: &str,
    ) -> Result<(DeValue<'t>, Option<Range<usize>>), EvalError> {
        let unclosed = || {
            let help =
                "close the expression, as in `${inputs.NAME}`. For a literal `${`, use `$${`";
            eval_error(format!("unclosed `${{` in {}", quoted(text)), help)
        };
        let segments = split_segments(text).ok_or_else(unclosed)?;
        if let [StringSegment::Expression(expression)] = segments[..] {
            let node = self.resolve(expression)?.into_owned();
            let span = Some(node.span()).filter(|span| span.end > 0);
            return Ok((node.into_inner(), span));
        }
        let mut result = String::new();
        for segment in segments {
            match segment {
                StringSegment::Text(text) => result.push_str(text),
                StringSegment::Expression(expression) => {
                    let value = self.resolve(expression)?;
                    result.push_str(
                        &scalar_to_string(value.get_ref())
                            .ok_or_else(|| not_a_scalar(expression))?,
                    );
                }
            }
            // The caller rejects a string of this size, so stop early.
            if result.len() > BYTES_MAX {
                break;
            }
        }
        Ok((DeValue::String(result.into()), None))
    }

    fn resolve(&self, expression: &str) -> Result<Cow<'_, TomlNode<'t>>, EvalError> {
        let expression = &lookalikes::to_ascii(expression);
        let names = split_names(expression);
        let (root, rest): (Option<&TomlNode<'t>>, &[&str]) = match names.as_slice() {
            ["inputs", name, rest @ ..] => {
                let value = self.inputs.get(*name);
                let value = value.ok_or_else(|| unknown_name("input", name, self.inputs.keys()))?;
                (Some(value.as_ref().ok_or(None)?), rest)
            }
            ["each", "key"] => (self.each.as_ref().map(|(key, _)| key), &[]),
            ["each", "value", rest @ ..] => (self.each.as_ref().map(|(_, value)| value), rest),
            ["storage", tier] if self.tiers.contains(*tier) => {
                return Ok(Cow::Owned(self.tier_reference(tier)));
            }
            ["storage", tier] => return Err(unknown_name("storage tier", tier, self.tiers.iter())),
            ["cluster", name, attribute] => {
                return self.cluster_attribute(name, attribute).map(Cow::Owned);
            }
            ["module", module, "outputs", name, rest @ ..] => {
                let outputs = self.modules.get(*module);
                let outputs =
                    outputs.ok_or_else(|| unknown_name("module", module, self.modules.keys()))?;
                (
                    Some(
                        outputs
                            .get(*name)
                            .ok_or_else(|| unknown_name("output", name, outputs.keys()))?,
                    ),
                    rest,
                )
            }
            _ => return Err(invalid_reference(expression)),
        };
        let mut node = root.ok_or_else(|| {
            let help = "`each.key` and `each.value` are available only in the `inputs` of a \
                        module that has `for_each`";
            eval_error(format!("{} is not available here", quoted(expression)), help)
        })?;
        for name in rest {
            let DeValue::Table(table) = node.get_ref() else {
                return Err(invalid_reference(expression));
            };
            node = table.get(*name).ok_or_else(|| {
                let keys: Vec<String> = table.keys().map(|key| key.get_ref().to_string()).collect();
                unknown_name("key", name, keys.iter())
            })?;
        }
        Ok(Cow::Borrowed(node))
    }

    fn cluster_attribute(&self, name: &str, attribute: &str) -> Result<TomlNode<'t>, EvalError> {
        let clusters = self.clusters.as_ref().ok_or_else(|| {
            let help = "a cluster's address is available only in the `[outputs]` of the module \
                        that declares the cluster";
            eval_error(
                format!("{} is not available here", quoted(&format!("cluster.{name}.{attribute}"))),
                help,
            )
        })?;
        let cluster =
            clusters.get(name).ok_or_else(|| unknown_name("cluster", name, clusters.keys()))?;
        let value = cluster.attribute(attribute).ok_or_else(|| {
            eval_error(
                format!("unknown cluster attribute {}", quoted(attribute)),
                "use `address`, `host` or `port`",
            )
        })?;
        Ok(Spanned::new(0..0, value))
    }

    /// Returns the fully qualified name of one of this module's tiers.
    fn tier_reference(&self, name: &str) -> TomlNode<'t> {
        let qualified = format!("{QUALIFIED_MARKER}{}{name}", self.prefix);
        Spanned::new(0..0, DeValue::String(qualified.into()))
    }

    /// Converts a pool's tier reference to the tier's fully qualified name.
    pub(super) fn qualify_tier(&self, tier: &mut String) {
        if let Some(qualified) = tier.strip_prefix(QUALIFIED_MARKER) {
            *tier = qualified.to_owned();
        } else if self.tiers.contains(tier) {
            *tier = format!("{}{tier}", self.prefix);
        }
    }
}

fn scalar_to_string(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.trim_start_matches(QUALIFIED_MARKER).to_owned()),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
            .ok()
            .map(|number| number.to_string()),
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn not_a_scalar(expression: &str) -> EvalError {
    let message =
        format!("cannot interpolate {} into a string: it is a list or a table", quoted(expression));
    eval_error(message, "use the expression as the whole value, with no characters around it")
}

fn invalid_reference(expression: &str) -> EvalError {
    let help = "use `inputs.NAME`, `storage.TIER` or `module.NAME.outputs.NAME`. With `for_each`, \
                you can also use `each.key` and `each.value`";
    eval_error(format!("invalid reference {}", quoted(expression)), help)
}

fn unknown_name<'a>(
    kind: &str,
    name: &str,
    known: impl Iterator<Item = &'a String> + Clone,
) -> EvalError {
    let help = match nearest(name, known.clone().map(String::as_str)) {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None => {
            let all: Vec<String> = known.take(20).map(|name| format!("`{name}`")).collect();
            if all.is_empty() {
                format!("no {kind}s are defined here")
            } else {
                format!("the available {kind}s are {}", all.join(", "))
            }
        }
    };
    eval_error(format!("unknown {kind} {}", quoted(name)), help)
}
