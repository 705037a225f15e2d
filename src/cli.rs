//! The command-line interface, with one file per command. It reads files and the environment, and is the only module
//! that prints.

mod output;
mod commands;
mod args;
mod select_cluster;
mod offline;
mod input;
mod exit;
mod help_groups;
mod holder;
mod options;
mod planning;
mod terminal;
mod value_parsers;
mod worlds;

use std::process::ExitCode;

use args::{Arguments, CliCommand};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, Parser};
use exit::{CommandError, Exit};
use options::ColorChoice;
use output::screen::Screen;

/// Parses the command line, runs the command and returns its exit code.
pub fn main() -> ExitCode {
    let argv = input::compat_args::normalize(std::env::args_os());
    let arguments = match Arguments::try_parse_from(&argv) {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && argv.iter().any(|word| word == "--json") => {
            let text = error.to_string();
            let message = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            let failure = CommandError::new(
                message,
                input::compat_args::suggest_equivalent(&argv)
                    .unwrap_or("run the command with --help for usage"),
            );
            Screen::new(ColorChoice::Never, true).print_error(&failure);
            return failure.exit_code().into();
        }
        Err(mut error) => {
            // Grouping takes time, so the command line is parsed again only to print help.
            if matches!(
                error.kind(),
                ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            ) {
                let grouped = help_groups::with_groups(Arguments::command());
                error = grouped.try_get_matches_from(&argv).err().unwrap_or(error);
            }
            if let Some(tip) = input::compat_args::suggest_equivalent(&argv)
                .filter(|_| error.kind() == ErrorKind::UnknownArgument)
            {
                error.remove(ContextKind::SuggestedArg);
                error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
            }
            return exit::print_usage(&error);
        }
    };
    let mut screen = Screen::new(arguments.color, arguments.command.json());
    screen.detail = input::verbosity::detail(&arguments.verbose);
    match run(&arguments, &screen) {
        Ok(_) if screen.has_write_failed() => {
            screen.note("Error: cannot write to standard output");
            Exit::Error.into()
        }
        Ok(exit) => exit.into(),
        Err(failure) => {
            screen.print_error(&failure);
            failure.exit_code().into()
        }
    }
}

fn run(arguments: &Arguments, screen: &Screen) -> Result<Exit, CommandError> {
    let target = &arguments.target;
    match &arguments.command {
        CliCommand::Init(options) => offline::init::run(options, target, screen),
        CliCommand::Validate(options) => offline::validate::run(options, target, screen),
        CliCommand::Fmt(options) => offline::format::run(options, screen),
        CliCommand::Explain(options) => offline::explain::run(options, target, screen),
        CliCommand::Schema(options) => offline::schema::run(options, screen),
        CliCommand::Docs(options) => offline::docs::run(options, screen),
        CliCommand::Plan(options) => commands::plan::run(options, target, screen),
        CliCommand::Apply(options) => commands::apply::run(options, target, screen),
        CliCommand::Destroy(options) => commands::destroy::run(options, target, screen),
        CliCommand::Adopt(options) => commands::ownership::adopt(options, target, screen),
        CliCommand::Import(options) => commands::import::run(options, target, screen),
        CliCommand::Eject(options) => commands::eject::run(options, target, screen),
        CliCommand::Forget(options) => commands::ownership::forget(options, target, screen),
        CliCommand::Show(options) => offline::show::run(options, target, screen),
        CliCommand::Restart(options) => commands::restart::run(options, target, screen),
        CliCommand::Stop(options) => commands::maintenance::stop(options, target, screen),
        CliCommand::Start(options) => commands::maintenance::start(options, target, screen),
        CliCommand::Vacate(options) => commands::maintenance::vacate(options, target, screen),
        CliCommand::Backup(options) => commands::backup::backup(options, target, screen),
        CliCommand::Backups(options) => commands::backup::list(options, target, screen),
        CliCommand::Drill(options) => commands::backup::drill(options, target, screen),
        CliCommand::Restore(options) => commands::restore::run(options, target, screen),
        CliCommand::Repair(options) => commands::repair::run(options, target, screen),
        CliCommand::Replace(options) => commands::replace::run(options, target, screen),
        CliCommand::History(options) => commands::unattended::history::run(options, target, screen),
        CliCommand::Pause(options) => commands::unattended::pause::pause(options, target, screen),
        CliCommand::Resume(options) => commands::unattended::pause::resume(options, target, screen),
        CliCommand::Unattended(options) => commands::unattended::run(options, target, screen),
        CliCommand::Rehearse(options) => commands::rehearse::run(options, target, screen),
        CliCommand::Status(options) => commands::status::run(options, target, screen),
        CliCommand::Connect(options) => commands::connect::run(options, target, screen),
        CliCommand::Unlock(options) => commands::unlock::run(options, target, screen),
        CliCommand::Load(options) => commands::load::run(options, target, screen),
        CliCommand::Sandbox(options) => commands::sandbox::run(options, target, screen),
        CliCommand::Images(options) => offline::images::run(options, target, screen),
        CliCommand::Rbac(options) => offline::rbac::run(options, target, screen),
        CliCommand::Alerts(options) => offline::monitoring::alerts(options, target, screen),
        CliCommand::Dashboard(options) => offline::monitoring::dashboard(options, target, screen),
        CliCommand::Graph(options) => commands::graph::run(options, target, screen),
        CliCommand::Version(options) => offline::version::run(options, screen),
        CliCommand::Completions(options) => {
            offline::completions::run(options, Arguments::command(), screen)
        }
    }
}
