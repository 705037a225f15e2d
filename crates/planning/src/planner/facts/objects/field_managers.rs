//! Other field managers, and whether tsinfra may take over their fields.

/// The field manager prefixes of interactive tools. A manual edit is drift, which tsinfra reverts.
/// A controller's edit is a conflict, which tsinfra does not force.
const INTERACTIVE_TOOLS: [&str; 7] =
    ["kubectl", "k9s", "lens", "openlens", "headlamp", "rancher", "mozilla"];

/// Returns whether a field manager is an interactive tool, such as kubectl.
pub fn is_interactive(manager: &str) -> bool {
    let lower = manager.to_ascii_lowercase();
    INTERACTIVE_TOOLS.iter().any(|name| lower.starts_with(name))
}

/// True if tsinfra may take over fields from other field managers: all were edited manually, or the
/// user passed `--consent`.
pub fn can_take_over(conflicts: &[(String, String)], consented: bool) -> bool {
    consented || conflicts.iter().all(|(manager, _)| is_interactive(manager))
}
