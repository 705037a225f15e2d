//! Rejects passwords that cannot bootstrap a cluster. Password strength is left to TDengine,
//! because its rules depend on the release and the settings.

use crate::engine::Unsupported;

/// The characters that a password must not contain (`docs/en/14-reference/03-taos-sql/25-user.md`
/// of taosdata/TDengine at 064fe7e0). The image's script wraps the password in `'`, both in SQL and
/// in a shell (`packaging/docker/bin/entrypoint.sh` at 0a31fff5).
const FORBIDDEN: &str = "'\"`\\ ";

pub(super) fn check(password: &str) -> Result<(), Unsupported> {
    let is_forbidden = |character: &char| FORBIDDEN.contains(*character) || character.is_control();
    let Some(character) = password.chars().find(is_forbidden) else { return Ok(()) };
    let character = if character.is_control() {
        character.escape_unicode().to_string()
    } else {
        character.into()
    };
    let reason = format!("contains `{character}`, which the TDengine image does not accept");
    Err(Unsupported::new(reason, "use a password without this character"))
}
