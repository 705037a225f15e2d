//! Modules: reusable clusters and storage tiers that are defined in their own directory and
//! parameterized by inputs.
//!
//! Before a stack is validated, each `[module.NAME]` table is replaced by the module's
//! declarations, under names such as `site-b.main`. Every value keeps a span in [`Sources`], so an
//! error shows both its own location and the module call.

mod address;
mod call;
mod input_spec;
pub mod expression;
mod files;
mod external_inputs;
mod page;
mod scope;
pub mod source;
mod tables;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use address::{ClientAddress, StackLocation};
use call::ModuleCall;
pub use external_inputs::ExternalInput;
pub(super) use external_inputs::input_names;
use files::ModuleText;
pub use files::{FILE, ModuleFiles, ReadContext, no_fetch};
pub use page::reference_page;
use scope::{BYTES_MAX, ExpressionScope, Inputs};
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use tree::TomlNode;
use tsinfra_model::wording::summarize_names;

use crate::diagnostics::{Sources, StackError, quoted};
use crate::findings::ErrorLog;
use crate::syntax::parse_errors;

const DEPTH_MAX: usize = 16;

const INSTANCES_MAX: usize = 10_000;

/// The number of invalid expressions at which evaluation stops, because each "did you mean" hint
/// searches all names.
const ERRORS_MAX: usize = 100;

/// The expanded declarations of a stack or a module.
#[derive(Default)]
struct Declarations<'t> {
    storage: DeTable<'t>,
    clusters: DeTable<'t>,
    moved: Vec<TomlNode<'t>>,
    outputs: BTreeMap<String, TomlNode<'t>>,
}

/// The position of a stack or a module in the tree of module calls.
struct ModuleLevel {
    /// The prefix of the declared names, such as `site-b.`. Empty for the stack itself.
    prefix: String,
    dir: PathBuf,
    /// The directories of this module and its callers, for cycle detection.
    chain: Vec<PathBuf>,
}

/// Returns whether a stack has modules, inputs or expressions to expand.
pub(super) fn needs_expansion(entries: &DeTable<'_>, text: &str) -> bool {
    text.contains("${") || ["module", "inputs"].iter().any(|key| entries.contains_key(*key))
}

/// Expands all modules and expressions in a stack's tables. Also returns the names of the module
/// instances, and the hosts that their outputs refer to.
pub(super) fn expand<'t>(
    mut entries: DeTable<'t>,
    context: &'t ReadContext<'_>,
    files: &'t ModuleFiles,
    sources: &mut Sources,
    findings: &ErrorLog,
) -> (DeTable<'t>, BTreeSet<String>, BTreeMap<String, String>) {
    let mut expander = ModuleExpander {
        files,
        sources,
        findings,
        instance_names: BTreeSet::new(),
        location: StackLocation::read(None),
        output_hosts: BTreeMap::new(),
        size: 0,
        errors: 0,
        is_aborted: false,
    };
    let given = external_inputs::parse_inputs(&context.inputs, &entries, expander.sources);
    let inputs = input_spec::resolve_values(&mut entries, given, &(0..0), findings);
    let level = ModuleLevel { prefix: String::new(), dir: context.dir.clone(), chain: Vec::new() };
    // A stack cannot have outputs. Keep them so that the parser reports the error.
    let outputs = entries.remove_entry("outputs");
    let others =
        ["stack", "target", "backup", "unattended", "jobs"].map(|key| entries.remove_entry(key));
    let scope = ExpressionScope { inputs, ..ExpressionScope::default() };
    for (key, mut value) in others.into_iter().flatten() {
        expander.interpolate(&mut value, &scope);
        entries.insert(key, value);
    }
    expander.location = StackLocation::read(entries.get("stack"));
    let declarations = expander.expand_level(&mut entries, scope.inputs, &level);
    entries.extend(outputs);
    tree::insert_table(&mut entries, "storage", declarations.storage);
    tree::insert_table(&mut entries, "cluster", declarations.clusters);
    if !declarations.moved.is_empty() {
        tree::insert_array(&mut entries, "moved", declarations.moved);
    }
    (entries, expander.instance_names, expander.output_hosts)
}

struct ModuleExpander<'a, 't> {
    files: &'t ModuleFiles,
    sources: &'a mut Sources,
    findings: &'a ErrorLog,
    /// The qualified names of the module instances so far.
    instance_names: BTreeSet<String>,
    location: StackLocation,
    /// The hosts that outputs have referred to so far, by qualified cluster name.
    output_hosts: BTreeMap<String, String>,
    /// The bytes that expansion has added so far.
    size: usize,
    /// The number of invalid expressions so far.
    errors: usize,
    /// True once a size or error limit has stopped module expansion. Ensures that the limit is
    /// reported only once.
    is_aborted: bool,
}

impl<'t> ModuleExpander<'_, 't> {
    /// Expands the tables of a stack or module, including all modules that it calls.
    fn expand_level(
        &mut self,
        entries: &mut DeTable<'t>,
        inputs: Inputs<'t>,
        level: &ModuleLevel,
    ) -> Declarations<'t> {
        let mut storage = tables::take_table(entries, "storage", self.findings);
        let mut clusters = tables::take_table(entries, "cluster", self.findings);
        let mut outputs = tables::take_table(entries, "outputs", self.findings);
        let moved = tables::take_array(entries, "moved", self.findings);
        let tiers = storage.keys().map(|name| name.get_ref().clone().into_owned()).collect();
        let mut scope = ExpressionScope {
            inputs,
            tiers,
            prefix: level.prefix.clone(),
            ..ExpressionScope::default()
        };
        let mut declarations = self.expand_calls(entries, &mut scope, level);
        storage.iter_mut().for_each(|(_, value)| self.interpolate(value, &scope));
        for (_, cluster) in clusters.iter_mut() {
            self.interpolate_cluster(cluster, &scope);
            tree::for_each_tier(cluster, &mut |tier| scope.qualify_tier(tier));
        }
        self.interpolate_outputs(&mut outputs, &clusters, scope);
        declarations.outputs = outputs
            .into_iter()
            .map(|(name, value)| (name.into_inner().into_owned(), value))
            .collect();
        tables::merge_prefixed(&mut declarations.storage, storage, &level.prefix, self.findings);
        tables::merge_prefixed(&mut declarations.clusters, clusters, &level.prefix, self.findings);
        declarations.moved.extend(moved.into_iter().map(|mut entry| {
            tree::prefix_addresses(&mut entry, &level.prefix);
            entry
        }));
        declarations
    }

    /// Replaces all expressions in a module's outputs, which may also refer to the addresses of its
    /// `clusters`.
    fn interpolate_outputs(
        &mut self,
        outputs: &mut DeTable<'t>,
        clusters: &DeTable<'t>,
        mut scope: ExpressionScope<'t>,
    ) {
        let addresses = clusters.iter().map(|(name, cluster)| {
            let qualified = format!("{}{}", scope.prefix, name.get_ref());
            (name.get_ref().to_string(), ClientAddress::new(&qualified, cluster, &self.location))
        });
        scope.clusters = Some(addresses.collect());
        outputs.iter_mut().for_each(|(_, value)| self.interpolate(value, &scope));
        let used =
            scope.clusters.into_iter().flatten().filter(|(_, address)| address.is_used.get());
        self.output_hosts
            .extend(used.map(|(name, address)| (format!("{}{name}", scope.prefix), address.host)));
    }

    /// Expands the module calls in one stack or module. A call that uses another call's outputs is
    /// expanded after that call.
    fn expand_calls(
        &mut self,
        entries: &mut DeTable<'t>,
        scope: &mut ExpressionScope<'t>,
        level: &ModuleLevel,
    ) -> Declarations<'t> {
        let mut declarations = Declarations::default();
        let (ordered, cycle) = call::sort_by_dependency(call::parse_calls(entries, self.findings));
        for call in ordered {
            for instance in self.instances(call, scope) {
                let outputs = self.expand_instance(&instance, level, &mut declarations);
                scope.modules.insert(instance.name, outputs);
            }
        }
        if let Some(first) = cycle.first() {
            let names: Vec<String> = cycle.iter().map(|call| format!("`{}`", call.name)).collect();
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let error = StackError::new("dependency cycle between module outputs")
                .label(
                    first.span.clone(),
                    format!("unresolved modules: {}", summarize_names(&names)),
                )
                .help(
                    "declare the shared value in one module, and pass it to the other module as \
                     an input",
                );
            self.findings.report_module_error(error);
        }
        declarations
    }

    /// Returns the instances of a module call: one, or one per `for_each` entry.
    fn instances(
        &mut self,
        mut call: ModuleCall<'t>,
        scope: &mut ExpressionScope<'t>,
    ) -> Vec<ModuleCall<'t>> {
        let Some(mut each) = call.for_each.take() else {
            call.inputs.values_mut().for_each(|value| self.interpolate(value, scope));
            return vec![call];
        };
        self.interpolate(&mut each, scope);
        let input_size: usize = call
            .inputs
            .iter()
            .map(|(name, input)| name.len() + tree::estimated_size(input.get_ref()))
            .sum();
        let mut instances = Vec::new();
        for (key, value) in call::for_each_entries(&each, self.findings) {
            if self.add_size(input_size, &call.span).is_none() {
                break;
            }
            let text = key.get_ref().as_str().unwrap_or_default().to_owned();
            let mut instance = ModuleCall { name: format!("{}-{text}", call.name), ..call.clone() };
            scope.each = Some((key, value));
            instance.inputs.values_mut().for_each(|value| self.interpolate(value, scope));
            instances.push(instance);
        }
        scope.each = None;
        instances
    }

    /// Expands one module instance into `declarations`, and returns its outputs.
    fn expand_instance(
        &mut self,
        call: &ModuleCall<'t>,
        level: &ModuleLevel,
        declarations: &mut Declarations<'t>,
    ) -> BTreeMap<String, TomlNode<'t>> {
        let none = BTreeMap::new();
        let path = format!("{}{}", level.prefix, call.name);
        if !self.instance_names.insert(path.clone()) {
            let message = format!("duplicate module name {}", quoted(&call.name));
            let error = StackError::new(message).label(call.span.clone(), "used again here");
            self.findings.report_module_error(
                error.help("`for_each` names each instance `NAME-KEY`. Rename one of the modules"),
            );
            return none;
        }
        let Some(source) = &call.source else { return none };
        let dir = match self.files.resolve_dir(&level.dir, source.get_ref()) {
            Ok(dir) => dir,
            Err(reason) => {
                let message = format!("cannot read module {}: {reason}", quoted(&call.name));
                let error = StackError::new(message).label(source.span(), "cannot be read");
                self.findings.report_module_error(error);
                return none;
            }
        };
        let Some((mut entries, span)) = self.read_module(call, &dir, level) else { return none };
        let inputs = input_spec::resolve_values(
            &mut entries,
            call.inputs.clone(),
            &call.span,
            self.findings,
        );
        let mut chain = level.chain.clone();
        chain.push(dir.clone());
        let inner = ModuleLevel { prefix: format!("{path}."), dir, chain };
        let expanded = self.expand_level(&mut entries, inputs, &inner);
        let has_valid_tables =
            ["storage", "cluster", "outputs"].iter().all(|key| self.findings.is_reachable(&[key]));
        if has_valid_tables
            && expanded.clusters.is_empty()
            && expanded.storage.is_empty()
            && expanded.outputs.is_empty()
        {
            let message = format!("module {} is empty", quoted(&call.name));
            let error =
                StackError::new(message).label(span, "no clusters, storage tiers or outputs");
            self.findings.report_conflict(
                error.help("declare clusters or storage tiers as in a stack, or add `outputs`"),
            );
        }
        declarations.storage.extend(expanded.storage);
        declarations.clusters.extend(expanded.clusters);
        declarations.moved.extend(expanded.moved);
        expanded.outputs
    }

    /// Parses a module's file. Returns its tables, and the span of its first byte for errors about
    /// the whole module.
    fn read_module(
        &mut self,
        call: &ModuleCall<'t>,
        dir: &Path,
        level: &ModuleLevel,
    ) -> Option<(DeTable<'t>, Range<usize>)> {
        let span = &call.source.as_ref()?.span();
        let error_at_source = |message: String, label: &str, help: &str| {
            StackError::new(message).label(span.clone(), label).help(help)
        };
        if level.chain.iter().any(|file| file == dir) {
            let message = format!("module {} includes itself", quoted(&call.name));
            let help = "remove one of the `[module.NAME]` tables that form the cycle";
            self.findings.report_module_error(error_at_source(message, "part of the cycle", help));
            return None;
        }
        if level.chain.len() >= DEPTH_MAX || self.instance_names.len() > INSTANCES_MAX {
            let message = if self.instance_names.len() > INSTANCES_MAX {
                format!("the stack has more than {INSTANCES_MAX} module instances")
            } else {
                format!("modules are nested more than {DEPTH_MAX} levels deep")
            };
            self.findings.report_module_error(error_at_source(
                message,
                "limit exceeded here",
                "split the stack into smaller stacks",
            ));
            return None;
        }
        let ModuleText { original: text, normalized } = match self.files.get(dir) {
            Ok(texts) => texts,
            Err(reason) => {
                let message = format!("cannot read module {}: {reason}", quoted(&call.name));
                let help = "set `source` to a directory that contains a `module.toml`, relative \
                            to this file";
                self.findings.report_module_error(error_at_source(message, "cannot be read", help));
                return None;
            }
        };
        self.add_size(text.len(), span)?;
        let start =
            self.sources.add(&dir.join(FILE).display().to_string(), text, Some(call.span.clone()));
        let (document, errors) = DeTable::parse_recoverable(normalized);
        for (error, affected) in parse_errors::describe_errors(normalized, &errors) {
            let error = tree::shift_error(error, start);
            self.findings
                .report_unrecovered_syntax(error, affected.start + start..affected.end + start);
        }
        let entries = tree::shift_table(document.into_inner(), start);
        tables::check_module_tables(&entries, self.findings);
        Some((entries, start..start + text.len().min(1)))
    }

    /// Replaces all expressions in a value with their results.
    fn interpolate(&mut self, node: &mut TomlNode<'t>, scope: &ExpressionScope<'t>) {
        if self.is_aborted {
            return;
        }
        let span = node.span();
        match node.get_mut() {
            DeValue::String(text) if text.contains("${") => match scope.evaluate(text) {
                Ok((value, from)) => {
                    if self.add_size(tree::estimated_size(&value), &span).is_none() {
                        return;
                    }
                    let span = match from {
                        // All entries of a `for_each` share the expression, so the value keeps its
                        // own span.
                        Some(from) if scope.each.is_some() => from,
                        Some(from) => {
                            if self.findings.is_default(&from) {
                                self.findings.record_default(span.clone());
                            }
                            self.sources.record_value_origin(span.start, from);
                            span
                        }
                        None => span,
                    };
                    *node = Spanned::new(span, value);
                }
                Err(eval_error) => {
                    if let Some((message, help)) = eval_error {
                        let error =
                            match scope.each.as_ref().filter(|_| text.contains("each.value")) {
                                Some((key, _)) => {
                                    let entry = quoted(key.get_ref().as_str().unwrap_or_default());
                                    StackError::new(format!(
                                        "in entry {entry} of `for_each`, {message}"
                                    ))
                                    .label(key.span(), "this entry")
                                }
                                None => StackError::new(message),
                            };
                        self.findings.report_module_error(
                            error.label(span.clone(), "invalid expression").help(help),
                        );
                        self.errors += 1;
                        self.is_aborted |= self.errors == ERRORS_MAX;
                    }
                    *node = tree::placeholder(span, self.findings);
                }
            },
            DeValue::Array(items) => {
                items.iter_mut().for_each(|item| self.interpolate(item, scope))
            }
            DeValue::Table(table) => {
                table.iter_mut().for_each(|(_, value)| self.interpolate(value, scope));
            }
            _ => {}
        }
    }

    /// Replaces all expressions in a cluster. TOML has no null, so a key whose expression evaluates
    /// to `{}` is omitted.
    fn interpolate_cluster(&mut self, cluster: &mut TomlNode<'t>, scope: &ExpressionScope<'t>) {
        let DeValue::Table(keys) = cluster.get_mut() else {
            return self.interpolate(cluster, scope);
        };
        for (key, mut value) in std::mem::take(keys) {
            let was_text = value.get_ref().is_str();
            self.interpolate(&mut value, scope);
            if !(was_text && value.get_ref().as_table().is_some_and(DeTable::is_empty)) {
                keys.insert(key, value);
            }
        }
    }

    /// Adds `bytes` to the size of the expanded stack. Returns `None` if the stack is too large or
    /// expansion has already stopped.
    fn add_size(&mut self, bytes: usize, span: &Range<usize>) -> Option<()> {
        self.size = self.size.saturating_add(bytes);
        if self.is_aborted {
            return None;
        }
        if self.size + self.sources.size() > BYTES_MAX {
            self.is_aborted = true;
            let message = format!("the stack exceeds {BYTES_MAX} bytes with its modules expanded");
            let error = StackError::new(message).label(span.clone(), "limit exceeded here");
            self.findings.report_module_error(error.help("split the stack into smaller stacks"));
            return None;
        }
        Some(())
    }
}
