//! `tsinfra explain`.

use std::path::PathBuf;

use clap::Args;

use super::args::TargetOptions;
use super::exit::{Exit, Failure};
use super::screen::Screen;
use super::{show, source};
use crate::desired;
use crate::observed::Observed;
use crate::plan::rule::Rule;
use crate::plan::selection::Address;
use crate::planner::facts::parts;
use crate::render;
use crate::stack::diagnostics::Code;
use crate::stack::language::{self, Entry};
use crate::stack::nearest::nearest;

pub(super) const EXAMPLES: &str = "\
Examples:
  tsinfra explain nodes                                      a key, wherever it stands
  tsinfra explain storage.reclaim                            a key of one table
  tsinfra explain cluster.history.pool.data stack.toml       what a pool becomes in Kubernetes
  tsinfra explain quorum                                     a refusal, by the word a plan shows";

/// Options of `explain`.
#[derive(Debug, Args)]
pub(super) struct ExplainOptions {
    /// A key, an address, or the word of a mistake or refusal
    #[arg(value_name = "KEY|ADDRESS|CODE")]
    what: String,
    /// Stack file, for an address in it
    #[arg(value_name = "STACK", env = "TSINFRA_STACK", default_value = "stack.toml")]
    stack: PathBuf,
}

/// Says all that goes by that name.
pub(super) fn run(
    options: &ExplainOptions,
    target: &TargetOptions,
    screen: &Screen,
) -> Result<Exit, Failure> {
    let mut tables = language::stack();
    tables.extend(language::module().into_iter().filter(|key| key.name == "outputs"));
    let entries = language::entries(&tables);
    let mut meant = language::meant(&entries, &options.what);
    let is_new = |entry: &Entry| !meant.iter().any(|other| other.path == entry.path);
    let called: Vec<Entry> =
        language::called(&entries, &options.what).into_iter().filter(is_new).collect();
    meant.extend(called);
    let mut pages = keys(&meant);
    pages.extend(
        language::topic(&options.what).map(|about| render::explain::topic(&options.what, about)),
    );
    let is_it = |word: &str| word.eq_ignore_ascii_case(options.what.trim_matches(['(', ')', '`']));
    let codes = Code::ALL.into_iter().filter(|code| is_it(code.word()));
    pages.extend(codes.map(render::explain::code));
    let rules = Rule::ALL.iter().filter(|rule| is_it(rule.word()));
    pages.extend(rules.map(|rule| render::explain::rule(*rule)));
    if pages.is_empty() {
        pages = keys(&language::about(&entries, &options.what));
    }
    if pages.is_empty() {
        let address: Address =
            options.what.parse().map_err(|_| unknown(&options.what, &entries))?;
        pages.push(part(&address, options, target, screen)?);
    }
    screen.print(&pages.join("\n"));
    Ok(Exit::Done)
}

/// A page for each key; one that stands in several places is told once.
fn keys(meant: &[Entry]) -> Vec<String> {
    let mut same: Vec<Vec<&Entry>> = Vec::new();
    for entry in meant {
        let is_same = |of: &&mut Vec<&Entry>| {
            (of[0].key.about, of[0].key.engine) == (entry.key.about, entry.key.engine)
        };
        match same.iter_mut().find(is_same) {
            Some(of) => of.push(entry),
            None => same.push(vec![entry]),
        }
    }
    same.iter().map(|entries| render::explain::key(entries)).collect()
}

/// What an address of a stack becomes.
fn part(
    address: &Address,
    options: &ExplainOptions,
    target: &TargetOptions,
    screen: &Screen,
) -> Result<String, Failure> {
    let stack = show::as_new(&source::stack(&options.stack, target)?.stack, screen);
    let seen = Observed::default();
    let desired = desired::lower(&stack, &seen);
    let parts = parts::parts(&stack, &desired, &seen);
    let is_of_it = |key| parts.get(key).is_some_and(|part| address.names(key, part));
    let objects = desired.objects.iter().filter(|(key, _)| is_of_it(*key));
    let objects: Vec<_> = objects.map(|(key, object)| (key, object.summary.as_str())).collect();
    if objects.is_empty() {
        let what = format!("{} has no {address}", options.stack.display());
        return Err(Failure::new(what, "`tsinfra show` lists what it has"));
    }
    Ok(render::explain::part(&address.to_string(), &objects))
}

fn unknown(what: &str, entries: &[Entry]) -> Failure {
    let words = entries.iter().map(|entry| entry.key.name);
    let words = words.chain(Code::ALL.map(Code::word)).chain(Rule::ALL.iter().map(|it| it.word()));
    let last = what.rsplit('.').next().unwrap_or(what);
    let help = match nearest(last, words) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => {
            "the keys of a stack are in docs/stack.md, the words of refusals in docs/refusals.md"
                .to_owned()
        }
    };
    Failure::new(format!("nothing in a stack or a plan is called `{what}`"), help)
}
