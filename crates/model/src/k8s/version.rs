//! The version of the API server, and the first version of each feature that tsinfra uses.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A release series of Kubernetes 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KubernetesVersion {
    pub minor: u32,
}

impl KubernetesVersion {
    /// The oldest version that the tests run.
    pub const OLDEST: Self = Self { minor: 24 };
    /// The newest version that the tests run.
    pub const NEWEST: Self = Self { minor: 36 };

    /// Parses a version such as `v1.29.0-eks-5e0fdde`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_minor(text.strip_prefix("v1.")?)
    }

    /// Parses the response of `/version`. Managed services append `+` to `minor`, and some builds
    /// leave that field empty.
    pub fn from_response(response: &Value) -> Option<Self> {
        let fields = ["emulationMinor", "minor"].into_iter();
        let stated = fields.filter_map(|field| response[field].as_str()).find_map(Self::from_minor);
        stated.or_else(|| Self::parse(response["gitVersion"].as_str()?))
    }

    fn from_minor(text: &str) -> Option<Self> {
        let digits = text.split(|character: char| !character.is_ascii_digit()).next()?;
        Some(Self { minor: digits.parse().ok()? })
    }

    pub fn has(self, feature: KubernetesFeature) -> bool {
        self >= feature.since()
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.minor)
    }
}

/// A field or a behavior that [`KubernetesVersion::OLDEST`] lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KubernetesFeature {
    /// The rejection of unknown fields.
    FieldValidation,
    CronJobTimeZone,
    /// `nodeTaintsPolicy` in a topology spread constraint.
    NodeTaintsPolicy,
    OutOfServiceTaint,
    /// `persistentVolumeClaimRetentionPolicy`. Older controllers always retain PVCs.
    ClaimRetentionPolicy,
    /// The TCP keepalive parameters count as safe sysctls. The kubelet's version decides.
    KeepaliveSysctls,
    /// `restartPolicy` in an init container.
    NativeSidecars,
    /// A PVC's request can be lowered after a rejected expansion.
    ExpansionRecovery,
    /// `seLinuxChangePolicy`. Older kubelets relabel a volume that several pods can mount.
    SeLinuxChangePolicy,
    /// A PVC's `volumeAttributesClassName`.
    VolumeAttributesClass,
    /// A pod gets the zone label of its node.
    PodZoneLabel,
    /// Exec and port-forward require the verb `create`, even over a GET.
    CreateForPodConnections,
}

impl KubernetesFeature {
    /// Returns the first version in which the feature is on by default.
    pub fn since(self) -> KubernetesVersion {
        let minor = match self {
            Self::FieldValidation | Self::CronJobTimeZone => 25,
            Self::NodeTaintsPolicy | Self::OutOfServiceTaint => 26,
            Self::ClaimRetentionPolicy => 27,
            Self::KeepaliveSysctls | Self::NativeSidecars => 29,
            Self::ExpansionRecovery => 32,
            Self::SeLinuxChangePolicy => 33,
            Self::VolumeAttributesClass => 34,
            Self::PodZoneLabel | Self::CreateForPodConnections => 35,
        };
        KubernetesVersion { minor }
    }
}
