//! The command-line interface, with one file per command. It reads files and the environment, and
//! is the only module that prints.

mod output;
mod commands;
mod args;
mod select_cluster;
mod offline;
mod input;
mod command_env;
mod consent_help;
mod exit;
mod help_groups;
mod holder;
mod limit_options;
mod options;
mod planning;
mod stack_choice;
mod terminal;
mod value_parsers;
mod worlds;

use std::process::ExitCode;

use args::{Arguments, CliCommand};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, Parser};
use command_env::CommandEnv;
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
                let grouped =
                    help_groups::with_groups(consent_help::with_consents(Arguments::command()));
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
    match run(&arguments.command, &CommandEnv { target: arguments.target, screen }) {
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

fn run(command: &CliCommand, env: &CommandEnv) -> Result<Exit, CommandError> {
    match command {
        CliCommand::Init(options) => offline::init::run(options, env),
        CliCommand::Validate(options) => offline::validate::run(options, env),
        CliCommand::Fmt(options) => offline::format::run(options, &env.screen),
        CliCommand::Explain(options) => offline::explain::run(options, env),
        CliCommand::Schema(options) => offline::schema::run(options, &env.screen),
        CliCommand::Docs(options) => offline::docs::run(options, &env.screen),
        CliCommand::Plan(options) => commands::plan::run(options, env),
        CliCommand::Apply(options) => commands::apply::run(options, env),
        CliCommand::Destroy(options) => commands::destroy::run(options, env),
        CliCommand::Adopt(options) => commands::ownership::adopt(options, env),
        CliCommand::Import(options) => commands::import::run(options, env),
        CliCommand::Eject(options) => commands::eject::run(options, env),
        CliCommand::Forget(options) => commands::ownership::forget(options, env),
        CliCommand::Show(options) => offline::show::run(options, env),
        CliCommand::Restart(options) => commands::restart::run(options, env),
        CliCommand::Stop(options) => commands::maintenance::stop(options, env),
        CliCommand::Start(options) => commands::maintenance::start(options, env),
        CliCommand::Vacate(options) => commands::maintenance::vacate(options, env),
        CliCommand::Backup(options) => commands::backup::backup(options, env),
        CliCommand::Backups(options) => commands::backup::list(options, env),
        CliCommand::Drill(options) => commands::backup::drill(options, env),
        CliCommand::Restore(options) => commands::restore::run(options, env),
        CliCommand::Repair(options) => commands::repair::run(options, env),
        CliCommand::Replace(options) => commands::replace::run(options, env),
        CliCommand::History(options) => commands::unattended::history::run(options, env),
        CliCommand::Pause(options) => commands::unattended::pause::pause(options, env),
        CliCommand::Resume(options) => commands::unattended::pause::resume(options, env),
        CliCommand::Unattended(options) => commands::unattended::run(options, env),
        CliCommand::Rehearse(options) => commands::rehearse::run(options, env),
        CliCommand::Status(options) => commands::status::run(options, env),
        CliCommand::Connect(options) => commands::connect::run(options, env),
        CliCommand::Unlock(options) => commands::unlock::run(options, env),
        CliCommand::Load(options) => commands::load::run(options, env),
        CliCommand::Sandbox(options) => commands::sandbox::run(options, env),
        CliCommand::Images(options) => offline::images::run(options, env),
        CliCommand::Rbac(options) => offline::rbac::run(options, env),
        CliCommand::Alerts(options) => offline::monitoring::alerts(options, env),
        CliCommand::Dashboard(options) => offline::monitoring::dashboard(options, env),
        CliCommand::Graph(options) => commands::graph::run(options, env),
        CliCommand::Version(options) => offline::version::run(options, &env.screen),
        CliCommand::Completions(options) => {
            offline::completions::run(options, Arguments::command(), &env.screen)
        }
    }
}
