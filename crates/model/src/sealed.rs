//! The format version and the integrity digest of saved plans and of the stack's state. Does no
//! I/O.
//!
//! Both kinds of data are versioned by one rule. A new minor version only adds fields that an older
//! tsinfra may ignore, and drop when it writes. Any field that must be honored or preserved
//! requires a new major version. Data with a different major version is rejected without being
//! interpreted.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::k8s::fields::hex;

const FORMAT: &str = "format";

/// The field that holds the digest of all other fields.
const DIGEST: &str = "digest";

/// A format version, written `major.minor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Format {
    /// The major version, which changes when the format becomes incompatible. Never 0 in stored
    /// data.
    pub major: u32,
    /// The minor version, which increases when optional fields are added.
    pub minor: u32,
}

/// The format of a state or plan that 0.1.1 and earlier would misread, and must therefore reject.
/// Version 2.0 is the placeholder for a compressed state.
pub const GUARDED_FORMAT: Format = Format { major: 2, minor: 1 };

/// The format of a state or plan in which a member has several data volumes. 0.3.0 and earlier would
/// not attribute those PVCs to their members, and must therefore reject it.
pub const DATA_VOLUMES_FORMAT: Format = Format { major: 3, minor: 0 };

impl Format {
    /// Parses a string such as `"1.0"`, or a bare number such as `1`, which the earliest files
    /// used.
    fn from_json(value: &Value) -> Option<Self> {
        let parse_digits = |text: &str| {
            let is_numeric = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            if is_numeric { text.parse::<u32>().ok() } else { None }
        };
        let (major, minor) = match value {
            Value::String(text) => {
                let (major, minor) = text.split_once('.')?;
                (parse_digits(major)?, parse_digits(minor)?)
            }
            number => (u32::try_from(number.as_u64()?).ok()?, 0),
        };
        (major > 0).then_some(Self { major, minor })
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl Serialize for Format {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Format {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Self::from_json(&value)
            .ok_or_else(|| D::Error::custom(format!("invalid format version {value}")))
    }
}

/// A parsed state or saved plan whose format version is supported and whose digest, if present, is
/// correct.
#[derive(Clone, Debug, PartialEq)]
pub struct VerifiedDocument {
    pub format: Format,
    pub value: Value,
    /// Whether the data has a digest. If so, the digest was verified.
    pub has_digest: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SealError {
    /// The JSON is invalid or truncated. Holds the parser's message.
    InvalidJson(String),
    Unversioned,
    /// The stored data has a major format version that this tsinfra does not support.
    UnsupportedFormat(Format),
    DigestMismatch,
}

/// Adds a `digest` field that covers all other fields.
pub fn seal(mut value: Value) -> Value {
    let digest = digest(&value);
    if let Some(entries) = value.as_object_mut() {
        entries.insert(DIGEST.to_owned(), digest.into());
    }
    value
}

/// Parses and verifies stored data, given the format version that this program supports.
///
/// A missing digest is not an error: the caller checks [`VerifiedDocument::has_digest`] if it
/// requires one.
pub fn open(bytes: &[u8], supported: Format) -> Result<VerifiedDocument, SealError> {
    if estimate_parsed_bytes(bytes) > PARSED_BYTES_MAX {
        return Err(SealError::InvalidJson("the file contains too many JSON values".to_owned()));
    }
    let value: Value =
        serde_json::from_slice(bytes).map_err(|error| SealError::InvalidJson(error.to_string()))?;
    let format = value.get(FORMAT).and_then(Format::from_json).ok_or(SealError::Unversioned)?;
    if format.major != supported.major && ![GUARDED_FORMAT, DATA_VOLUMES_FORMAT].contains(&format) {
        return Err(SealError::UnsupportedFormat(format));
    }
    let has_digest = match value.get(DIGEST) {
        None => false,
        Some(found) if found.as_str() == Some(&digest(&value)) => true,
        Some(_) => return Err(SealError::DigestMismatch),
    };
    Ok(VerifiedDocument { format, value, has_digest })
}

/// The memory limit for a parsed file. A saved plan is at most 64 MiB, and takes about 7 times its
/// size when parsed.
const PARSED_BYTES_MAX: usize = 640 << 20;

/// Returns an upper estimate of the memory that `json` takes as a [`Value`]. `{"a":0}` takes 90
/// times its size.
fn estimate_parsed_bytes(json: &[u8]) -> usize {
    let (mut sum, mut is_in_string, mut is_escaped) = (0, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            // One node of a B-tree, the first four slots of a vector, and one more slot with room
            // to grow.
            b'{' => sum += 640,
            b'[' => sum += 128,
            b',' => sum += 96,
            _ => {}
        }
    }
    sum
}

/// Returns serde's message for an unknown field or variant, without the list of expected names.
pub fn unknown_field_message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split_once(", expected").map_or(text.as_str(), |(start, _)| start).to_owned()
}

/// Returns the hex SHA-256 of a value without its `digest` field. Fields are sorted by name, so
/// whitespace and order do not matter.
fn digest(value: &Value) -> String {
    let text = match value {
        Value::Object(entries) if entries.contains_key(DIGEST) => {
            let mut fields: BTreeMap<&str, &Value> = BTreeMap::new();
            fields.extend(entries.iter().map(|(name, value)| (name.as_str(), value)));
            fields.remove(DIGEST);
            serde_json::to_string(&fields).unwrap_or_default()
        }
        other => other.to_string(),
    };
    hex(&Sha256::digest(text.as_bytes()))
}
