//! Suggests the engine setting that a misspelled name refers to.

use std::collections::BTreeMap;

use db_engine::engine::Engine;
use db_engine::engine::SettingSpelling;
use tsinfra_model::stack::nearest::one_edit_away;

/// The length of a node-type prefix such as `dn_`. IoTDB users often omit it.
const PREFIX_LENGTH: usize = 3;

/// An engine's setting names, indexed so that a lookup does not scan all of them.
pub struct KnownSettings {
    /// The known setting names, grouped by each length that a misspelling of the name can have.
    candidates: BTreeMap<usize, Vec<&'static str>>,
    ignores_case: bool,
}

impl KnownSettings {
    pub fn for_engine(engine: &'static dyn Engine) -> Self {
        let mut candidates: BTreeMap<usize, Vec<&'static str>> = BTreeMap::new();
        for name in engine.info().setting_names() {
            let length = name.len();
            let shorter =
                [PREFIX_LENGTH, 1].into_iter().filter_map(|omitted| length.checked_sub(omitted));
            for typed in shorter.chain([length, length + 1]) {
                candidates.entry(typed).or_default().push(name);
            }
        }
        Self { candidates, ignores_case: engine.info().setting_spelling != SettingSpelling::Exact }
    }

    /// Suggests a known setting for an unknown name that differs only in case, by a missing prefix,
    /// or by one character.
    pub fn suggest(&self, name: &str) -> Option<&'static str> {
        let candidates = self.candidates.get(&name.chars().count())?.iter().copied();
        let same = candidates.clone().find(|known| known.eq_ignore_ascii_case(name));
        if same.is_some_and(|same| same == name || self.ignores_case) {
            return None;
        }
        let is_prefixed = |known: &&str| {
            let prefix = known.strip_suffix(name);
            prefix.is_some_and(|prefix| prefix.len() == PREFIX_LENGTH && prefix.ends_with('_'))
        };
        same.or_else(|| candidates.clone().find(is_prefixed))
            .or_else(|| one_edit_away(name, candidates))
    }
}
