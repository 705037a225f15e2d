//! Parses a cluster's `image` table, and validates image references.

use tsinfra_model::stack::Image;

use crate::names::{self, SUBDOMAIN, TextError, TextFormat};
use crate::reader::{TomlTable, Value};

pub(super) const REFERENCE: TextFormat<'_> = TextFormat {
    check: reference,
    help: "use an image with a tag, such as `registry.plant.local/busybox:1.37.0`. The image must \
           contain a shell",
};

pub(super) const REGISTRY: TextFormat<'_> = TextFormat {
    check: registry,
    help: "use a host with an optional port and path, such as `registry.plant.local` or \
           `harbor.plant.local:8443/mirror`",
};

const REPOSITORY: TextFormat<'_> = TextFormat {
    check: repository,
    help: "use a repository without a tag, such as `registry.plant.local/iotdb`",
};

const TAG: TextFormat<'_> = TextFormat {
    check: tag,
    help: "use a tag such as `2.0.5-standalone`, optionally followed by an `@sha256:` digest",
};

pub(super) fn read(table: &TomlTable<'_>) -> Image {
    let secret_name = |value: &Value<'_>| value.validated_text("Secret name", SUBDOMAIN);
    Image {
        repository: table.text("repository", "image repository", REPOSITORY),
        tag: table.text("tag", "image tag", TAG),
        pull_policy: table
            .read("pull_policy", |value| value.word("pull policy"))
            .map(str::to_owned),
        pull_secrets: table
            .read("pull_secrets", Value::list)
            .iter()
            .filter_map(secret_name)
            .collect(),
    }
}

/// Validates a full image reference such as `busybox:1.37.0`, with an optional registry, port and
/// digest.
fn reference(text: &str) -> Result<(), TextError> {
    let (reference, digest) = match text.split_once('@') {
        Some((reference, digest)) => (reference, format!("@{digest}")),
        None => (text, String::new()),
    };
    match reference.rsplit_once(':') {
        Some((name, version)) if !version.contains('/') => {
            repository(name)?;
            tag(&format!("{version}{digest}"))
        }
        _ => {
            Err(TextError::Malformed("a tag is required, to pin the image that runs on the nodes"))
        }
    }
}

/// Validates the prefix of image names in a registry mirror.
fn registry(text: &str) -> Result<(), TextError> {
    if text.contains("://") {
        return Err(TextError::Malformed("must not have a scheme such as `https://`"));
    }
    let host = text.split('/').next().unwrap_or_default();
    if !host.contains(['.', ':']) && host != "localhost" {
        return Err(TextError::Malformed(
            "the host needs a dot or a port, or container runtimes would pull from Docker Hub",
        ));
    }
    repository(&format!("{text}/image"))
}

fn repository(text: &str) -> Result<(), TextError> {
    let is_allowed =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '/' | ':');
    let (host, path) = text.split_once('/').unwrap_or(("", text));
    if path.contains(':') || text.contains('@') {
        return Err(TextError::Malformed("a tag or digest belongs in `tag`"));
    }
    if text.is_empty() || text.split('/').any(str::is_empty) {
        return Err(TextError::Malformed("contains an empty path component"));
    }
    if !text.chars().all(is_allowed) || path.chars().any(|c| c.is_ascii_uppercase()) {
        return Err(TextError::Malformed("contains characters that registries do not allow"));
    }
    names::check_length(host, 253)?;
    names::check_length(text, 512)
}

/// Validates a tag with an optional digest: `2.0.5-standalone` or `2.0.5@sha256:...`.
fn tag(text: &str) -> Result<(), TextError> {
    let (tag, digest) = match text.split_once('@') {
        Some((tag, digest)) => (tag, Some(digest)),
        None => (text, None),
    };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if tag.is_empty() || tag.starts_with(['.', '-']) || !tag.chars().all(is_allowed) {
        return Err(TextError::Malformed(
            "must consist of letters, digits, `.`, `_` and `-`, and not start with `.` or `-`",
        ));
    }
    let is_hex_digest =
        |text: &str| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit());
    if digest.is_some_and(|digest| !digest.strip_prefix("sha256:").is_some_and(is_hex_digest)) {
        return Err(TextError::Malformed("expected `sha256:` and 64 hex digits after `@`"));
    }
    names::check_length(tag, 128)
}
