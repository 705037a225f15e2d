//! Accepts familiar argument styles: Terraform's single dash (`-auto-approve`, `-out=FILE`,
//! `-no-color`), kubectl's `-v 8`, `help COMMAND`, and an omitted stack file.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, Command, CommandFactory as _};

use crate::cli::args::Arguments;
use crate::cli::options::DEFAULT_STACK;

/// Terraform options that tsinfra lacks. They are listed so that an error names the entire option
/// instead of its first letter.
const TERRAFORM_ONLY: [&str; 10] = [
    "backup",
    "chdir",
    "compact-warnings",
    "input",
    "lock",
    "parallelism",
    "replace",
    "state",
    "var",
    "var-file",
];

/// Suggests the tsinfra equivalent of an unsupported Terraform option in the arguments.
pub(crate) fn suggest_equivalent(args: &[OsString]) -> Option<&'static str> {
    let names = args
        .iter()
        .take_while(|arg| *arg != "--")
        .filter_map(|arg| arg.to_str()?.split('=').next());
    names.into_iter().find_map(|name| match name {
        "--var-file" => Some("use `--inputs FILE` in place of Terraform's `-var-file`"),
        "--var" => Some("use `--set NAME=VALUE` in place of Terraform's `-var`"),
        "--replace" => {
            Some("use `tsinfra replace` or `tsinfra restart` in place of Terraform's `-replace`")
        }
        _ => None,
    })
}

/// Rewrites the arguments for clap, adding a second dash to long options. Otherwise `-no-color`
/// would select the namespace `o-color`.
pub(crate) fn normalize(args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut command = Arguments::command();
    command.build();
    let subcommands = command.get_subcommands();
    let options: Vec<&Arg> = subcommands
        .flat_map(|subcommand| subcommand.get_arguments())
        .chain(command.get_arguments())
        .collect();
    let long = |option: &&Arg| option.get_long().map(str::to_owned);
    let short_flags: BTreeSet<char> =
        options.iter().filter_map(|option| option.get_short()).collect();
    let mut names: BTreeSet<String> = options.iter().filter_map(long).collect();
    names.extend(TERRAFORM_ONLY.map(str::to_owned));
    let is_switch = |option: &&&Arg| !option.get_action().takes_values();
    let switches: BTreeSet<String> = options.iter().filter(is_switch).filter_map(long).collect();
    let mut is_past_options = false;
    let rewritten = args.map(|arg| {
        is_past_options |= arg == "--";
        let long = arg.to_str().and_then(|arg| arg.strip_prefix('-')).filter(|_| !is_past_options);
        match long.and_then(|long| Some((long, long.split('=').next()?))) {
            Some((_, name)) if is_no_color(name) => "--color=never".into(),
            Some(("-v", _)) => "-v".into(),
            Some((long, "-v")) => format!("-{}", &long[1..]).into(),
            Some((long, name)) if switches.contains(name) && long.ends_with("=true") => {
                format!("--{name}").into()
            }
            Some((long, name)) if names.contains(name) || is_long(name, &short_flags) => {
                format!("--{long}").into()
            }
            _ => arg,
        }
    });
    let args = rewrite_apply_destroy(rewrite_help(join_verbosity(rewritten)));
    insert_default_stack(&command, args)
}

/// Rewrites `restart db-data-1` to `restart stack.toml db-data-1`, if the default stack file
/// exists, and `db-data-1` does not look like a stack file.
fn insert_default_stack(command: &Command, mut args: Vec<OsString>) -> Vec<OsString> {
    let mut positions = (1..args.len()).filter(|at| {
        let is_value = takes_value(command, &args[at - 1].to_string_lossy());
        !is_value && (args[*at] == "-" || !args[*at].to_string_lossy().starts_with('-'))
    });
    let subcommand = positions.next().and_then(|at| command.find_subcommand(&args[at]));
    let given: Vec<usize> = positions.collect();
    let Some((subcommand, &first)) = subcommand.zip(given.first()) else { return args };
    let declared: Vec<&Arg> = subcommand.get_positionals().collect();
    let word = Path::new(&args[first]);
    let is_file = word == "-" || word.exists() || word.extension().is_some_and(|end| end == "toml");
    let default = std::env::var_os("TSINFRA_STACK").unwrap_or_else(|| DEFAULT_STACK.into());
    // `history 12` needs no file.
    let is_number = args[first].to_string_lossy().parse::<u64>().is_ok();
    if given.len() < declared.len()
        && declared[0].get_id() == "stack"
        && !is_file
        && (is_number || Path::new(&default).exists())
    {
        args.insert(first, default);
    }
    args
}

/// True if `word` is an option whose value is the next argument.
fn takes_value(command: &Command, word: &str) -> bool {
    let is_named = |option: &&Arg| {
        option.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
            || option.get_short().is_some_and(|short| word == format!("-{short}"))
    };
    let mut named = command.get_subcommands().flat_map(Command::get_arguments).filter(is_named);
    named.any(|option| option.get_action().takes_values() && !option.is_require_equals_set())
}

/// Rewrites Terraform's `apply -destroy` to `destroy`.
fn rewrite_apply_destroy(mut args: Vec<OsString>) -> Vec<OsString> {
    let subcommand = args.iter().skip(1).position(|arg| !arg.to_string_lossy().starts_with('-'));
    let subcommand = subcommand.map(|index| index + 1).filter(|index| args[*index] == "apply");
    let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
    let flag = args[..end].iter().position(|arg| arg == "--destroy");
    if let Some((subcommand, flag)) = subcommand.zip(flag) {
        args[subcommand] = "destroy".into();
        args.remove(flag);
    }
    args
}

/// Matches Terraform's `-no-color` and its common misspellings, such as `-nocolor` and
/// `-no-colour`.
fn is_no_color(name: &str) -> bool {
    let normalized = name.trim_start_matches('-').replace(['-', '_'], "").to_ascii_lowercase();
    matches!(normalized.as_str(), "nocolor" | "nocolour" | "nocolors" | "nocolours")
}

/// True if a single-dash argument has several characters and starts with a letter that is not a
/// short option. The user must then have meant a long option.
fn is_long(name: &str, short_flags: &BTreeSet<char>) -> bool {
    let first = name.chars().next().filter(char::is_ascii_alphabetic);
    name.len() > 1 && first.is_some_and(|first| !short_flags.contains(&first))
}

/// Rewrites `help COMMAND` to `COMMAND --help`.
fn rewrite_help(mut args: Vec<OsString>) -> Vec<OsString> {
    if args.get(1).is_some_and(|arg| arg == "help") {
        args.remove(1);
        args.truncate(2);
        args.push("--help".into());
    }
    args
}

/// Rewrites `-v8` and `-v 8` to `-v=8`. A separate `8` would be parsed as the stack file.
fn join_verbosity(args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut joined: Vec<OsString> = Vec::new();
    let is_level = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    for arg in args {
        let text = arg.to_str().unwrap_or_default();
        let follows_flag = joined.last().is_some_and(|last| last == "-v");
        if let Some(level) = text.strip_prefix("-v").filter(is_level) {
            joined.push(format!("-v={level}").into());
        } else if let Some(level) = Some(text).filter(is_level).filter(|_| follows_flag) {
            let level = format!("-v={level}").into();
            joined.pop();
            joined.push(level);
        } else {
            joined.push(arg);
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrites_terraform_style_arguments() {
        let read = |given: &str| {
            let read = normalize(given.split(' ').map(OsString::from));
            read.iter().filter_map(|arg| arg.to_str()).collect::<Vec<&str>>().join(" ")
        };
        assert_eq!(read("tsinfra help plan"), "tsinfra plan --help");
        assert_eq!(read("tsinfra help"), "tsinfra --help");
        assert_eq!(read("tsinfra plan -no-colour"), "tsinfra plan --color=never");
        assert_eq!(read("tsinfra plan --nocolor"), "tsinfra plan --color=never");
        assert_eq!(read("tsinfra plan -auto-aprove --v=8"), "tsinfra plan --auto-aprove -v=8");
        assert_eq!(read("tsinfra apply -destroy a.toml"), "tsinfra destroy a.toml");
        assert_eq!(read("tsinfra plan -destroy a.toml"), "tsinfra plan --destroy a.toml");
        assert_eq!(read("tsinfra apply -- --destroy"), "tsinfra apply -- --destroy");
        assert_eq!(read("tsinfra apply -auto-approve=true a"), "tsinfra apply --auto-approve a");
        assert_eq!(
            read("tsinfra plan -lock=false -var x=1"),
            "tsinfra plan --lock=false --var x=1"
        );
    }

    #[test]
    fn only_long_options_gain_a_dash() {
        let given = "tsinfra apply -help -auto-approve -no-color -target=cluster.a --json -nprod \
                     -n prod - -- -json";
        let read = normalize(given.split(' ').map(OsString::from));
        let read: Vec<&str> = read.iter().filter_map(|arg| arg.to_str()).collect();
        assert_eq!(
            read.join(" "),
            "tsinfra apply --help --auto-approve --color=never --target=cluster.a --json -nprod \
             -n prod - -- -json"
        );
    }
}
