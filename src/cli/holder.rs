//! Identifies this process as the holder of a lock.

/// Returns the user, host and process ID, such as `anna@workstation, process 4711`.
pub(super) fn name() -> String {
    let user = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    format!("{}@{}, process {}", or_unknown(user), host(), std::process::id())
}

/// Returns the host's name. In a pod, that is the pod's name.
pub(super) fn host() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    or_unknown(host.or_else(|| std::env::var("HOSTNAME").ok()))
}

fn or_unknown(text: Option<String>) -> String {
    text.map_or("?".to_owned(), |text| text.trim().to_owned())
}
