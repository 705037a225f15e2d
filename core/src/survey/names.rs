//! A stack under the names of its objects, for verbs that take no whole look.

use crate::desired::naming::naming;
use crate::object::{Kind, LABEL_STACK};
use crate::observed::{List, Observed, Scope};
use crate::stack::Stack;
use crate::world::{Unseen, World};

/// The stack as a first apply makes it, which is all that its file can tell.
pub fn first_made(stack: &Stack) -> Stack {
    stack.as_made(&naming(stack, &Observed::default()).now)
}

/// The stack with its clusters as they were made. It reads the record and the StatefulSets alone: no right outside of the
/// namespace is needed, and no database has to answer.
pub async fn made(world: &dyn World, stack: &Stack) -> Result<Stack, Unseen> {
    let sets = List {
        kind: Kind::StatefulSet,
        namespace: Some(stack.namespace.clone()),
        labels: [(LABEL_STACK.to_owned(), stack.name.clone())].into(),
    };
    let inventory = Some((stack.namespace.clone(), stack.name.clone()));
    let observed = world.look(&Scope { lists: vec![sets], inventory, ..Scope::default() }).await?;
    Ok(stack.as_made(&naming(stack, &observed).now))
}
