//! The user's command line, kept so that suggested commands use the same stack file and Kubernetes
//! cluster.

use serde::{Deserialize, Serialize};

use super::Connection;

/// The placeholder for the stack file's path in suggested commands. The planner uses it because
/// only the CLI has the path.
const STACK_PLACEHOLDER: &str = "STACK";

/// The commands that accept `--name` instead of a stack file.
const COMMANDS_WITHOUT_FILE: [&str; 4] = ["status", "history", "pause", "resume"];

const COMMAND_PREFIX: &str = "`tsinfra ";

/// The arguments of a command line that follow-up commands must repeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invocation {
    /// The path of the stack file as typed, or empty if unknown.
    pub file: String,
    /// The options that identify the stack if the command has no stack file.
    #[serde(skip)]
    pub name_args: Vec<String>,
    /// The command that continues the run, if it has its approval from a saved plan.
    #[serde(skip)]
    pub resume_command: Option<String>,
    /// The options that selected the Kubernetes cluster, such as `--sandbox`.
    #[serde(rename = "place", default)]
    pub connection_args: Vec<String>,
    /// The other arguments needed to rerun the command: `--consent`, `--target` and `--exclude`.
    #[serde(rename = "more", default)]
    pub extra_args: Vec<String>,
}

impl Invocation {
    /// Returns the shell-quoted path of the stack file, or `STACK` if it is unknown.
    pub fn stack(&self) -> String {
        if self.file.is_empty() { STACK_PLACEHOLDER.to_owned() } else { quoted(&self.file) }
    }

    /// Expands a template such as `replace STACK db-data-2` into a full command.
    pub fn command(&self, words: &str) -> String {
        let accepts_name = COMMANDS_WITHOUT_FILE.iter().any(|command| words.starts_with(command));
        let file = if accepts_name && !self.name_args.is_empty() {
            Vec::from_iter(self.name_args.iter().map(|word| quoted(word))).join(" ")
        } else {
            self.stack()
        };
        let words = words
            .split(' ')
            .map(|word| if word == STACK_PLACEHOLDER { file.as_str() } else { word });
        let connection_args = self.connection_args.iter().map(|word| quoted(word));
        let words = words.map(str::to_owned).chain(connection_args);
        std::iter::once("tsinfra".to_owned()).chain(words).collect::<Vec<String>>().join(" ")
    }

    /// Expands a template like [`Self::command`], and adds the user's `--consent`, `--target` and
    /// `--exclude` arguments.
    pub fn rerun_command(&self, words: &str) -> String {
        let extra_args = self.extra_args.iter().map(|word| format!(" {}", quoted(word)));
        self.command(&(words.to_owned() + &extra_args.collect::<String>()))
    }

    /// Inserts the stack file and the connection options into a rendered fix, if it takes them.
    pub fn complete(&self, line: &str) -> String {
        match line.strip_prefix("tsinfra ") {
            Some(words) if has_placeholder(words) => self.command(words),
            _ => line.to_owned(),
        }
    }

    /// Explains the placeholder, if it is left in an expanded command.
    pub fn placeholder_note(&self, command: &str) -> Option<String> {
        let is_left = self.file.is_empty() && has_placeholder(command);
        is_left.then(|| {
            format!(
                "The next command needs the stack file. Replace {STACK_PLACEHOLDER} with its path."
            )
        })
    }

    /// Returns whether the command line had `--target` or `--exclude`.
    pub fn is_partial(&self) -> bool {
        self.extra_args.iter().any(|word| ["--target", "--exclude"].contains(&word.as_str()))
    }

    /// Inserts the stack file and connection options into each `tsinfra` command in `text` that
    /// contains `STACK`. Commands without `STACK` stay unchanged, because they are not meant to be
    /// run, or refer to a different stack.
    pub fn expand_commands(&self, text: &str) -> String {
        let mut expanded = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((before, from)) = rest.split_once(COMMAND_PREFIX) {
            let Some((words, after)) = from.split_once('`') else { break };
            let command = if has_placeholder(words) {
                self.command(words)
            } else {
                format!("tsinfra {words}")
            };
            expanded.push_str(&format!("{before}`{command}`"));
            rest = after;
        }
        expanded + rest
    }
}

fn has_placeholder(command: &str) -> bool {
    command.split(' ').any(|word| word == STACK_PLACEHOLDER)
}

/// Builds a kubectl command for the stack's Kubernetes cluster and namespace.
pub(super) fn kubectl(connection: &Connection, namespace: &str, args: &str) -> String {
    let (kubeconfig, context) = match connection {
        Connection::Sandbox => (None, None),
        Connection::Kubernetes { kubeconfig, context } => (kubeconfig.as_ref(), context.as_ref()),
    };
    let option = |name: &str, value: Option<&String>| {
        value.map(|value| format!(" {name} {}", quoted(value))).unwrap_or_default()
    };
    let options = option("--kubeconfig", kubeconfig) + &option("--context", context);
    format!("kubectl{options} -n {namespace} {args}")
}

pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:=@%+,~".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
