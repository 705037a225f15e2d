//! Reads a series and its labels back from the statements that a backup stores.

use std::collections::BTreeMap;

use super::sql;
use crate::backup::{Definition, DefinitionPart};

/// The numbers of TsFile's `TSDataType`, `TSEncoding` and `CompressionType`.
const DATA_TYPES: [(&str, i32); 10] = [
    ("BOOLEAN", 0),
    ("INT32", 1),
    ("INT64", 2),
    ("FLOAT", 3),
    ("DOUBLE", 4),
    ("TEXT", 5),
    ("TIMESTAMP", 8),
    ("DATE", 9),
    ("BLOB", 10),
    ("STRING", 11),
];
const ENCODINGS: [(&str, i32); 9] = [
    ("PLAIN", 0),
    ("DICTIONARY", 1),
    ("RLE", 2),
    ("TS_2DIFF", 4),
    ("GORILLA", 8),
    ("ZIGZAG", 9),
    ("CHIMP", 11),
    ("SPRINTZ", 12),
    ("RLBE", 13),
];
const COMPRESSORS: [(&str, i32); 6] =
    [("UNCOMPRESSED", 0), ("SNAPPY", 1), ("GZIP", 2), ("LZ4", 7), ("ZSTD", 8), ("LZMA2", 9)];

pub(super) type Pairs = BTreeMap<String, String>;

pub(super) struct Series<'a> {
    pub(super) device: &'a str,
    pub(super) name: &'a str,
    pub(super) is_aligned: bool,
    /// The numbers of the data type, the encoding and the compressor.
    pub(super) codes: [i32; 3],
}

#[derive(Default)]
pub(super) struct SeriesLabels {
    pub(super) tags: Pairs,
    pub(super) attributes: Pairs,
}

fn text(definition: &Definition) -> Option<&str> {
    match definition.parts.as_slice() {
        [DefinitionPart::Text(text)] => Some(text),
        _ => None,
    }
}

impl<'a> Series<'a> {
    /// Returns `None` for any other definition, and for a series with a deadband or an unknown type.
    pub(super) fn parse(definition: &'a Definition) -> Option<Self> {
        let (path, data_type) = definition.key.strip_prefix("series ")?.rsplit_once(' ')?;
        let (device, name) = sql::split_path(path);

        let text = text(definition)?;
        let (start, compressor) = text.trim_end_matches(')').rsplit_once(" COMPRESSOR=")?;
        let (_, encoding) = start.trim_end_matches(',').rsplit_once(" ENCODING=")?;

        let codes = [
            code(&DATA_TYPES, data_type)?,
            code(&ENCODINGS, encoding)?,
            code(&COMPRESSORS, compressor)?,
        ];
        // A deadband follows the compressor, whose name is then unknown.
        Some(Self { device, name, is_aligned: text.starts_with("CREATE ALIGNED "), codes })
    }

    pub(super) fn path(&self) -> String {
        format!("{}.{}", self.device, self.name)
    }
}

fn code(table: &[(&str, i32)], name: &str) -> Option<i32> {
    table.iter().find(|(known, _)| *known == name).map(|(_, code)| *code)
}

impl SeriesLabels {
    /// Returns the labels of the series with this path. Returns `None` for any other definition, and
    /// for one with an alias.
    pub(super) fn parse(definition: &Definition, path: &str) -> Option<Self> {
        let mut rest = text(definition)?.strip_prefix("ALTER TIMESERIES ")?.strip_prefix(path)?;
        rest = rest.strip_prefix(" UPSERT")?;

        let mut labels = Self::default();
        for (clause, pairs) in
            [(" TAGS(", &mut labels.tags), (" ATTRIBUTES(", &mut labels.attributes)]
        {
            if let Some(list) = rest.strip_prefix(clause) {
                rest = read_pairs(list, pairs)?;
            }
        }
        rest.is_empty().then_some(labels)
    }
}

/// Reads `'k'='v', 'k'='v')`, and returns the rest.
fn read_pairs<'a>(mut text: &'a str, pairs: &mut Pairs) -> Option<&'a str> {
    loop {
        let (key, rest) = read_literal(text)?;
        let (value, rest) = read_literal(rest.strip_prefix('=')?)?;
        pairs.insert(key, value);

        match rest.strip_prefix(", ") {
            Some(next) => text = next,
            None => return rest.strip_prefix(')'),
        }
    }
}

/// Reverses [`sql::literal`], and returns the rest.
fn read_literal(text: &str) -> Option<(String, &str)> {
    let mut rest = text.strip_prefix('\'')?;
    let mut value = String::new();

    loop {
        let (part, after) = rest.split_once('\'')?;
        value.push_str(part);

        let Some(after) = after.strip_prefix('\'') else { return Some((value, after)) };
        value.push('\'');
        rest = after;
    }
}
