//! Finds keys by a suffix of their path, or by search terms.

use super::key::{Key, ValueType};

#[derive(Clone, Debug)]
pub struct KeyEntry {
    /// The path, ending with the key's name. User-defined names appear as uppercase placeholders.
    pub path: Vec<&'static str>,
    pub key: Key,
}

/// Lists every configuration key in `tables`, including nested keys. Each table comes before the
/// keys inside it.
pub fn entries(tables: &[Key]) -> Vec<KeyEntry> {
    let mut entries = Vec::new();
    collect(tables, &[], &mut entries);
    entries
}

fn collect(keys: &[Key], parent_path: &[&'static str], entries: &mut Vec<KeyEntry>) {
    for key in keys {
        let mut path = parent_path.to_vec();
        path.push(key.name);
        entries.push(KeyEntry { path: path.clone(), key: *key });
        if let ValueType::Named(name, _) = key.value_type {
            path.push(name);
        }
        collect(&key.value_type.keys().unwrap_or_default(), &path, entries);
    }
}

/// Returns the entries that match a path such as `nodes`, `pool.nodes` or
/// `cluster.history.pool.data.nodes`.
pub fn find_by_path(entries: &[KeyEntry], text: &str) -> Vec<KeyEntry> {
    let text = text.trim_matches(|ch: char| "[]()`\"' ".contains(ch));
    let words: Vec<&str> = text.split('.').collect();
    entries.iter().filter(|entry| matches_suffix(&entry.path, &words)).cloned().collect()
}

/// Normalizes a name, so that `nodeSelector`, `node-selector` and `node_selector` are equal.
pub fn normalize_name(word: &str) -> String {
    word.chars().filter(|ch| ch.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns the configuration keys whose name or allowed values match `text`. If none match,
/// searches their descriptions.
pub fn search(entries: &[KeyEntry], text: &str) -> Vec<KeyEntry> {
    // Treat singular and plural as equal.
    let stem = |word: &str| word.trim_end_matches('s').to_lowercase();
    let text = stem(text);
    let is_named = |entry: &&KeyEntry| {
        let has_word = match entry.key.value_type {
            ValueType::Keyword(words) => words().iter().any(|word| stem(word) == text),
            _ => false,
        };
        has_word || entry.key.name.split('_').any(|part| stem(part) == text)
    };
    let named: Vec<KeyEntry> = entries.iter().filter(is_named).cloned().collect();
    // With several terms, each must appear in the path or the description.
    let terms: Vec<String> = text.split_whitespace().map(stem).collect();
    let matches_description = |entry: &&KeyEntry| {
        let description = entry.key.description.split(|ch: char| !ch.is_alphanumeric());
        let path = entry.path.iter().flat_map(|name| name.split('_')).filter(|_| terms.len() > 1);
        let words: Vec<String> =
            description.chain(path).filter(|word| !word.is_empty()).map(stem).collect();
        !terms.is_empty() && terms.iter().all(|word| words.contains(word))
    };
    if named.is_empty() {
        entries.iter().filter(matches_description).cloned().collect()
    } else {
        named
    }
}

/// True if `words` matches the end of the key path `path`. `words` may omit user-chosen names, such
/// as a pool's name.
fn matches_suffix(path: &[&str], words: &[&str]) -> bool {
    let (Some((last, path)), Some((word, words))) = (path.split_last(), words.split_last()) else {
        return words.is_empty();
    };
    let is_placeholder = last.chars().all(|ch| ch.is_ascii_uppercase());
    if is_placeholder {
        !words.is_empty() && matches_suffix(path, words)
            || matches_suffix(path, &[words, &[*word]].concat())
    } else {
        normalize_name(last) == normalize_name(word) && matches_suffix(path, words)
    }
}
