//! Finds the changes that a cluster's application users need, and refuses those that are unsafe or
//! that the database cannot enforce.

use std::collections::BTreeMap;

use db_engine::users::{
    DatabaseUsers, PasswordStatus, UserChange, UserChanges, UserCondition, UserManagement, UserSpec,
};
use tsinfra_model::observed::users::UserView;
use tsinfra_model::plan::fix::KubectlCall;
use tsinfra_model::plan::rule::Rule;

use crate::model::cluster::ClusterModel;
use crate::planner::facts::databases::restores::{self, ClusterRestore};
use crate::planner::findings::{Checked, Findings, RefusalDraft};
use crate::planner::input::PlanInput;

/// The changes of each user, by name.
pub type PendingUsers = BTreeMap<String, Vec<UserChange>>;

/// Returns the changes to a cluster's users, or no value if they are unknown. `has_other_work` is
/// whether the plan changes the cluster in another way, so that a follow-up plan will run.
pub fn pending_changes(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    has_other_work: bool,
) -> Checked<PendingUsers> {
    let mut findings = Findings::default();
    let view = input.observed.users.get(cluster.name);
    let value = view.zip(cluster.engine.info().users).and_then(|(view, engine)| {
        let check = UserCheck { input, cluster, engine, view };
        check.check_secrets(&mut findings);
        let existing = check.existing(&mut findings, has_other_work)?;
        Some(check.changes(&mut findings, &existing))
    });
    Checked { value, findings }
}

#[derive(Clone, Copy)]
struct UserCheck<'a> {
    input: &'a PlanInput<'a>,
    cluster: &'a ClusterModel<'a>,
    engine: &'a dyn UserManagement,
    view: &'a UserView,
}

impl UserCheck<'_> {
    fn address(self, user: &str) -> String {
        format!("{}.user.{user}", self.cluster.address)
    }

    fn was_declared(self, user: &str) -> bool {
        self.cluster.state.is_some_and(|state| state.users.contains(user))
    }

    fn check_secrets(self, found: &mut Findings) {
        for (name, user) in &self.cluster.declared.users {
            let refusal = match self.view.password(name) {
                PasswordStatus::SecretUnusable(unsupported) => unsupported.clone().into(),
                PasswordStatus::SecretMissing if !user.generates_password => {
                    let create = KubectlCall::Other(format!(
                        "-n {} create secret generic {} --from-file=password=FILE",
                        self.input.stack.namespace, user.secret
                    ));
                    RefusalDraft::new(
                        format!("Secret `{}` does not exist", user.secret),
                        format!(
                            "add `generate = true` to the user's `credentials`, or run `{}`",
                            self.input.kubectl(create)
                        ),
                    )
                }
                _ => continue,
            };
            found.refuse(self.address(name), Rule::Credentials, refusal);
        }
    }

    /// Returns the users that the database will have before this plan changes them.
    fn existing(self, found: &mut Findings, has_other_work: bool) -> Option<DatabaseUsers> {
        let Self { input, cluster, .. } = self;
        let address = &cluster.address;
        if let ClusterRestore::Due(..) = restores::cluster_restore(input, cluster) {
            let text = format!(
                "After the restore, the next plan sets the passwords and privileges of the users \
                 that {address} declares."
            );
            found.defer_for(cluster.sets(), text);
            return None;
        }
        let why = match &self.view.existing {
            Ok(existing) => return Some(existing.clone()),
            Err(_) if restores::is_new(input, cluster) => return Some(DatabaseUsers::default()),
            Err(why) => why,
        };
        self.report_unknown(found, &format!("the users of {address}"), why, has_other_work);
        None
    }

    /// Refuses a plan without steps, which would report that the users match the stack.
    fn report_unknown(self, found: &mut Findings, subject: &str, why: &str, has_other_work: bool) {
        let Self { input, cluster, .. } = self;
        if input.observed.shutdown(&input.stack.name, cluster.name).is_some() {
            return;
        }
        let reason = format!("cannot check {subject}: {why}");
        if has_other_work || cluster.topology.is_none() {
            let text =
                format!("tsinfra {reason}. The next plan makes any changes that are needed.");
            found.defer_for(cluster.sets(), text);
        } else {
            let help = "fix the cause, then plan again";
            found.block(&cluster.address, Rule::Database, reason, help);
        }
    }

    fn changes(self, found: &mut Findings, existing: &DatabaseUsers) -> PendingUsers {
        let engine = self.engine;
        let declared = &self.cluster.declared.users;
        let mut pending = PendingUsers::new();
        for (user, spec) in declared {
            if self.check_access(found, user, spec) {
                let changes =
                    UserChanges { engine, user, existing }.to_match(spec, self.view.password(user));
                self.warn(found, user, existing, &changes);
                pending.insert(user.clone(), changes);
            }
            if let PasswordStatus::LoginFailed(why) = self.view.password(user) {
                let subject = format!("the password of {}", self.address(user));
                found.warn(format!("tsinfra cannot check {subject}: {why}."));
            }
        }
        let removed = existing.accounts.keys().filter(|user| !declared.contains_key(*user));
        for user in removed.filter(|user| self.was_declared(user)) {
            let address = self.address(user);
            let refusal = RefusalDraft::new(
                "the stack no longer declares this user, so this plan drops it. Its clients can \
                 then no longer log in",
                format!("declare the user again, or confirm with --consent {address}"),
            );
            found.require_consent(self.input, &address, &address, Rule::Consent, refusal);
            pending.insert(user.clone(), UserChanges { engine, user, existing }.to_drop());
        }
        pending
    }

    /// Returns true if this plan can give a user its declared access.
    fn check_access(self, found: &mut Findings, user: &str, spec: &UserSpec) -> bool {
        let cluster = self.cluster;
        let address = self.address(user);
        let edition = cluster.topology.map(|topology| topology.edition.as_str());
        if let Err(unsupported) = self.engine.check_edition(edition)
            && !spec.access.is_empty()
        {
            if edition.is_some() {
                found.refuse(address, Rule::Database, unsupported.into());
            } else {
                let text = format!(
                    "The next plan creates {address}, if the database's edition enforces privileges."
                );
                found.defer_for(cluster.sets(), text);
            }
            return false;
        }
        let exists = |database: &&String| {
            cluster.declared.databases.contains_key(*database)
                || cluster.topology.is_some_and(|topology| topology.has_database(database))
        };
        let Some(database) = spec.access.keys().find(|database| !exists(database)) else {
            return true;
        };
        if !self.engine.rules().grants_need_database {
            let text = format!(
                "{address} has access to database `{database}`, which does not exist yet. \
                 Check the name."
            );
            found.warn_for(cluster.sets(), text);
            return true;
        }
        found.block(
            address,
            Rule::Database,
            format!("cannot grant access to database `{database}`, which does not exist"),
            format!("correct the name, or declare [{}.database.{database}]", cluster.address),
        );
        false
    }

    fn warn(
        self,
        found: &mut Findings,
        user: &str,
        existing: &DatabaseUsers,
        changes: &[UserChange],
    ) {
        let cluster = self.cluster;
        let address = self.address(user);
        if !existing.accounts.contains_key(user) {
            let edition = cluster.topology.map(|topology| topology.edition.as_str());
            if let Err(unsupported) = self.engine.check_edition(edition) {
                let text = format!("{address}: {}.", unsupported.reason);
                found.warn_for(cluster.sets(), text);
            }
            return;
        }
        if !self.was_declared(user) {
            let text = format!(
                "User `{user}` already exists in {}. The stack manages its password and privileges \
                 from now on.",
                cluster.address
            );
            found.note_for(cluster.sets(), text);
        }
        for change in changes {
            let consequence = match change.condition {
                UserCondition::LogsIn { .. } => "can no longer log in with the old password",
                UserCondition::Lacks(_) => "fail if they need a revoked privilege",
                UserCondition::Holds(_) | UserCondition::Absent => continue,
            };
            found.warn_for(cluster.sets(), format!("clients of {address} {consequence}."));
        }
    }
}
