//! Secrets by which nobody could log in: refused before members are founded with them, and not asked for once one is let in.

use db_engine::engine::Unfit;
use tsinfra::observed::Scope;
use tsinfra::world::Unseen;

use super::*;

/// A world in which every Secret that is judged holds a password that cannot be taken.
struct Odd(Sandbox);

#[async_trait::async_trait(?Send)]
impl World for Odd {
    tsinfra::pass_on!(me => me.0;
        target, preview, perform, save_inventory, drop_record, compare_and_swap, time_of_day, wait_for_change, elapsed);

    async fn look(&self, scope: &Scope) -> Result<Observed, Unseen> {
        let unfit =
            |cluster: &String| (cluster.clone(), Unfit::new("Secret/tsdb/root is odd", "mend it"));
        let logins = scope.logins.iter().map(|database| unfit(&database.cluster)).collect();
        Ok(Observed { unfit_logins: logins, ..self.0.look(scope).await? })
    }
}

#[test]
fn a_password_nobody_could_log_in_by_is_refused_before_the_first_start_alone() {
    let version = "version = \"2.0.5\"\n";
    let named = format!("{version}credentials = {{ secret = \"root\" }}\n");
    let named = stack(&STACK.replacen(version, &named, 1));
    let world = Odd(sandbox());
    let first = plan(&world, &named);
    let told: Vec<_> =
        first.blocked.iter().map(|it| (it.rule.word(), it.reason.as_str())).collect();
    assert_eq!(told, [("credentials", "Secret/tsdb/root is odd")]);
    assert_eq!(plan(&world, &stack(STACK)).blocked, []);
    apply_all(&world.0, &named);
    assert_eq!(plan(&world, &named).blocked, []);
}
