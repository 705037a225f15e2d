//! What was worked out of an object, kept for whoever asks again: worlds and plans look at the same object again and
//! again, and walking its fields costs most of a look.

use std::sync::{Arc, OnceLock, Weak};

use serde_json::Value;

use super::{LiveObject, Managers};

/// One answer, which all copies of the memo share. Good only for the very value and owners it was worked out of; all memos
/// count as equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memo<T>(Arc<OnceLock<Known<T>>>);

#[derive(Debug)]
struct Known<T> {
    /// Held weakly: the place in memory stays taken, and whoever changes the object need not copy it.
    value: Weak<Value>,
    managers: Weak<Managers>,
    answer: T,
}

impl<T: Clone> Memo<T> {
    /// What was worked out of this object before, or is now.
    pub(crate) fn of(&self, live: &LiveObject, work_out: impl FnOnce() -> T) -> T {
        let known = self.0.get();
        if let Some(known) = known.filter(|known| known.is_of(live)) {
            return known.answer.clone();
        }
        let answer = work_out();
        if known.is_none() {
            let (value, managers) = (Arc::downgrade(&live.value), Arc::downgrade(&live.managers));
            // Where another copy was quicker, its word stands.
            drop(self.0.set(Known { value, managers, answer: answer.clone() }));
        }
        answer
    }
}

impl<T> Known<T> {
    fn is_of(&self, live: &LiveObject) -> bool {
        self.value.as_ptr() == Arc::as_ptr(&live.value)
            && self.managers.as_ptr() == Arc::as_ptr(&live.managers)
    }
}

impl<T> PartialEq for Memo<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Memo<T> {}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_answer_holds_until_the_object_changes() {
        let (memo, mut live) = (Memo::default(), LiveObject::of(json!({})));
        assert_eq!(memo.of(&live, || 1), 1);
        assert_eq!(memo.of(&live.clone(), || 2), 1);
        live.value_mut()["spec"] = json!({});
        assert_eq!(memo.of(&live, || 3), 3);
    }
}
