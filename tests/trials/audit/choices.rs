//! The choices that make up a history. They are generated from a seed, or repeated from a file.
//!
//! A stored history names its stack, failures, edits and commands. It therefore keeps its meaning
//! when the generator or the key table changes.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::dice::Dice;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredHistory {
    pub(super) seed: u64,
    pub(super) choices: Vec<Value>,
}

pub(super) struct Choices {
    pub(super) history: StoredHistory,
    /// `None` for a stored history.
    dice: Option<Dice>,
    position: usize,
}

impl Choices {
    pub(super) fn new(history: StoredHistory) -> Self {
        let dice = history.choices.is_empty().then(|| Dice::new(history.seed));
        Self { history, dice, position: 0 }
    }

    pub(super) fn next<T: Serialize + DeserializeOwned>(
        &mut self,
        generate: impl FnOnce(&mut Dice) -> T,
    ) -> T {
        if self.position == self.history.choices.len() {
            // A history that was stored after its first round continues with new choices.
            let dice = self.dice.get_or_insert_with(|| Dice::new(self.history.seed));
            self.history.choices.push(serde_json::to_value(generate(dice)).unwrap());
        }
        self.position += 1;
        T::deserialize(&self.history.choices[self.position - 1]).unwrap()
    }

    pub(super) fn discard(&mut self) {
        assert!(self.dice.is_some(), "the stack of a stored history is now refused");
        self.history.choices.clear();
        self.position = 0;
    }
}
