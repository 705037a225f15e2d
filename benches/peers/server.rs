//! A control plane of its own for one tool, and what its API server has counted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::live::bed::Bed;
use crate::live::twin::Twin;

/// `/proc` counts CPU time in hundredths of a second.
const TICKS_A_SECOND: f64 = 100.0;

/// The control plane, with the calling thread in its network namespace.
pub(crate) struct Server {
    twin: Option<Twin>,
    bed: Bed,
    home: TempDir,
    kubectl: PathBuf,
}

impl Server {
    pub(crate) fn start(kubectl: &Path, is_starved: bool, has_databases: bool) -> Self {
        let home = tempfile::tempdir().expect("a folder");
        let flags = ["--nodes=20", &format!("--starved={is_starved}")];
        let bed = Bed::start(&home.path().join("bed"), &flags).expect("a control plane");
        bed.enter();
        let twin = has_databases.then(|| Twin::start(&bed.kubeconfig));
        twin.iter().for_each(Twin::look_seldom);
        let server = Self { twin, bed, home, kubectl: kubectl.to_owned() };
        server.administer(
            "create clusterrolebinding operator --clusterrole=cluster-admin --user=operator",
        );
        server.administer("create namespace large");
        server
    }

    /// A folder for the tool's inputs and caches.
    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Access as the only user who is not exempt from priority and fairness.
    pub(crate) fn user_kubeconfig(&self) -> &Path {
        &self.bed.operator_kubeconfig
    }

    /// That user's requests so far, those turned away among them, and forwarded ports.
    pub(crate) fn requests(&self) -> (u64, u64) {
        let metrics = self.administer("get --raw /metrics");
        let sum = |name: &str, label: &str| -> u64 {
            let lines =
                metrics.lines().filter(|line| line.starts_with(name) && line.contains(label));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
        };
        let of_user = |what| {
            sum(
                &format!("apiserver_flowcontrol_{what}_requests_total"),
                "flow_schema=\"global-default\"",
            )
        };
        (
            of_user("dispatched") + of_user("rejected"),
            sum("apiserver_request_total", "subresource=\"portforward\""),
        )
    }

    /// User and system time of the API server so far.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let flag = format!("--audit-log-path={}", self.bed.audit_log.display());
        let mut processes = fs::read_dir("/proc").expect("processes").flatten().map(|it| it.path());
        let read =
            |process: &Path, file| fs::read_to_string(process.join(file)).unwrap_or_default();
        let server =
            processes.find(|it| read(it, "cmdline").contains(&flag)).expect("the API server");
        let stat = read(&server, "stat");
        let times = stat.split(' ').skip(13).take(2).filter_map(|it| it.parse::<f64>().ok());
        times.sum::<f64>() / TICKS_A_SECOND
    }

    /// Waits until each StatefulSet has its member.
    pub(crate) fn wait_for_sets(&self) {
        for _ in 0..100 {
            if !self.administer("get statefulsets -n large").contains(" 0/1 ") {
                // The lists by which the twin follows pods would count as work for tsinfra.
                self.twin.iter().for_each(Twin::stand_still);
                return;
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "a bench watches other processes by the clock"
            )]
            std::thread::sleep(Duration::from_secs(3));
        }
        panic!("the members do not become ready");
    }

    fn administer(&self, arguments: &str) -> String {
        let mut kubectl = Command::new(&self.kubectl);
        kubectl
            .env("HOME", self.home().join("administrator"))
            .env("KUBECONFIG", &self.bed.kubeconfig);
        let output = kubectl.args(arguments.split(' ')).output().expect("kubectl starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}
