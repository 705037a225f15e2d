//! Unresolvable DNS names: a restarting dnode waits for them, and an mnode that is elected in the meantime never becomes leader.

use db_engine::engine::StopDelay;
use db_engine::statement::{Answer, Statement};
use db_engine::tdengine::shows;
use db_engine::tdengine::sim::TdengineSim;

use super::{NOW, address, code, running_sim, send_sql, start_member};

/// [`running_sim`] with a third mnode. The leader is on td-0.
fn sim_with_three_mnodes() -> TdengineSim {
    let mut sim = running_sim();
    assert_eq!(code(send_sql(&mut sim, "CREATE MNODE ON DNODE 3", NOW)), Some(0));
    sim
}

/// Whether any member responds to the mnode query.
fn is_responding(sim: &mut TdengineSim, now_ms: u64) -> bool {
    let query = Statement::read(shows::MNODES.text);
    let mut addresses = (0..4).map(|it| address(&format!("td-{it}")));
    addresses.any(|it| matches!(sim.respond(&it, &query, now_ms), Some(Answer::ResultTable(_))))
}

#[test]
fn election_with_missing_name_gives_no_leader() {
    let at = NOW + 60_000;
    for (stays, heals) in [(true, true), (false, false)] {
        let mut sim = sim_with_three_mnodes();
        assert!(is_responding(&mut sim, at));
        sim.member_down(&address("td-0"), at);
        assert!(
            sim.needs_dns_name(&address("td-0"), StopDelay::StableLeader, at + 1_000),
            "there is no leader yet"
        );
        if !stays {
            sim.dns_removed(&address("td-0"), at + 1_000);
        }
        // The replacement pod starts immediately, and its name resolves a few seconds later.
        start_member(&mut sim, "td-0", "first", at + 4_000);
        assert_eq!(is_responding(&mut sim, at + 3_600_000), heals, "stays: {stays}");
        assert!(!sim.needs_dns_name(&address("td-0"), StopDelay::StableLeader, at + 3_600_000));
    }
}

#[test]
fn process_restart_restores_leader() {
    let (mut sim, at) = (sim_with_three_mnodes(), NOW + 60_000);
    sim.dns_removed(&address("td-0"), at);
    start_member(&mut sim, "td-0", "first", at + 4_000);
    let mut healed = false;
    for (turn, name) in (0..).zip(["td-0", "td-1", "td-2"]) {
        assert!(
            !healed || is_responding(&mut sim, at + 100_000 * (turn + 1)),
            "the database keeps responding"
        );
        sim.member_down(&address(name), at + 100_000 * (turn + 1));
        start_member(&mut sim, name, "first", at + 100_000 * (turn + 1) + 2_000);
        healed = is_responding(&mut sim, at + 100_000 * (turn + 1) + 50_000);
    }
    assert!(healed);
}

#[test]
fn restart_waits_for_all_mnode_names() {
    let (mut sim, at) = (sim_with_three_mnodes(), NOW + 60_000);
    sim.dns_removed(&address("td-2"), at);
    sim.member_down(&address("td-1"), at + 10_000);
    start_member(&mut sim, "td-1", "first", at + 12_000);
    assert!(!sim.passes_check(&address("td-1"), at + 3_600_000), "td-1 waits for td-2");
    // The name resolves 30 seconds after a pod exists, whatever the pod runs.
    sim.dns_restored(&address("td-2"), at + 3_600_000);
    assert!(!sim.passes_check(&address("td-1"), at + 3_610_000));
    assert!(sim.passes_check(&address("td-1"), at + 3_635_000));
}
