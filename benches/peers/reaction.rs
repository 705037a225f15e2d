//! How soon a step that waits sees a change: from sending a write until the look that would end the wait.

use std::path::Path;
use std::time::{Duration, Instant};

use tsinfra::live::{Live, LiveOptions};
use tsinfra::lock::{Lock, free};
use tsinfra::observed::{Scope, Version};
use tsinfra::world::World;

const ROUNDS: i64 = 21;
const NAMESPACE: &str = "large";
const NAME: &str = "reaction";
/// How long the wait has gone on when the write comes.
const QUIET: Duration = Duration::from_millis(200);
/// A wait that no watch ends takes this long.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// The times of all rounds, shortest first.
pub(crate) fn times(kubeconfig: &Path) -> Vec<Duration> {
    let open = || Live::open(LiveOptions { kubeconfig: Some(kubeconfig.into()), context: None });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let (waiter, writer) = (open(), open());
        let (mut times, mut version) = (Vec::new(), write(&writer, 0, None).await);
        for round in 1..=ROUNDS {
            let written = async {
                tokio::time::sleep(QUIET).await;
                (Instant::now(), write(&writer, round, Some(&version)).await)
            };
            let (seen, (sent, next)) = tokio::join!(wait(&waiter, &version), written);
            times.push(seen - sent);
            version = next;
        }
        times.sort();
        times
    })
}

async fn write(world: &Live, round: i64, version: Option<&Version>) -> Version {
    let (key, lease) = (Lock::key(NAMESPACE, NAME), free(NAMESPACE, NAME, round));
    world.compare_and_swap(&key, &lease, version).await.expect("a write")
}

/// Waits as a step does: by the cache, and then by a look at the server.
async fn wait(world: &Live, old: &Version) -> Instant {
    let key = Lock::key(NAMESPACE, NAME);
    let scope = |may_lag| Scope { gets: vec![key.clone()], may_lag, ..Scope::default() };
    let is_old = async |may_lag| {
        let seen = world.look(&scope(may_lag)).await.expect("a look");
        seen.objects.get(&key).is_none_or(|live| live.version() == *old)
    };
    while is_old(true).await || is_old(false).await {
        world.wait_for_change(&scope(true), LOOK_AGAIN).await;
    }
    Instant::now()
}
