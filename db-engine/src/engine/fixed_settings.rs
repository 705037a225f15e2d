//! The settings that cannot change after a cluster's first start, and the spelling of their names.

/// How an engine matches the name of a setting, and of its environment variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingSpelling {
    /// The variable has exactly the setting's name.
    Exact,
    /// Names ignore letter case. A variable has this prefix, and its underscores are ignored.
    Loose { variable_prefix: &'static str },
}

/// The name of a setting. It has no `==`, because a stack can spell one setting in several ways.
#[derive(Clone, Copy, Debug)]
pub struct SettingName {
    name: &'static str,
    spelling: SettingSpelling,
}

impl SettingName {
    pub const fn new(name: &'static str, spelling: SettingSpelling) -> Self {
        Self { name, spelling }
    }

    /// The spelling of the vendor's manual.
    pub fn as_str(self) -> &'static str {
        self.name
    }

    /// True if the database reads this key of a `settings` table as the setting.
    pub fn matches(self, key: &str) -> bool {
        match self.spelling {
            SettingSpelling::Exact => key == self.name,
            SettingSpelling::Loose { .. } => key.eq_ignore_ascii_case(self.name),
        }
    }

    /// True if the database reads this environment variable as the setting.
    pub fn matches_variable(self, variable: &str) -> bool {
        let SettingSpelling::Loose { variable_prefix } = self.spelling else {
            return variable == self.name;
        };
        let Some(words) = variable.strip_prefix(variable_prefix) else { return false };

        let letters = words.bytes().filter(|letter| *letter != b'_');
        letters.eq(self.name.bytes().map(|letter| letter.to_ascii_uppercase()))
    }
}

impl std::fmt::Display for SettingName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// The members that must agree on a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingScope {
    /// All members that read the setting need the same value.
    Cluster,
    /// Each member keeps its own value, such as an address or a directory.
    Member,
}

/// A setting whose later change has no effect, or keeps a member from starting.
#[derive(Clone, Copy, Debug)]
pub struct FixedSetting {
    pub name: SettingName,
    pub scope: SettingScope,
    /// Why the setting cannot change.
    pub reason: &'static str,
}

impl FixedSetting {
    /// Returns the setting's value in a container's variables. The last spelling takes effect.
    pub fn value_in<'a>(
        &self,
        variables: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Option<&'a str> {
        let own = variables.into_iter().filter(|(name, _)| self.name.matches_variable(name));
        own.last().map(|(_, value)| value).filter(|value| !value.is_empty())
    }
}
