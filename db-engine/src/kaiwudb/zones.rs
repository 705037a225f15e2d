//! Parses zone configurations, which a dialect returns either as a target with YAML or as an
//! `ALTER` statement.

use std::collections::BTreeSet;

use crate::engine::ResponseError;
use crate::rows::Rows;

#[derive(Clone, Copy, Debug)]
pub struct Zone<'a> {
    /// The object that the zone applies to, such as `RANGE default` or `DATABASE sensors`.
    pub target: &'a str,
    /// The zone's settings as text, one per line, in the form `num_replicas: 3` or
    /// `num_replicas = 3,`.
    pub config: &'a str,
}

impl<'a> Zone<'a> {
    pub(super) fn parse_all(
        rows: &Rows<'a>,
        columns: &[&'static str],
    ) -> Result<Vec<Self>, ResponseError> {
        let [target, config] = columns else {
            let statements = rows.strings(columns.first().copied().unwrap_or_default())?;
            return Ok(statements.into_iter().filter_map(Self::from_statement).collect());
        };
        let zones = rows.strings(target)?.into_iter().zip(rows.strings(config)?);
        Ok(zones.map(|(target, config)| Self { target, config }).collect())
    }

    /// Parses `ALTER ... CONFIGURE ZONE USING ...`.
    fn from_statement(text: &'a str) -> Option<Self> {
        let (target, config) = text.strip_prefix("ALTER ")?.split_once(" CONFIGURE ZONE USING")?;
        Some(Self { target, config })
    }

    pub(super) fn get(&self, key: &str) -> Option<&'a str> {
        let value = |line: &'a str| {
            let rest = line.trim().strip_prefix(key)?.trim_start().strip_prefix([':', '='])?;
            Some(rest.trim().trim_end_matches(',').trim_matches('\''))
        };
        self.config.lines().find_map(value)
    }

    /// Returns the words of the zone's `constraints`. Their YAML can be a list that continues on
    /// indented lines, or a map.
    pub(super) fn constraints(&self) -> BTreeSet<&'a str> {
        let mut lines = self.config.lines().skip_while(|line| !line.starts_with("constraints:"));
        let first = lines.next().and_then(|line| line.strip_prefix("constraints:"));
        let lines = first.into_iter().chain(lines.take_while(|line| line.starts_with(' ')));

        let words = lines.flat_map(|line| line.split(['[', ']', '{', '}', ',', ' ', '\'', '"']));
        words.filter(|word| !word.is_empty()).collect()
    }

    /// The replica count, or `None` if the zone inherits it.
    pub(super) fn replicas(&self) -> Option<u32> {
        self.get("num_replicas")?.parse().ok()
    }
}
