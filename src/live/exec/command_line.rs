//! Keeps the URL of an exec request short. By default, nginx rejects a request line above 8 KB.

use std::borrow::Cow;

/// The most bytes that the arguments may take in a URL, if every byte is percent-encoded.
const QUERY_BYTES_MAX: usize = 4000;

/// Runs the command in the first line of the input. `$1` stands for a newline. A shell reads a pipe
/// one byte at a time, so the command gets the rest of the input.
const LAUNCHER: [&str; 5] =
    ["sh", "-c", r#"IFS= read -r line && eval "exec $line""#, "tsinfra", "\n"];

pub(super) struct CommandLine<'a> {
    pub(super) argv: Vec<&'a str>,
    pub(super) input: Cow<'a, str>,
}

impl<'a> CommandLine<'a> {
    /// Moves the arguments of a long command into its input.
    pub(super) fn new(argv: &'a [String], input: &'a str) -> Self {
        let bytes: usize = argv.iter().map(|word| "&command=".len() + 3 * word.len()).sum();
        if bytes <= QUERY_BYTES_MAX {
            return Self { argv: argv.iter().map(String::as_str).collect(), input: input.into() };
        }
        let quote = |word: &String| {
            format!("'{}' ", word.replace('\'', r"'\''").replace('\n', r#"'"$1"'"#))
        };
        let line: String = argv.iter().map(quote).collect();
        Self { argv: LAUNCHER.into(), input: format!("{line}\n{input}").into() }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn long_command_keeps_its_arguments_and_its_input() {
        let word = "it's \"$1\" `id` $(id) \\\n表 * ".repeat(400);
        let argv = ["sh", "-c", r#"printf '%s|' "$@"; cat"#, "name", &word, ""].map(str::to_owned);
        let line = CommandLine::new(&argv, "first\nsecond");
        assert!(line.argv.concat().len() < 100);
        let mut command = Command::new(line.argv[0]);
        command.args(&line.argv[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(line.input.as_bytes()).unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(output, format!("{word}||first\nsecond"));
    }
}
