//! The outside as the applier sees it: facts in, actions out. A world delivers facts and carries out
//! actions; what the facts mean is decided by pure rooms, so that two worlds cannot disagree on it.

mod right;

use std::time::Duration;

use serde_json::Value;

pub use right::{Right, Rights};

use crate::inventory::Inventory;
use crate::object::ObjectKey;
use crate::observed::{DatabaseScope, Observed, Scope, Version};
use crate::plan::step::Action;

/// A Kubernetes with databases on it: the live one, or the sandbox.
///
/// Callers take `&dyn World`, so that planning and applying are compiled once, and not once a world. One thread drives a world.
#[async_trait::async_trait(?Send)]
pub trait World {
    /// Which one it is: `sandbox`, or the API server's address.
    fn target(&self) -> String;

    /// Looks at what the scope names. What is not there is simply missing from the answer; what
    /// could not be read is an error, never a missing object.
    async fn look(&self, scope: &Scope) -> Result<Observed, Unseen>;

    /// What Kubernetes would make of a draft, without doing it.
    async fn preview(&self, draft: &Draft) -> Result<Tried, Unseen>;

    /// Carries out an action. [`Action::Await`] does nothing.
    async fn perform(&self, action: &Action) -> Result<(), Refused>;

    /// Why the member of a database with this id, which was told to leave, hands over nothing, in the database's words; `None`:
    /// it does not tell. For people to read, never to decide by.
    async fn why_it_stays(&self, _database: &DatabaseScope, _id: i64) -> Option<String> {
        None
    }

    /// Keeps the stack's record beside what it describes (creates or replaces it).
    async fn save_inventory(&self, inventory: &Inventory) -> Result<(), Refused>;

    /// Removes the stack's record, once nothing is left that it describes.
    async fn drop_record(&self, namespace: &str, stack: &str) -> Result<(), Refused>;

    /// Writes an object of tsinfra's own by compare-and-swap: makes it if `version` is `None` and it
    /// is not there, replaces it if it still is that one in that state. Anything else is
    /// [`Refused::Stale`]. Answers the new version.
    async fn compare_and_swap(
        &self,
        object: &ObjectKey,
        manifest: &Value,
        version: Option<&Version>,
    ) -> Result<Version, Refused>;

    /// Which of these rights its user does not have; none where nobody can tell.
    async fn lacks(&self, _rights: &Rights) -> Vec<Right> {
        Vec::new()
    }

    /// The time of day in RFC 3339, with microseconds: for people to read, never to decide by.
    fn time_of_day(&self) -> String;

    /// Returns as soon as something in the scope may have changed, or after `at_most`.
    async fn wait_for_change(&self, scope: &Scope, at_most: Duration);

    /// Why something that was asked of this world takes longer, at this moment: a server that turns
    /// requests away, say. For people to read, never to decide by.
    fn hindrance(&self) -> Option<String> {
        None
    }

    /// Time since this world was opened; the sandbox's is virtual.
    fn elapsed(&self) -> Duration;
}

/// An object to preview.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    /// Its name.
    pub object: ObjectKey,
    /// Its manifest, as it would be sent.
    pub manifest: Value,
    /// The uid of the live object it changes; `None`: it is new.
    pub uid: Option<String>,
    /// Whether fields of other managers would be taken.
    pub force: bool,
}

/// What came of trying a draft out.
#[derive(Clone, Debug, PartialEq)]
pub struct Tried {
    /// What Kubernetes would make of it.
    pub preview: Preview,
    /// What it warned of, in its own words.
    pub warnings: Vec<String>,
}

/// What Kubernetes would make of a draft.
#[derive(Clone, Debug, PartialEq)]
pub enum Preview {
    /// It would store this (without `metadata.managedFields`).
    Stored(Value),
    /// Others own fields of it: manager and path, in the server's order.
    Conflict(Vec<(String, String)>),
    /// It would refuse, in its own words.
    Refused(String),
    /// What is to be made is there, or what is to be changed is another one or no more: the world has
    /// moved since it was looked at, or a look does not show it all.
    Moved(String),
    /// It cannot be asked: the namespace is not there yet, say.
    Unchecked(String),
}

impl From<Preview> for Tried {
    fn from(preview: Preview) -> Self {
        Self { preview, warnings: Vec::new() }
    }
}

/// Something could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{doing}: {why}")]
pub struct Unseen {
    /// What was being read.
    pub doing: String,
    /// What happened, and what the user can do where that is known.
    pub why: String,
}

/// An action was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The world is no longer what the plan was made for: plan again.
    #[error("{0}")]
    Stale(String),
    /// Kubernetes said no.
    #[error("{0}")]
    Denied(String),
    /// A database cannot be told for now, or said no because it is at something else: nothing was done, and it may be said
    /// again.
    #[error("{0}")]
    Busy(String),
    /// It is not known whether it was carried out: look again before saying it again.
    #[error("{0}")]
    Unknown(String),
}

/// Has a world pass on what it does not do otherwise, so that only what it changes is written. In its `impl World` one that
/// stands around another says where that is, `pass_on!(me => me.inner; target, look, elapsed);`, and one that is either of
/// several says its variants, `pass_on!([Self::Sandbox, Self::Live]; target, look, elapsed);`.
#[macro_export]
macro_rules! pass_on {
    ($me:ident => $inner:expr; $($what:ident),+ $(,)?) => {
        $($crate::pass_on!(@ $what ($me => $inner));)+
    };
    ($variants:tt; $($what:ident),+ $(,)?) => {
        $($crate::pass_on!(@ $what $variants);)+
    };
    (! ($me:ident => $inner:expr) $self:ident; $world:ident => $call:expr) => {{
        let $me = $self;
        let $world = &$inner;
        $call
    }};
    (! [$($variant:path),+] $self:ident; $world:ident => $call:expr) => {
        match $self {
            $($variant($world) => $call,)+
        }
    };
    // What `async_trait` makes of an `async fn`: an attribute does not see what a macro writes.
    (# $to:tt $name:ident<$($life:lifetime),+>($($argument:ident: $type:ty),+) -> $answer:ty) => {
        fn $name<'world, $($life,)+ 'call>(
            &'world self,
            $($argument: $type,)+
        ) -> ::std::pin::Pin<Box<dyn Future<Output = $answer> + 'call>>
        where
            'world: 'call,
            $($life: 'call,)+
            Self: 'call,
        {
            $crate::pass_on!(! $to self; world => world.$name($($argument),+))
        }
    };
    (@ target $to:tt) => {
        fn target(&self) -> String {
            $crate::pass_on!(! $to self; world => world.target())
        }
    };
    (@ look $to:tt) => {
        $crate::pass_on!(# $to look<'a>(
            scope: &'a $crate::observed::Scope
        ) -> Result<$crate::observed::Observed, $crate::world::Unseen>);
    };
    (@ preview $to:tt) => {
        $crate::pass_on!(# $to preview<'a>(
            draft: &'a $crate::world::Draft
        ) -> Result<$crate::world::Tried, $crate::world::Unseen>);
    };
    (@ perform $to:tt) => {
        $crate::pass_on!(# $to perform<'a>(
            action: &'a $crate::plan::step::Action
        ) -> Result<(), $crate::world::Refused>);
    };
    (@ why_it_stays $to:tt) => {
        $crate::pass_on!(# $to why_it_stays<'a>(
            database: &'a $crate::observed::DatabaseScope, id: i64
        ) -> Option<String>);
    };
    (@ save_inventory $to:tt) => {
        $crate::pass_on!(# $to save_inventory<'a>(
            inventory: &'a $crate::inventory::Inventory
        ) -> Result<(), $crate::world::Refused>);
    };
    (@ drop_record $to:tt) => {
        $crate::pass_on!(# $to drop_record<'a, 'b>(
            namespace: &'a str, stack: &'b str
        ) -> Result<(), $crate::world::Refused>);
    };
    (@ compare_and_swap $to:tt) => {
        $crate::pass_on!(# $to compare_and_swap<'a, 'b, 'c>(
            object: &'a $crate::object::ObjectKey, manifest: &'b ::serde_json::Value, version: Option<&'c $crate::observed::Version>
        ) -> Result<$crate::observed::Version, $crate::world::Refused>);
    };
    (@ lacks $to:tt) => {
        $crate::pass_on!(# $to lacks<'a>(
            rights: &'a $crate::world::Rights
        ) -> Vec<$crate::world::Right>);
    };
    (@ time_of_day $to:tt) => {
        fn time_of_day(&self) -> String {
            $crate::pass_on!(! $to self; world => world.time_of_day())
        }
    };
    (@ wait_for_change $to:tt) => {
        $crate::pass_on!(# $to wait_for_change<'a>(
            scope: &'a $crate::observed::Scope, at_most: ::std::time::Duration
        ) -> ());
    };
    (@ hindrance $to:tt) => {
        fn hindrance(&self) -> Option<String> {
            $crate::pass_on!(! $to self; world => world.hindrance())
        }
    };
    (@ elapsed $to:tt) => {
        fn elapsed(&self) -> ::std::time::Duration {
            $crate::pass_on!(! $to self; world => world.elapsed())
        }
    };
}
