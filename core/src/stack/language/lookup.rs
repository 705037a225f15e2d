//! Keys by the words a user has for them: the last part of an address, or more of it.

use super::{Key, Shape};

/// A key, and the names that lead to it; one that the user chooses in capitals.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The names, the key's own last.
    pub path: Vec<&'static str>,
    /// The key.
    pub key: Key,
}

/// All keys below these tables, each behind the table it is in.
pub fn entries(tables: &[Key]) -> Vec<Entry> {
    let mut entries = Vec::new();
    collect(tables, &[], &mut entries);
    entries
}

fn collect(keys: &[Key], around: &[&'static str], entries: &mut Vec<Entry>) {
    for key in keys {
        let mut path = around.to_vec();
        path.push(key.name);
        entries.push(Entry { path: path.clone(), key: *key });
        if let Shape::Named(name, _) = key.shape {
            path.push(name);
        }
        collect(&key.shape.keys().unwrap_or_default(), &path, entries);
    }
}

/// The entries that a text such as `nodes`, `pool.nodes` or `cluster.history.pool.data.nodes` may mean.
pub fn meant(entries: &[Entry], text: &str) -> Vec<Entry> {
    let text = text.trim_matches(|sign: char| "[]()`\"' ".contains(sign));
    let words: Vec<&str> = text.split('.').collect();
    entries.iter().filter(|entry| leads(&entry.path, &words)).cloned().collect()
}

/// A name without what differs between languages: `nodeSelector` and `node-selector` are `node_selector`.
pub(super) fn plain(word: &str) -> String {
    word.chars().filter(|sign| sign.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The entries whose name or words have a text in them, or else those whose meaning has.
pub fn about(entries: &[Entry], text: &str) -> Vec<Entry> {
    // One and several are the same to whoever searches.
    let stem = |word: &str| word.trim_end_matches('s').to_lowercase();
    let text = stem(text);
    let is_named = |entry: &&Entry| {
        let has_word = match entry.key.shape {
            Shape::Word(words) => words().iter().any(|word| stem(word) == text),
            _ => false,
        };
        has_word || entry.key.name.split('_').any(|part| stem(part) == text)
    };
    let named: Vec<Entry> = entries.iter().filter(is_named).cloned().collect();
    // Of several words each has to be in the path or the meaning.
    let asked: Vec<String> = text.split_whitespace().map(stem).collect();
    let tells = |entry: &&Entry| {
        let about = entry.key.about.split(|sign: char| !sign.is_alphanumeric());
        let path = entry.path.iter().flat_map(|name| name.split('_')).filter(|_| asked.len() > 1);
        let words: Vec<String> = about.chain(path).filter(|it| !it.is_empty()).map(stem).collect();
        !asked.is_empty() && asked.iter().all(|word| words.contains(word))
    };
    match named.is_empty() {
        true => entries.iter().filter(tells).cloned().collect(),
        false => named,
    }
}

/// Whether these words end where a path does. Names that the user chooses may be there behind their table, or not at all.
fn leads(path: &[&str], words: &[&str]) -> bool {
    let (Some((last, path)), Some((word, words))) = (path.split_last(), words.split_last()) else {
        return words.is_empty();
    };
    let is_chosen = last.chars().all(|sign| sign.is_ascii_uppercase());
    match is_chosen {
        true => !words.is_empty() && leads(path, words) || leads(path, &[words, &[*word]].concat()),
        false => plain(last) == plain(word) && leads(path, words),
    }
}
