//! Identifies a stack by its file or by `--name`, for the commands that need nothing else of the
//! stack.

use clap::Args;

use crate::cli::command_env::CommandEnv;
use crate::cli::exit::CommandError;
use crate::cli::input::source;
use crate::cli::options::StackArgument;
use crate::cli::output::screen::Screen;
use crate::cli::value_parsers::stack_name;
use crate::cli::worlds::{self, AccessMode, AnyWorld};
use crate::plan::invocation::Invocation;
use crate::stack::Target;

#[derive(Debug, Args)]
pub(crate) struct StackChoice {
    #[command(flatten)]
    file: StackArgument,
    /// The stack's name, instead of a stack file and its inputs [default namespace: the same name]
    #[arg(long, value_name = "NAME", value_parser = stack_name, conflicts_with = "stack")]
    pub(super) name: Option<String>,
}

pub(super) struct StackIdentity {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) target: Target,
    pub(super) invocation: Invocation,
}

impl StackChoice {
    pub(super) fn read(&self, env: &CommandEnv) -> Result<StackIdentity, CommandError> {
        let Some(name) = self.name.clone() else {
            let source::StackSource { stack, invocation, .. } = env.read_stack(&self.file.stack)?;
            return Ok(StackIdentity {
                name: stack.name,
                namespace: stack.namespace,
                target: stack.target,
                invocation,
            });
        };
        let (mut namespace, mut target) = (name.clone(), Target::default());
        source::override_target(&mut namespace, &mut target, &env.target)?;
        Ok(StackIdentity { name, namespace, target, invocation: Invocation::default() })
    }
}

impl StackIdentity {
    pub(super) fn open(&self, mode: AccessMode, screen: &Screen) -> Result<AnyWorld, CommandError> {
        worlds::open(&crate::survey::connection_to(&self.target), None, mode, screen)
    }
}
