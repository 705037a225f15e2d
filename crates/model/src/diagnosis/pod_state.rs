//! Classifies a pod from its own status.

use crate::k8s::views::{ContainerStatusView, PodView};
use crate::observed::LiveObject;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodState {
    Ready,
    /// The pod is being deleted. It stays Ready until its process stops responding.
    Stopping {
        is_ready: bool,
    },
    AwaitingScheduler,
    Unschedulable,
    /// The pod has a node, and nothing has failed.
    Starting,
    /// The main container has exited before, and is starting again.
    Restarting,
    /// The pod was Ready, and has become unready although its main container still runs.
    LostReadiness,
    /// Another container has failed twice, and runs again. It may only be waiting for the database.
    SidecarRestarting,
    ImageUnavailable,
    InitCrashLooping,
    /// A container keeps exiting with an error. Unless the kubelet is backing off, another attempt
    /// is running.
    CrashLooping {
        is_backing_off: bool,
    },
    /// A container waits for a different reason, such as a missing Secret.
    ContainerBlocked,
}

impl PodState {
    pub fn new(pod: PodView<'_>) -> Self {
        let has_condition = |name: &str, status: &str| {
            pod.metadata().condition(name).is_some_and(|condition| condition["status"] == status)
        };
        let is_ready = has_condition("Ready", "True");
        if pod.metadata().deleted_at().is_some() {
            Self::Stopping { is_ready }
        } else if is_ready {
            Self::Ready
        } else if let Some(failure) = Self::of_failing_container(pod) {
            failure
        } else if has_condition("PodScheduled", "False") {
            Self::Unschedulable
        } else if has_lost_readiness(pod) {
            Self::LostReadiness
        } else if pod.node_name().is_none() {
            Self::AwaitingScheduler
        } else if pod.main_status().is_some_and(|status| status.restarts() > Some(0)) {
            Self::Restarting
        } else {
            Self::Starting
        }
    }

    fn of_failing_container(pod: PodView<'_>) -> Option<Self> {
        let is_backing_off =
            |status: ContainerStatusView<'_>| status.waiting_reason() == Some("CrashLoopBackOff");
        let has_failed_twice = |status: ContainerStatusView<'_>| {
            status.restarts() > Some(1) && status.last_exit_code().unwrap_or(0) != 0
        };
        if pod.lacks_image() {
            Some(Self::ImageUnavailable)
        } else if pod.statuses().any(is_backing_off) {
            Some(Self::CrashLooping { is_backing_off: true })
        } else if pod.init_statuses().any(is_backing_off) {
            Some(Self::InitCrashLooping)
        } else if pod.main_status().is_some_and(has_failed_twice) {
            Some(Self::CrashLooping { is_backing_off: false })
        } else if pod.all_statuses().any(|status| waiting_error(status).is_some()) {
            Some(Self::ContainerBlocked)
        } else if pod.statuses().any(has_failed_twice) {
            Some(Self::SidecarRestarting)
        } else {
            None
        }
    }

    /// True if Services send clients to the pod. Use this to count on a pod.
    pub fn serves(self) -> bool {
        self == Self::Ready
    }

    /// True if the pod's process may still respond. Use this before treating a pod as failed.
    pub fn passes_probe(self) -> bool {
        match self {
            Self::Ready => true,
            Self::Stopping { is_ready } => is_ready,
            Self::AwaitingScheduler
            | Self::Unschedulable
            | Self::Starting
            | Self::Restarting
            | Self::SidecarRestarting
            | Self::LostReadiness
            | Self::ImageUnavailable
            | Self::InitCrashLooping
            | Self::CrashLooping { .. }
            | Self::ContainerBlocked => false,
        }
    }

    /// True if the log of a container's previous run explains why the pod is not Ready.
    pub fn has_crashed(self) -> bool {
        matches!(self, Self::SidecarRestarting | Self::InitCrashLooping | Self::CrashLooping { .. })
    }
}

impl LiveObject {
    pub fn pod_state(&self) -> PodState {
        PodState::new(self.as_pod())
    }
}

/// Returns the reason that a container waits, unless the wait is part of a normal start.
pub(super) fn waiting_error(status: ContainerStatusView<'_>) -> Option<&str> {
    status
        .waiting_reason()
        .filter(|reason| !matches!(*reason, "ContainerCreating" | "PodInitializing"))
}

/// Returns when a pod last became Ready or unready, in RFC 3339.
pub fn readiness_changed_at(pod: PodView<'_>) -> Option<&str> {
    pod.metadata().condition("Ready")?["lastTransitionTime"].as_str()
}

/// Returns when the main container started, if it runs and fails its own readiness probe. After a
/// Node recovers, its pods stay unready for a while, although their probes succeed.
pub fn failing_probe_since(pod: PodView<'_>) -> Option<&str> {
    pod.main_status().filter(|status| !status.is_ready())?.started_at()
}

/// True if a pod is down, and its main container last ran out of memory.
pub fn is_out_of_memory(pod: PodView<'_>) -> bool {
    !PodState::new(pod).passes_probe()
        && pod.main_status().is_some_and(ContainerStatusView::was_oom_killed)
}

fn has_lost_readiness(pod: PodView<'_>) -> bool {
    let time = |text: Option<&str>| text?.parse::<jiff::Timestamp>().ok();
    time(pod.started_at()).is_some_and(|started| Some(started) < time(readiness_changed_at(pod)))
}
