//! The commands that start, probe and restart the processes in a dnode's container.
//!
//! `start.sh` replaces the image's entrypoint, whose behaviour differs between releases (see
//! [`releases`](crate::tdengine::releases)).
//!
//! Mnodes find each other by the DNS names of their pods, and a name disappears with its pod. An
//! mnode that is elected while such a name does not resolve hangs ("failed to get ip from fqdn" in
//! its log), and the cluster stops responding until that process restarts (observed on 3.3.6.6 to
//! 3.3.7.5). So a stopping pod stays until the elections are over, and a new pod waits until DNS
//! caches have expired.

use crate::engine::StopDelay;

const START: &str = include_str!("start.sh");
const KEEPER: &str = include_str!("keeper.sh");

/// The name of the shell function in the start script that keeps a stopping pod alive until the
/// mnodes have a stable leader.
const STABLE_LEADER: &str = "wait_for_stable_leader";

/// The name of the shell function that delays a pod's stop in the `preStop` hook of earlier tsinfra
/// versions.
const FIRST_ELECTION: &str = "stay_until_another_leads";

/// A script that stops taosd and then PID 1, in the background. It also works under the vendor's
/// entrypoint, which can outlive taosd. It reads `/proc` because not every image has `pkill`; a
/// zombie has an empty command line.
const RESTART: &str = r#"running() {
  for it in /proc/[0-9]*; do
    IFS= read -r -d '' name < "$it/cmdline" && [ "${name##*/}" = "$1" ] && echo "${it#/proc/}"
  done 2> /dev/null
}
{
for it in $(running taosd); do kill -TERM "$it"; done
while [ -n "$(running taosd)" ]; do sleep 0.2; done
kill -TERM 1
} > /dev/null 2>&1 < /dev/null &
"#;

/// Returns the container command. Comments and indentation are stripped, so that editing them does
/// not change the pod template.
pub fn start_command(runs_keeper: bool) -> Vec<String> {
    let mut lines = Vec::from_iter(START.trim_end().lines());
    if runs_keeper {
        // The last line calls `main`, which never returns.
        let call = lines.pop();
        lines.extend(KEEPER.lines().chain(call));
    }
    let code = lines.into_iter().map(str::trim);
    let code = code.filter(|line| !line.is_empty() && !line.starts_with('#'));
    bash(&code.flat_map(|line| [line, "\n"]).collect::<String>())
}

/// Returns a command that restarts the container but keeps the pod and its DNS name. The command
/// exits immediately, because a stop can be slow.
pub fn restart_command() -> Vec<String> {
    bash(RESTART)
}

/// Returns a command that succeeds if taosd has started and taosAdapter accepts connections.
pub fn readiness_command() -> Vec<String> {
    bash(&format!("{} && : < /dev/tcp/127.0.0.1/6041\n", has_status("23")))
}

/// Returns a command that succeeds if taosd is starting or running.
pub fn liveness_command() -> Vec<String> {
    bash(&format!("{}\n", has_status("123")))
}

/// Returns a shell test of taosd's status, which needs neither a login nor an mnode leader.
///
/// `taos --check` exits with code 0 in every state, and prints `0: unavailable`, `1: network ok`,
/// `2: service ok`, `3: service degraded` or `4: exiting` (`shellCheckServerStatus` in
/// `tools/shell/src/shellUtil.c` at 80e229ce).
fn has_status(codes: &str) -> String {
    format!(r"[[ $(taos --check) =~ [{codes}]:\ (network|service) ]]")
}

/// Detects from a pod's command or `preStop` hook how long the pod keeps running after taosd exits.
pub fn stop_delay(script: &str) -> StopDelay {
    if script.contains(STABLE_LEADER) {
        StopDelay::StableLeader
    } else if script.contains(FIRST_ELECTION) {
        StopDelay::FirstElection
    } else {
        StopDelay::None
    }
}

fn bash(script: &str) -> Vec<String> {
    ["/bin/bash", "-c", script].map(str::to_owned).into()
}
