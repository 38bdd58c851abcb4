//! Parsers for the settings that the environment and the CLI's options have in common.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
};

use mosaik_proto::PeerId;

pub use super::restrictions::{Empty, RESTRICTIONS, Restriction};
use crate::bootstrap::seed::DEFAULT_PORT;
pub use crate::shared::env_flags::{is_blank, repaired, trimmed, variable};

/// The port for metrics if only an IP address is given.
const METRICS_PORT: u16 = 9400;

/// Parses a non-empty name, without surrounding whitespace or a byte-order mark.
pub fn name(text: &str) -> Result<String, &'static str> {
    let name = text.trim_start_matches('\u{feff}').trim();
    if name.is_empty() { Err("the value must not be empty") } else { Ok(name.to_owned()) }
}

/// Returns true for what `"$A,$B"` or `'$A'` leaves if the variables are unset.
pub fn is_void(value: &str) -> bool {
    value.chars().all(|c| is_blank(c) || matches!(c, ',' | '"' | '\''))
}

/// Fails for `-`, which would become a file of that name where the user expects a stream.
pub fn reject_dash(path: &Path) -> Result<(), &'static str> {
    if path == Path::new("-") {
        return Err(
            "`-` does not mean standard input or output here; pass a path, such as ./- for that name",
        );
    }
    Ok(())
}

/// Returns the variable that a name was meant to be.
pub(super) fn canonical(name: &str) -> String {
    name.trim_matches(is_blank).to_ascii_uppercase()
}

/// Parses `on` or `off`, or a synonym.
pub fn switch(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Ok(true),
        "off" | "false" | "f" | "no" | "n" | "0" => Ok(false),
        _ => Err("value was not a boolean; expected on or off"),
    }
}

/// Parses the number of founders.
pub(super) fn founders(text: &str) -> Result<u8, &'static str> {
    text.parse().ok().filter(|count| *count > 0).ok_or("expected a number in 1..=255")
}

/// Parses the listen address of a node.
fn listen_addr(text: &str) -> Result<SocketAddr, &'static str> {
    listen_addr_or(text, DEFAULT_PORT)
}

/// Parses a listen address. A bare port means all IPv4 interfaces; a bare IP gets `default_port`.
pub fn listen_addr_or(text: &str, default_port: u16) -> Result<SocketAddr, &'static str> {
    let text = name(text)?;
    let port = text.strip_prefix(':').unwrap_or(&text).parse().map(|port| ([0; 4], port).into());
    port.or_else(|_| with_port(&text, default_port).parse())
        .map_err(|_| "expected a port or an IP address, such as 4400, 0.0.0.0:4400 or [::]:4400")
}

/// Parses a `--bootstrap` value, adding the default port if it has none.
pub fn seed(text: &str) -> Result<String, &'static str> {
    Ok(with_port(text.trim(), DEFAULT_PORT))
}

/// Drops the empty values that a trailing comma leaves. A list of nothing else stays invalid.
pub fn seeds(given: &[String]) -> Vec<String> {
    let seeds: Vec<_> = given.iter().filter(|seed| !seed.is_empty()).cloned().collect();
    if seeds.is_empty() { given.to_vec() } else { seeds }
}

/// Appends `port` to `HOST` or `PEER@HOST`. Any other text is returned unchanged.
pub fn with_port(text: &str, port: u16) -> String {
    let (peer, host) = text.split_at(text.rfind('@').map_or(0, |at| at + 1));
    // A bare port or a mistyped peer id must not be looked up as a host name.
    let is_port = host.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = host.len() >= 32 && host.bytes().all(|byte| byte.is_ascii_hexdigit());
    match host.trim_matches(['[', ']']).parse() {
        Ok(ip) => format!("{peer}{}", SocketAddr::new(ip, port)),
        Err(_) if is_port || is_id || host.parse::<PeerId>().is_ok() => text.to_owned(),
        Err(_) if host.trim_start_matches("dns:").contains(':') => text.to_owned(),
        Err(_) => format!("{text}:{port}"),
    }
}

/// A value of `--listen` or `--listen-tcp`.
#[derive(Clone, Debug)]
pub struct Listen {
    /// The address that was given.
    pub addr: SocketAddr,
    /// True if only a port was given, which stands for both address families.
    port_only: bool,
}

/// Parses a UDP or TCP address to listen on.
pub fn listen(text: &str) -> Result<Listen, &'static str> {
    let text = &name(text)?;
    let port_only = text.strip_prefix(':').unwrap_or(text).parse::<u16>().is_ok();
    Ok(Listen { addr: listen_addr(text)?, port_only })
}

/// Parses a TCP address to listen on, or `off` for none.
pub fn listen_tcp(text: &str) -> Result<Option<Listen>, &'static str> {
    if name(text)?.eq_ignore_ascii_case("off") { Ok(None) } else { listen(text).map(Some) }
}

/// Returns the addresses to bind. A port alone also binds IPv6, if the host supports it and no IPv6
/// address was given.
pub fn listen_addrs(listen: &[Listen]) -> Vec<SocketAddr> {
    let ipv6 = listen.iter().all(|it| it.addr.is_ipv4())
        && UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    let ports = listen.iter().filter(|it| it.port_only && ipv6).map(|it| it.addr.port());
    listen
        .iter()
        .map(|it| it.addr)
        .chain(ports.map(|port| (Ipv6Addr::UNSPECIFIED, port).into()))
        .collect()
}

/// Parses the address at which metrics are served. They have no authentication, so a bare port is on
/// loopback.
pub fn metrics_addr(text: &str) -> Result<SocketAddr, &'static str> {
    let text = &name(text)?;
    let port = text.strip_prefix(':').unwrap_or(text).parse();
    let addr = port.map(|port| (Ipv4Addr::LOCALHOST, port).into());
    let addr = addr.or_else(|_| listen_addr_or(text, METRICS_PORT));
    let addr = addr.ok().filter(|addr| addr.port() != 0);
    addr.ok_or("expected a port or an IP address, such as 9400 or 0.0.0.0:9400")
}

/// Returns a majority of the members, given the number of seeds.
///
/// One seed may be a name for all members, which at first lists only this one.
pub fn default_founders(seeds: usize) -> usize {
    if seeds == 0 { 1 } else { (seeds / 2 + 1).max(2) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_without_a_port_get_the_default() {
        let id = "ab".repeat(32);
        for host in ["seed", "dns:seed.example", "192.0.2.7", "[::1]", &format!("{id}@seed")] {
            assert_eq!(seed(host), Ok(format!("{host}:4400")));
        }
        assert_eq!(seed("::1").as_deref(), Ok("[::1]:4400"));
        for text in ["seed:1", "[::1]:1", "4400", "", &id, &id[1..]] {
            assert_eq!(seed(text).as_deref(), Ok(text));
        }
        let addrs = ["7", ":7", "127.0.0.1", "::1"].map(|it| listen_addr(it).unwrap().to_string());
        assert_eq!(addrs, ["0.0.0.0:7", "0.0.0.0:7", "127.0.0.1:4400", "[::1]:4400"]);
    }

    #[test]
    fn a_port_alone_listens_on_both_address_families() {
        let addrs = |texts: &[&str]| {
            let given: Vec<_> = texts.iter().map(|text| listen(text).expect("valid")).collect();
            listen_addrs(&given).iter().map(SocketAddr::to_string).collect::<Vec<_>>()
        };
        let families = 1 + usize::from(UdpSocket::bind("[::]:0").is_ok());
        assert_eq!(addrs(&["4400"]), ["0.0.0.0:4400", "[::]:4400"][..families]);
        assert_eq!(addrs(&["127.0.0.1", "0.0.0.0:1"]), ["127.0.0.1:4400", "0.0.0.0:1"]);
        assert_eq!(addrs(&["0.0.0.0:4400"]), ["0.0.0.0:4400"]);
        assert_eq!(addrs(&["4400", "[::1]:4400"]), ["0.0.0.0:4400", "[::1]:4400"]);
    }

    #[test]
    fn the_founders_are_a_majority_whether_or_not_a_member_lists_itself() {
        assert_eq!([0, 1, 2, 3, 4, 5].map(default_founders), [1, 2, 2, 2, 3, 3]);
    }
}
