//! The model of `[unattended]`: the work that a CronJob may do without a person.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Serialize};

use super::Stack;
use super::schedule::{CronSchedule, MaintenanceWindow};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unattended {
    /// The image of this tsinfra release.
    pub image: String,
    pub pull_secrets: Vec<String>,
    /// The interval between runs. It divides an hour or a day.
    pub every_seconds: u64,
    pub allow: BTreeSet<Repair>,
    pub window: Option<MaintenanceWindow>,
    /// The time zone of the backup and drill schedules.
    pub timezone: String,
    /// The Secret whose key `url` holds the webhook.
    pub notify_secret: Option<String>,
    /// How long a member's Node must have been deleted before the member is replaced.
    pub replace_after_seconds: u64,
    /// The result of [`Stack::to_stored`] before planning changed any name or size.
    #[serde(skip)]
    pub original: Option<Arc<str>>,
}

impl Unattended {
    /// Returns the CronJob's schedule in UTC, or `None` if cron cannot express the interval.
    pub fn schedule(&self) -> Option<CronSchedule> {
        let divides = |unit: u64, period: u64| {
            let count = self.every_seconds / unit;
            (self.every_seconds.is_multiple_of(unit) && period.is_multiple_of(count))
                .then_some(count)
        };
        let text = match (divides(60, 60), divides(3600, 24)) {
            (_, Some(24)) => "0 0 * * *".to_owned(),
            (_, Some(hours)) => format!("0 */{hours} * * *"),
            (Some(minutes), None) => format!("*/{minutes} * * * *"),
            (None, None) => return None,
        };
        text.parse().ok()
    }
}

/// A kind of work that a person can approve in advance. An unattended run does the work in the
/// order of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Repair {
    RestoreObjects,
    FinishApproved,
    RestartStuck,
    ReplaceMember,
    ExpandVolumes,
    RenewCertificates,
    RotatePasswords,
    PlaceDatabases,
    SeparateReplicas,
    Backup,
    Drill,
}

impl Repair {
    pub const ALL: [Self; 11] = [
        Self::RestoreObjects,
        Self::FinishApproved,
        Self::RestartStuck,
        Self::ReplaceMember,
        Self::ExpandVolumes,
        Self::RenewCertificates,
        Self::RotatePasswords,
        Self::PlaceDatabases,
        Self::SeparateReplicas,
        Self::Backup,
        Self::Drill,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::RestoreObjects => "restore-objects",
            Self::FinishApproved => "finish-approved",
            Self::RestartStuck => "restart-stuck",
            Self::ReplaceMember => "replace-member",
            Self::ExpandVolumes => "expand-volumes",
            Self::RenewCertificates => "renew-certificates",
            Self::RotatePasswords => "rotate-passwords",
            Self::PlaceDatabases => "place-databases",
            Self::SeparateReplicas => "separate-replicas",
            Self::Backup => "backup",
            Self::Drill => "drill",
        }
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Stack {
    /// Serializes the stack for its unattended runs, with modules expanded and inputs resolved.
    /// Only the same release reads the text, so it is not a stored format.
    pub fn to_stored(&self) -> Arc<str> {
        let original = self.unattended.as_ref().and_then(|unattended| unattended.original.clone());
        original.unwrap_or_else(|| serde_json::to_string(self).unwrap_or_default().into())
    }

    /// Reverses [`Self::to_stored`].
    pub fn from_stored(text: &str) -> serde_json::Result<Self> {
        let mut stack: Self = serde_json::from_str(text)?;
        let missing = || serde_json::Error::custom("it has no `[unattended]`");
        stack.unattended.as_mut().ok_or_else(missing)?.original = Some(text.into());
        Ok(stack)
    }
}
