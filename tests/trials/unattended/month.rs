//! 30 days of unattended operation with random faults, and mistakes in the policy that these trials must catch.
//!
//! Each day brings one or two faults, and ends with a manual recovery. `TSINFRA_MONTHS=N` runs N seeds.

use std::time::Duration;

use db_engine::placement::random::SplitMix;
use tsinfra::inventory::history::RunResult;
use tsinfra::k8s::object::Kind;
use tsinfra::rehearsal::faults::fault::Fault::{self, *};
use tsinfra::stack::Repair;

use super::audit::Audit;
use super::site::{EVERY, Site};
use super::stacks::{ENGINES, WINDOW, key, stack_text};
use super::troubles::{TROUBLES, Trouble};

const DAY: i64 = 86_400;

/// The faults that hit a run's own requests.
const REQUEST_FAULTS: [Fault; 9] =
    [CrashBefore, CrashAfter, RequestLost, AnswerLost, Late, Slow, Twice, Refused, LookFails];

/// A defect of tsinfra, imitated by changing what the runs read.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    IgnoresAllow,
    IgnoresWindow,
    IgnoresPause,
    ForgetsAttempts,
    FinishesInterruptedApply,
}

struct Month {
    site: Site,
    audit: Audit,
    random: SplitMix,
    mistake: Option<Mistake>,
    actions: usize,
}

impl Month {
    /// Seed 0 allows everything. Other seeds allow about two thirds of the kinds.
    fn new(engine: &str, seed: u64, mistake: Option<Mistake>) -> Self {
        let mut random = SplitMix(seed * 31 + engine.len() as u64);
        let allow: Vec<Repair> = match mistake {
            Some(Mistake::IgnoresAllow) => Vec::new(),
            _ => Repair::ALL.into_iter().filter(|_| seed == 0 || random.below(3) > 0).collect(),
        };
        let obeyed = if mistake == Some(Mistake::IgnoresAllow) { &Repair::ALL[..] } else { &allow };
        let window = if mistake == Some(Mistake::IgnoresWindow) { "" } else { WINDOW };
        let site = Site::new(
            stack_text(engine, if seed.is_multiple_of(2) { "csi" } else { "local" }, obeyed)
                + window,
        );
        Self {
            site,
            audit: Audit { allow: allow.into_iter().collect(), ..Audit::default() },
            random,
            mistake,
            actions: 0,
        }
    }

    /// Returns the first broken rule.
    fn run(&mut self) -> Result<(), String> {
        for day in 0..30 {
            let mut troubles: Vec<Trouble> = (0..=self.random.below(2))
                .map(|_| TROUBLES[self.random.below(TROUBLES.len())])
                .collect();
            troubles.dedup();
            if day == 29 {
                troubles = vec![Trouble::NodeDeleted];
            }
            self.site.log.push(format!("day {day}: {troubles:?}"));
            self.day(&troubles)?;
            if day < 29 {
                self.recover();
            }
        }
        Ok(())
    }

    fn day(&mut self, troubles: &[Trouble]) -> Result<(), String> {
        let (start, mut pending) = (self.site.now(), troubles.to_vec());
        // A person changes the stack only while the cluster is healthy.
        pending.sort_by_key(|it| {
            matches!(
                it,
                Trouble::ApplyKilled | Trouble::ApplyInterrupted | Trouble::ChangeNotApplied
            )
        });
        let mut is_first = true;
        while self.site.now() < start + DAY - EVERY {
            if let Some(trouble) = pending.pop_if(|_| self.random.below(4) == 0) {
                let Self { site, audit, random, .. } = self;
                trouble.cause(site, audit, random, std::mem::take(&mut is_first));
            }
            if troubles.contains(&Trouble::ServiceFoughtOver)
                && !pending.contains(&Trouble::ServiceFoughtOver)
            {
                self.site.cluster.delete(&key(Kind::Service, "db"));
            }
            self.plant_mistake();
            let fault = (self.random.below(4) == 0).then(|| {
                (self.random.below(12), REQUEST_FAULTS[self.random.below(REQUEST_FAULTS.len())])
            });
            let run = self.site.run_with(fault);
            self.actions += run.performed.len();
            if let Some(broken) =
                run.violations.into_iter().chain(self.audit.check(&run.performed)).next()
            {
                return Err(broken);
            }
        }
        Ok(())
    }

    fn plant_mistake(&mut self) {
        match self.mistake {
            Some(Mistake::IgnoresPause) => self.site.change_control(|control| control.pause = None),
            Some(Mistake::ForgetsAttempts) => {
                self.site.change_control(|control| control.attempts.clear())
            }
            Some(Mistake::FinishesInterruptedApply) => self.site.change_history(|history| {
                let interrupted =
                    history.runs.iter_mut().filter(|it| it.result == RunResult::Interrupted);
                interrupted.for_each(|it| it.result = RunResult::Unfinished);
            }),
            Some(Mistake::IgnoresAllow | Mistake::IgnoresWindow) | None => {}
        }
    }

    fn recover(&mut self) {
        let site = &mut self.site;
        site.cluster.clear_faults();
        site.cluster.used_bytes.clear();
        for pod in &self.audit.hung {
            if site.cluster.objects.get(pod).is_some_and(|it| !it.is_ready()) {
                site.cluster.crash(pod, Duration::ZERO);
            }
        }
        site.wait(600);
        site.resume();
        site.apply();
        site.assert_converged();
        self.audit = Audit { allow: std::mem::take(&mut self.audit.allow), ..Audit::default() };
    }
}

fn months(engine: &str) {
    for number in 0..std::env::var("TSINFRA_MONTHS").map_or(2, |text| text.parse().unwrap()) {
        // The first month allows everything, and alternate months use local volumes.
        let seed = if number == 0 { 0 } else { 2 * crate::seed::seed() + number };
        let mut month = Month::new(engine, seed, None);
        let result = month.run();
        let log = &month.site.log;
        let today = log.iter().rposition(|it| it.starts_with("day ")).unwrap();
        assert_eq!(result, Ok(()), "seed {seed}\n{}", log[today..].join("\n"));
        assert!(seed > 0 || month.actions >= 10, "only {} actions", month.actions);
    }
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn iotdb_runs_unattended_for_30_days() {
    months(ENGINES[0]);
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn tdengine_runs_unattended_for_30_days() {
    months(ENGINES[1]);
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn kaiwudb_runs_unattended_for_30_days() {
    months(ENGINES[2]);
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn planted_mistakes_are_caught() {
    for (mistake, rule) in [
        (Mistake::IgnoresAllow, "outside allow"),
        (Mistake::IgnoresWindow, "outside the window"),
        (Mistake::IgnoresPause, "paused"),
        (Mistake::ForgetsAttempts, "loop"),
        (Mistake::FinishesInterruptedApply, "outside allow"),
    ] {
        let caught = ENGINES
            .iter()
            .rev()
            .find_map(|engine| Month::new(engine, 0, Some(mistake)).run().err());
        assert!(caught.as_ref().is_some_and(|it| it.starts_with(rule)), "{mistake:?}: {caught:?}");
    }
}
