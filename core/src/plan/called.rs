//! How the user called tsinfra: whatever it names as the next command is about the same stack in the same place.

use serde::{Deserialize, Serialize};

use super::Connection;

/// What stands for the stack's file in the commands that notes and refusals name: how it was typed only the command line
/// knows.
const STACK: &str = "STACK";

/// What a command begins with in a text.
const COMMAND: &str = "`tsinfra ";

/// What of a command line the next one has to say, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Called {
    /// The stack's file as it was typed; empty where it is not known.
    pub file: String,
    /// Options that chose the place, e.g. `--sandbox`.
    #[serde(default)]
    pub place: Vec<String>,
    /// What else the verb was given that it needs again: consents, and the part that was asked for.
    #[serde(default)]
    pub more: Vec<String>,
}

impl Called {
    /// The stack's file as a command names it.
    pub fn stack(&self) -> String {
        if self.file.is_empty() { STACK.to_owned() } else { quoted(&self.file) }
    }

    /// A whole command, from one that calls the stack's file `STACK`: `replace STACK db-data-2`.
    pub fn command(&self, words: &str) -> String {
        let file = self.stack();
        let words = words.split(' ').map(|word| if word == STACK { file.as_str() } else { word });
        let place = self.place.iter().map(|word| quoted(word));
        let words = words.map(str::to_owned).chain(place);
        std::iter::once("tsinfra".to_owned()).chain(words).collect::<Vec<String>>().join(" ")
    }

    /// The same with what the verb was given besides, so that it asks for the same once more.
    pub fn again(&self, words: &str) -> String {
        let more = self.more.iter().map(|word| format!(" {}", quoted(word)));
        self.command(&(words.to_owned() + &more.collect::<String>()))
    }

    /// Whether only a part of the stack was asked for.
    pub fn is_of_a_part(&self) -> bool {
        self.more.iter().any(|word| ["--target", "--exclude"].contains(&word.as_str()))
    }

    /// A text in which each command about this stack is whole. Others are only spoken of, or are about another stack.
    pub fn completed(&self, text: &str) -> String {
        let mut whole = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((before, from)) = rest.split_once(COMMAND) {
            let Some((words, after)) = from.split_once('`') else { break };
            let is_about_it = words.split(' ').any(|word| word == STACK);
            let command = match is_about_it {
                true => self.command(words),
                false => format!("tsinfra {words}"),
            };
            whole.push_str(&format!("{before}`{command}`"));
            rest = after;
        }
        whole + rest
    }
}

/// A command of kubectl for the place a stack is in.
pub fn kubectl(place: &Connection, namespace: &str, words: &str) -> String {
    let (kubeconfig, context) = match place {
        Connection::Sandbox => (None, None),
        Connection::Kubernetes { kubeconfig, context } => (kubeconfig.as_ref(), context.as_ref()),
    };
    let option = |name: &str, value: Option<&String>| {
        value.map(|value| format!(" {name} {}", quoted(value))).unwrap_or_default()
    };
    let place = option("--kubeconfig", kubeconfig) + &option("--context", context);
    format!("kubectl{place} -n {namespace} {words}")
}

/// A word as a shell takes it.
pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:=@%+,~".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn called(file: &str, place: &[&str]) -> Called {
        let place = place.iter().map(|word| (*word).to_owned()).collect();
        Called { file: file.to_owned(), place, more: Vec::new() }
    }

    #[test]
    fn a_command_says_the_file_and_the_place_as_they_were_typed() {
        let here = called("../my stacks/a.toml", &["--sandbox"]);
        let text = "If so, `tsinfra replace STACK a-0` does it; see `tsinfra adopt`. `tsinfra";
        assert_eq!(
            here.completed(text),
            "If so, `tsinfra replace '../my stacks/a.toml' a-0 --sandbox` does it; see `tsinfra adopt`. `tsinfra"
        );
        let there = called("a.toml", &["--context", "it's"]);
        assert_eq!(there.command("plan STACK"), r"tsinfra plan a.toml --context 'it'\''s'");
        assert_eq!(Called::default().command("plan STACK"), "tsinfra plan STACK");
    }

    #[test]
    fn kubectl_looks_where_the_stack_is() {
        let (kubeconfig, context) = (None, Some("prod eu".to_owned()));
        let place = Connection::Kubernetes { kubeconfig, context };
        let command = kubectl(&place, "tsdb", "describe pod a-0");
        assert_eq!(command, "kubectl --context 'prod eu' -n tsdb describe pod a-0");
    }

    #[test]
    fn what_was_agreed_to_is_said_again() {
        let more = ["--consent", "cluster.db"].map(str::to_owned).to_vec();
        let here = Called { more, ..called("a.toml", &["--sandbox"]) };
        let again = here.again("destroy STACK");
        assert_eq!(again, "tsinfra destroy a.toml --consent cluster.db --sandbox");
    }
}
