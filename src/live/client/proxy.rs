//! Selects the proxy for the API server, with the same rules as kubectl.

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// Returns the kubeconfig's proxy (`configured`), or else `$HTTPS_PROXY` (`$HTTP_PROXY` for plain
/// HTTP). The variables do not apply to loopback addresses or to hosts in `$NO_PROXY`.
pub(crate) fn for_server(
    server: &Uri,
    configured: Option<&str>,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<Intercept> {
    if let Some(configured) = configured {
        return Matcher::builder().all(configured).build_lossy().intercept(server);
    }
    let host = server.host()?.trim_matches(['[', ']']);
    let address = host.parse::<std::net::IpAddr>();
    if host == "localhost" || address.is_ok_and(|address| address.is_loopback()) {
        return None;
    }
    let either_case = |name: &str| {
        let value = variable(name).filter(|value| !value.is_empty());
        let value = value.or_else(|| variable(&name.to_lowercase()));
        value.unwrap_or_default()
    };
    let port =
        server.port_u16().unwrap_or(if server.scheme_str() == Some("http") { 80 } else { 443 });
    let no_proxy = either_case("NO_PROXY");
    let no_proxy: Vec<&str> =
        no_proxy.split(',').filter_map(|entry| no_proxy_entry(entry.trim(), port)).collect();
    let matcher = Matcher::builder()
        .https(either_case("HTTPS_PROXY"))
        .http(either_case("HTTP_PROXY"))
        .no(no_proxy.join(","))
        .build_lossy();
    matcher.intercept(server)
}

/// Converts a `$NO_PROXY` entry to the syntax of hyper's proxy matcher: `*.plant.local` becomes
/// `.plant.local`. Returns `None` if the entry names a port other than `port`.
fn no_proxy_entry(entry: &str, port: u16) -> Option<&str> {
    let (host, entry_port) = match entry.rsplit_once(':') {
        Some((host, entry_port)) if !host.contains(':') || host.ends_with(']') => {
            (host, entry_port)
        }
        _ => (entry, ""),
    };
    let host = host.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(host);
    (entry_port.is_empty() || entry_port.parse() == Ok(port)).then(|| host.trim_matches(['[', ']']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_kubectl_rules() {
        let proxy = "http://proxy.plant.local:3128/";
        for (server, no_proxy, is_proxied) in [
            ("https://10.0.0.1:6443", "", true),
            ("https://127.0.0.1:6443", "", false),
            ("https://[::1]:6443", "", false),
            ("https://localhost:6443", "", false),
            ("https://10.0.0.1:6443", "localhost, 10.0.0.0/8,", false),
            ("https://10.0.0.1:6443", "10.0.0.1:6443", false),
            ("https://10.0.0.1:6443", "10.0.0.1:443", true),
            ("https://api.plant.local", ".plant.local", false),
            ("https://api.plant.local", "plant.local", false),
            ("https://api.plant.local", "*.plant.local", false),
            ("https://api.plant.local", "*.plant.local:443", false),
            ("https://api.plant.local", "*", false),
            ("https://api.plant.local", "t.local", true),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some(proxy.to_owned()),
                "HTTPS_PROXY" => Some(String::new()),
                "NO_PROXY" => Some(no_proxy.to_owned()),
                _ => None,
            };
            let server: Uri = server.parse().expect("an address");
            let found = for_server(&server, None, variable).map(|proxy| proxy.uri().to_string());
            assert_eq!(found.as_deref(), is_proxied.then_some(proxy), "{server} {no_proxy}");
        }
        let server: Uri = "https://127.0.0.1:6443".parse().expect("an address");
        let configured =
            for_server(&server, Some("http://ana:pw@10.0.0.9:3128"), |_| None).expect("a proxy");
        assert_eq!(configured.uri().to_string(), "http://10.0.0.9:3128/");
        assert!(configured.basic_auth().is_some());
    }
}
