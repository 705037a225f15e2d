//! Kills every database process. A running cluster can hide that it cannot start from its files.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use tsinfra::k8s::object::ObjectKey;
use tsinfra::observed::LiveObject;
use tsinfra::plan::step::Action;

use super::Run;
use crate::Error;

const SIGNAL_SCRIPT: &str = include_str!("signal.sh");

impl Run<'_> {
    /// The cluster must recover without an apply, and have every row. The client writes only during
    /// commands, so no write is in flight.
    pub(super) async fn crash(&self) -> Result<(), Error> {
        let before = self.start_times().await?;
        println!("killing the processes of all {} members", before.len());
        self.kill_all().await?;

        // The pods stay Ready until the kubelets detect the exits.
        let place = self.deployment.place;
        let have_restarted = async || {
            let now = self.start_times().await?;
            for (pod, old) in &before {
                if now.get(pod).is_none_or(|new| new.is_none() || new == old) {
                    return Err(format!("{pod} has not restarted").into());
                }
            }
            Ok(())
        };
        place.wait_for("the restart after the kill", have_restarted).await?;

        let is_healthy = async || self.deployment.quietly("status --detailed-exitcode").await;
        place.wait_for("the recovery from the kill", is_healthy).await?;
        self.deployment.check_health().await?;
        self.compare().await
    }

    /// The start time of each member's container, if the container is running.
    async fn start_times(&self) -> Result<BTreeMap<ObjectKey, Option<String>>, Error> {
        let mut times = BTreeMap::new();
        for (key, pod) in self.deployment.members().await? {
            times.insert(key, pod.as_pod().started_at().map(str::to_owned));
        }
        Ok(times)
    }

    async fn kill_all(&self) -> Result<(), Error> {
        let (members, place) = (self.deployment.members().await?, self.deployment.place);
        if place.site.live().is_none() {
            return place.simulate(|cluster| {
                for (pod, _) in &members {
                    cluster.crash(pod, Duration::from_secs(1));
                }
            });
        }

        // All processes freeze first, so that none can react to the death of another.
        for signal in ["STOP", "KILL"] {
            try_join_all(members.iter().map(|(key, pod)| self.signal(key, pod, signal))).await?;
        }
        Ok(())
    }

    async fn signal(&self, key: &ObjectKey, pod: &LiveObject, signal: &str) -> Result<(), Error> {
        let container = pod.text("/spec/containers/0/name").ok_or("a pod has no container")?;
        let action = Action::Restart {
            pod: key.clone(),
            uid: pod.uid().to_owned(),
            container: container.to_owned(),
            command: ["/bin/sh", "-c", SIGNAL_SCRIPT, "signal", signal].map(str::to_owned).into(),
        };
        self.deployment.place.perform(&action).await
    }
}
