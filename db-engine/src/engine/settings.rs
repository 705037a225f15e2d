//! An engine's settings, in its own names and units.

use std::collections::BTreeMap;

use crate::statement::Statement;

/// Validates the database settings in a stack, and defines how they are applied to members.
pub trait EngineSettings {
    /// Checks that a setting with this name would reach the engine's configuration.
    ///
    /// # Errors
    /// The reason, and a suggestion.
    fn check_setting_name(&self, setting: &str) -> Result<(), InvalidSetting>;

    /// Validates the value of a setting that tsinfra itself uses in calculations.
    ///
    /// # Errors
    /// The accepted values.
    fn check_setting_value(&self, _setting: &str, _value: &str) -> Result<(), InvalidSetting> {
        Ok(())
    }

    /// Checks that this version of the database accepts a value. Values from Secrets skip this
    /// check.
    ///
    /// # Errors
    /// The accepted values.
    fn check_setting_type(
        &self,
        _version: &str,
        _setting: &str,
        _value: &str,
    ) -> Result<(), InvalidSetting> {
        Ok(())
    }

    /// False if the members of this role ignore their own value of a setting.
    fn is_read_by(&self, _setting: &str, _role: crate::cluster::Role) -> bool {
        true
    }

    /// Checks what a valid setting does in the database.
    fn check_setting_effect(&self, _setting: &str, _value: &str) -> Option<SettingProblem> {
        None
    }

    /// The feature that a setting configures, if only the vendor's enterprise edition has it and
    /// the database does not report that edition.
    fn enterprise_feature(&self, _setting: &str, _edition: Option<&str>) -> Option<&'static str> {
        None
    }

    /// True if a process beside the database server reads this setting.
    fn is_companion_setting(&self, _setting: &str) -> bool {
        false
    }

    /// True if queries fail with this setting while any compute member is down.
    fn needs_all_compute_members(&self, _setting: &str, _value: &str) -> bool {
        false
    }

    /// True for a fixed setting that older states do not record, even if it is set.
    fn is_newly_fixed(&self, _setting: &str) -> bool {
        false
    }

    /// Returns the free space below which a member rejects writes, if the engine has such a limit.
    fn disk_reserve(&self, _settings: &BTreeMap<String, String>) -> Option<DiskReserve> {
        None
    }

    /// Checks that a release can serve TLS to its clients.
    ///
    /// # Errors
    /// The reason, and the alternative.
    fn check_tls(&self, _version: &str) -> Result<(), super::Unsupported> {
        Ok(())
    }

    /// The settings that a stack must not set together with `tls`.
    fn settings_managed_by_tls(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether a setting configures TLS in an edition other than the vendor's open-source image.
    fn is_unsupported_tls_setting(&self, _setting: &str) -> bool {
        false
    }

    fn setting_variable(&self, setting: &str) -> String {
        setting.to_owned()
    }

    /// Whether this setting has one value for the whole cluster in this release, although other
    /// settings can differ by pool.
    fn is_global_setting(&self, _version: &str, _setting: &str) -> bool {
        false
    }

    /// The start of the statement that changes this setting; the caller appends the value. `None`
    /// if set by environment variable.
    fn setting_statement(&self, _version: &str, _setting: &str) -> Option<String> {
        None
    }

    /// Checks that this release can safely run [`Self::setting_statement`].
    ///
    /// # Errors
    /// The reason, and the alternative.
    fn check_setting_change(
        &self,
        _version: &str,
        _setting: &str,
    ) -> Result<(), super::Unsupported> {
        Ok(())
    }

    /// True if a statement stores this setting, but members read it only when they start.
    fn is_read_at_startup(&self, _setting: &str) -> bool {
        false
    }

    /// True if a running member can take this value of an environment variable from
    /// [`Self::online_statement`].
    fn is_online_setting(&self, _version: &str, _variable: &str, _value: &str) -> bool {
        false
    }

    /// The statement that gives one running member these values, each of which passed
    /// [`Self::is_online_setting`].
    fn online_statement(
        &self,
        _values: &BTreeMap<String, String>,
        _member_id: i64,
    ) -> Option<Statement> {
        None
    }

    /// Quotes a value as a string literal for the statement that changes a setting. `None` if no
    /// literal can hold the value.
    fn setting_literal(&self, value: &str) -> Option<String> {
        Some(format!("'{}'", value.replace('\'', "''")))
    }

    /// True if `seen`, a setting's value as the database reports it, is equivalent to the stack's
    /// `value`.
    fn has_value(&self, seen: &str, value: &str) -> bool {
        seen == value
    }
}

/// A setting that the database accepts, but that does not do what it seems to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingProblem {
    Ineffective(super::Unsupported),
    /// The user may intend the effect.
    Doubtful(super::Unsupported),
}

/// The part of a data volume that a database keeps free.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DiskReserve {
    /// The setting that controls the reserve.
    pub setting: &'static str,
    pub size: ReserveSize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ReserveSize {
    Bytes(u64),
    /// A share of the file system, from 0 to 1.
    Share(f64),
}

impl DiskReserve {
    /// Returns the reserved bytes of a file system of this size.
    pub fn bytes(self, total_bytes: u64) -> u64 {
        match self.size {
            ReserveSize::Bytes(bytes) => bytes,
            ReserveSize::Share(share) => (total_bytes as f64 * share) as u64,
        }
    }
}

/// A name or value that the engine does not accept. The caller's message names the setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid setting")]
pub struct InvalidSetting {
    /// The rule that the setting breaks, or the fix.
    pub help: String,
}

impl InvalidSetting {
    pub(crate) fn new(help: impl Into<String>) -> Self {
        Self { help: help.into() }
    }
}
