//! What something is like but for what was given to it on the way: uids, versions, addresses, and how long ago
//! things were. Two worlds of one outline differ in nothing that anybody decides by.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use crate::object::{Kind, ObjectKey};
use crate::observed::LiveObject;

/// Fields that only say which writing it was, or where something can be reached.
const GIVEN: [&str; 7] = [
    "resourceVersion",
    "holderIdentity",
    "leaseTransitions",
    "podIP",
    "clusterIP",
    "clusterIPs",
    "ingress",
];

/// What is older is over: nobody waits for anything so long, nor do pods stay that stop, nor is a lock held.
const LONG_AGO_MS: u64 = 61_000;

/// The same in simulated databases.
const LONG_AGO_THERE_MS: u64 = 26_000;

/// A name that was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Given {
    /// A uid, by its digest.
    Uid(u64),
    /// A moment, to the second, by the digest of its text.
    Time(u64),
}

/// The digest of a text or a value without the names given on the way, and those in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Outline {
    digest: u64,
    given: Vec<Given>,
}

/// Draws an outline.
#[derive(Default)]
pub(super) struct Pen {
    digest: DefaultHasher,
    given: Vec<Given>,
}

impl Pen {
    /// What was drawn.
    pub(super) fn lift(self) -> Outline {
        Outline { digest: self.digest.finish(), given: self.given }
    }

    pub(super) fn number(&mut self, number: u64) {
        self.digest.write_u64(number);
    }

    /// A text, with any names in it.
    pub(super) fn text(&mut self, text: &str) {
        let (mut rest, mut at) = (text.as_bytes(), 0);
        while let Some(dash) = rest.get(at..).and_then(|it| it.iter().position(|b| *b == b'-')) {
            at += dash;
            match name_at(rest, at) {
                Some((from, to, given)) => {
                    self.digest.write(rest.get(..from).unwrap_or_default());
                    self.digest.write_u8(0xfe);
                    self.given.push(given);
                    (rest, at) = (rest.get(to..).unwrap_or_default(), 0);
                }
                None => at += 1,
            }
        }
        self.digest.write(rest);
        self.digest.write_u8(0xff);
    }

    /// Anything, as it is written to a file.
    pub(super) fn whole(&mut self, it: &impl Serialize) -> Option<()> {
        self.text(&serde_json::to_string(it).ok()?);
        Some(())
    }

    /// A value of a manifest.
    pub(super) fn value(&mut self, value: &Value) {
        match value {
            Value::String(text) => self.text(text),
            Value::Array(list) => {
                self.number(list.len() as u64);
                list.iter().for_each(|one| self.value(one));
            }
            Value::Object(map) => {
                for (name, value) in map.iter().filter(|(name, _)| !GIVEN.contains(&name.as_str()))
                {
                    self.text(name);
                    self.value(value);
                }
                self.digest.write_u8(0xfd);
            }
            Value::Number(number) => match number.as_i64() {
                Some(number) => self.digest.write_i64(number),
                None => self.text(&number.to_string()),
            },
            Value::Bool(yes) => self.digest.write_u8(u8::from(*yes)),
            Value::Null => self.digest.write_u8(2),
        }
    }

    /// The state of a simulated database: its times are told by their names.
    pub(super) fn state(&mut self, state: &Value, now_ms: u64, stamp: &dyn Fn(u64) -> String) {
        match state {
            Value::Array(list) => list.iter().for_each(|one| self.state(one, now_ms, stamp)),
            Value::Object(map) => {
                for (name, value) in map {
                    self.text(name);
                    match value.as_u64().filter(|_| name.ends_with("_ms")) {
                        Some(at) => {
                            self.time(at, now_ms, LONG_AGO_THERE_MS);
                            self.text(&stamp(at));
                        }
                        None => self.state(value, now_ms, stamp),
                    }
                }
            }
            value => self.value(value),
        }
        self.digest.write_u8(0xfc);
    }

    /// A moment, by how far it is from now.
    pub(super) fn moment(&mut self, at_ms: u64, now_ms: u64) {
        self.time(at_ms, now_ms, LONG_AGO_MS);
    }

    fn time(&mut self, at_ms: u64, now_ms: u64, long_ago_ms: u64) {
        // Some are never to come.
        let is_to_come = at_ms < u64::MAX / 4;
        self.number(if is_to_come { at_ms.saturating_sub(now_ms) } else { u64::MAX });
        self.number(now_ms.saturating_sub(at_ms).min(long_ago_ms));
    }
}

/// The name whose first dash is there, if it is one, with its place.
fn name_at(text: &[u8], dash: usize) -> Option<(usize, usize, Given)> {
    const UID: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    const TIME: &[u8] = b"9999-99-99T99:99:99";
    let is_like = |found: &[u8], form: &[u8]| {
        found.iter().zip(form).all(|(found, form)| match form {
            b'x' => found.is_ascii_hexdigit(),
            b'9' => found.is_ascii_digit(),
            other => found == other,
        })
    };
    let digest = |found: &[u8]| {
        let mut digest = DefaultHasher::new();
        digest.write(found);
        digest.finish()
    };
    let found = |before: usize, form: &[u8]| {
        let from = dash.checked_sub(before)?;
        let found = text.get(from..from + form.len()).filter(|found| is_like(found, form))?;
        Some((from, from + form.len(), digest(found)))
    };
    let uid = found(8, UID).map(|(from, to, name)| (from, to, Given::Uid(name)));
    uid.or_else(|| found(4, TIME).map(|(from, to, name)| (from, to, Given::Time(name))))
}

/// Outlines drawn one after the other: a name counts by where it first came.
#[derive(Default)]
pub(super) struct Picture {
    digest: DefaultHasher,
    names: BTreeMap<Given, u64>,
}

impl Picture {
    /// What must be told apart by every name in it, moments too: a plan.
    pub(super) fn know(&mut self, outline: &Outline) {
        for given in &outline.given {
            let next = self.names.len() as u64;
            self.names.entry(*given).or_insert(next);
        }
        self.add(outline);
    }

    /// What comes next.
    pub(super) fn add(&mut self, outline: &Outline) {
        self.digest.write_u64(outline.digest);
        for given in &outline.given {
            let next = self.names.len() as u64;
            let number = match given {
                Given::Uid(_) => *self.names.entry(*given).or_insert(next),
                // One that no plan speaks of is past.
                Given::Time(_) => self.names.get(given).copied().unwrap_or(u64::MAX),
            };
            self.digest.write_u64(number);
        }
    }

    /// What stands in no order of its own: its names bring one another no further.
    pub(super) fn add_all<'a>(&mut self, outlines: impl Iterator<Item = &'a Outline>) {
        let each = outlines.map(|outline| {
            let mut digest = DefaultHasher::new();
            digest.write_u64(outline.digest);
            let number = |given| self.names.get(given).copied().unwrap_or(u64::MAX);
            outline.given.iter().for_each(|given| digest.write_u64(number(given)));
            digest.finish()
        });
        let all = each.fold(0_u64, u64::wrapping_add);
        self.digest.write_u64(all);
    }

    /// All of it as one number.
    pub(super) fn digest(&self) -> u64 {
        self.digest.finish()
    }
}

/// The outlines of objects, drawn once for as long as the objects stay as they are.
#[derive(Clone, Debug, Default)]
pub(super) struct Outlines(BTreeMap<ObjectKey, (Arc<LiveObject>, Arc<Outline>)>);

impl Outlines {
    /// That of an object.
    pub(super) fn of(&mut self, key: &ObjectKey, object: &Arc<LiveObject>) -> Arc<Outline> {
        if let Some((_, outline)) = self.0.get(key).filter(|(it, _)| Arc::ptr_eq(it, object)) {
            return outline.clone();
        }
        let mut pen = Pen::default();
        pen.text(&key.to_string());
        pen.value(&object.value);
        // Nobody applies machines.
        for (manager, fields) in object.managers.iter().filter(|_| key.kind != Kind::Node) {
            pen.text(manager);
            fields.iter().for_each(|field| pen.text(field));
        }
        let outline = Arc::new(pen.lift());
        self.0.insert(key.clone(), (object.clone(), outline.clone()));
        outline
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn picture(plan: &str, texts: &[&str]) -> u64 {
        let outline = |text: &str| {
            let mut pen = Pen::default();
            pen.text(text);
            pen.lift()
        };
        let mut picture = Picture::default();
        picture.know(&outline(plan));
        texts.iter().for_each(|text| picture.add(&outline(text)));
        picture.digest()
    }

    const A: &str = "0a1b2c3d-0000-4000-8000-0123456789ab";
    const B: &str = "ffffffff-0000-4000-8000-0123456789ab";
    const T: &str = "2026-01-01T00:00:07Z";

    #[test]
    fn names_count_by_where_they_come_again() {
        let volume = |uid: &str| format!("pvc-{uid}");
        assert_eq!(picture("", &[A, &volume(A), B]), picture("", &[B, &volume(B), A]));
        assert_ne!(picture("", &[A, &volume(A)]), picture("", &[A, &volume(B)]));
        assert_ne!(picture("", &["a-b"]), picture("", &["a-c"]));
    }

    #[test]
    fn what_a_plan_speaks_of_is_told_apart() {
        assert_ne!(picture(A, &[A]), picture(A, &[B]));
        let other = "2026-01-01T00:00:08Z";
        assert_ne!(picture(T, &[T]), picture(T, &[other]));
        assert_eq!(picture("", &[T]), picture("", &[other]));
    }

    #[test]
    fn what_is_long_over_is_alike() {
        let seen = |up_ms: u64, now_ms: u64| {
            let mut pen = Pen::default();
            pen.state(&json!({ "up": true, "up_ms": up_ms }), now_ms, &|_| String::new());
            pen.lift()
        };
        assert_eq!(seen(0, 40_000), seen(500, 90_000));
        assert_ne!(seen(0, 1_000), seen(0, 2_000));
        assert_ne!(seen(5_000, 1_000), seen(5_000, 2_000));
    }
}
