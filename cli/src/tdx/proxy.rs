//! Chooses the HTTP proxy for a URL, by the conventions of curl.
//!
//! `ureq`'s own choice ignores the URL's scheme, uses a proxy for `localhost`, and finds no subdomains,
//! ports or CIDR ranges in `no_proxy`. It would send requests for a local PCCS to the proxy.

use std::net::IpAddr;

use clap::Args;
use ureq::{Proxy, ProxyProtocol, http::Uri};

#[derive(Args, Default)]
pub(super) struct ProxyOptions {
    /// The HTTP or HTTPS proxy [default: https_proxy or http_proxy by scheme, or else all_proxy]
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// Domains, addresses and CIDR ranges to reach without a proxy, or * [default: no_proxy]
    #[arg(long, value_name = "LIST", alias = "noproxy")]
    no_proxy: Option<String>,
}

impl ProxyOptions {
    /// Returns the proxy for `url`, if any. `env` reads an environment variable.
    pub(super) fn choose(
        &self,
        url: &Uri,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Proxy>, String> {
        let variable = |name: &str| {
            let value = |name: String| Some((env(&name).filter(|it| !it.trim().is_empty())?, name));
            value(name.to_owned()).or_else(|| value(name.to_uppercase()))
        };
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
        let port = url
            .port_u16()
            .unwrap_or_else(|| if url.scheme_str() == Some("http") { 80 } else { 443 });
        let direct = self.no_proxy.clone().or_else(|| Some(variable("no_proxy")?.0));
        if direct.unwrap_or_default().split([',', ' ']).any(|entry| covers(entry, &host, port)) {
            return Ok(None);
        }
        let chosen = match &self.proxy {
            Some(proxy) => Some((proxy.clone(), "--proxy".into())),
            None if host == "localhost"
                || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) =>
            {
                None
            }
            None => variable(&format!("{}_proxy", url.scheme_str().unwrap_or_default()))
                .or_else(|| variable("all_proxy")),
        };
        let Some((proxy, source)) = chosen.filter(|(proxy, _)| !proxy.is_empty()) else {
            return Ok(None);
        };
        // The message omits the value, which can contain a password.
        match Proxy::new(proxy.trim()) {
            Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
                Ok(Some(proxy))
            }
            _ => Err(format!(
                "{source}: expected an HTTP or HTTPS proxy such as http://proxy.example:3128, as SOCKS \
                 is not supported; pass --proxy URL, or --no-proxy '*' to connect directly"
            )),
        }
    }
}

/// Returns true if an entry of `no_proxy` applies to a host and port.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let entry = entry.trim().to_lowercase();
    if entry == "*" {
        return true;
    }
    let is_ipv6 = entry.parse::<IpAddr>().is_ok();
    let entry = entry.strip_suffix(&format!(":{port}")).filter(|_| !is_ipv6).unwrap_or(&entry);
    let Ok(ip) = host.parse::<IpAddr>() else {
        let domain = entry.trim_start_matches('*').trim_matches('.');
        let rest = host.trim_end_matches('.').strip_suffix(domain).filter(|_| !domain.is_empty());
        return rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    };
    if let Some(prefix) = entry.strip_suffix(".*") {
        return host.starts_with(&format!("{prefix}."));
    }
    let (network, bits) = entry.split_once('/').unwrap_or((entry, "128"));
    let (common, width) = match (ip, network.trim_matches(['[', ']']).parse()) {
        (IpAddr::V4(a), Ok(IpAddr::V4(b))) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 32),
        (IpAddr::V6(a), Ok(IpAddr::V6(b))) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 128),
        _ => return false,
    };
    bits.parse().is_ok_and(|bits: u32| common >= bits.min(width))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the host of the proxy, given variables as `NAME=VALUE;NAME=VALUE`.
    fn choose(url: &str, env: &str) -> Result<Option<String>, String> {
        let env = |name: &str| {
            env.split(';').find_map(|it| Some(it.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        };
        let proxy = ProxyOptions::default().choose(&url.parse().unwrap(), env);
        Ok(proxy?.map(|proxy| proxy.host().to_owned()))
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        for (url, env, expected) in [
            ("https://pccs", "http_proxy=a", None),
            ("http://pccs", "http_proxy=a;https_proxy=b", Some("a")),
            ("https://pccs", "all_proxy=socks5://a;HTTPS_PROXY=b", Some("b")),
            ("https://pccs", "https_proxy=;all_proxy=http://a:1", Some("a")),
            ("https://[::1]", "https_proxy=a", None),
        ] {
            assert_eq!(choose(url, env).unwrap().as_deref(), expected, "{url} {env}");
        }
        let error = choose("https://pccs", "ALL_PROXY=socks5://me:secret@a").unwrap_err();
        assert!(error.starts_with("ALL_PROXY") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn no_proxy_lists_domains_addresses_and_ranges() {
        for (host, list, direct) in [
            ("10.1.2.3:8081", "a, 10.0.0.0/8", true),
            ("11.1.2.3", "10.0.0.0/8,1.2.3,", false),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.3", "10.1.*", true),
            ("[fd00::1]", "fd00::/8", true),
            ("[fd00::1]", "fd00::2,0.0.0.0/0", false),
            ("pccs.Corp.example", "corp.example", true),
            ("corp.example", ".corp.example", true),
            ("notcorp.example", "corp.example,,", false),
            ("pccs:8081", "pccs:8081", true),
            ("pccs", "pccs:8081", false),
            ("pccs", "*", true),
        ] {
            let proxy =
                choose(&format!("https://{host}"), &format!("https_proxy=a;no_proxy={list}"));
            assert_eq!(proxy.unwrap().is_none(), direct, "{host} {list}");
        }
    }
}
