//! Seeds (bootstrap peers) and their text format.

use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use mosaik_proto::{
    PeerId,
    discovery::{EndpointAddr, NamedSeed},
    internal::address::TCP_PREFIX as TCP,
};

use crate::shared::one_or_many::{OneOrMany, Variant};

/// The port of a seed that is listed without one, which is that of `mosaik node`.
pub(crate) const DEFAULT_PORT: u16 = 4400;

/// A bootstrap peer: a peer id with optional addresses, or a host name and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seed {
    /// A peer identified by its public key.
    Peer(EndpointAddr),
    /// Any node of the same network that listens at this host and port.
    Name(Name),
}

/// A host and a port, such as `seed.example:4400` or `tcp://seed.example:4400`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}{}:{}", if self.tcp { TCP } else { "" }, self.host, self.port)]
pub struct Name {
    pub(super) host: String,
    pub(super) port: u16,
    /// The only peer accepted at this host, if the seed was written as `peer@host:port`.
    pub(super) pinned: Option<PeerId>,
    tcp: bool,
}

impl Name {
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// Returns true if the seed is reached over TCP.
    pub(crate) const fn is_tcp(&self) -> bool {
        self.tcp
    }

    /// Returns the seed for a peer that accepts TCP at this address.
    pub(crate) fn tcp_at(peer: PeerId, addr: SocketAddr) -> Self {
        Self { host: addr.ip().to_string(), port: addr.port(), pinned: Some(peer), tcp: true }
    }

    /// Makes this a seed that is reached over TCP.
    pub(crate) const fn use_tcp(&mut self) {
        self.tcp = true;
    }

    /// Returns the seed's state before its first DNS lookup.
    pub(crate) fn unresolved(&self) -> NamedSeed {
        let text = self.pinned.map_or_else(|| self.to_string(), |peer| format!("{peer}@{self}"));
        NamedSeed::new(text, self.pinned)
    }
}

/// The error returned when a string is not a valid [`Seed`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid seed `{0}`: expected `host:port`, `tcp://host:port`, `peer`, or `peer@host:port`, with a port other than 0"
)]
pub struct ParseSeedError(String);

impl FromStr for Seed {
    type Err = ParseSeedError;

    /// Parses `host:port`, optionally prefixed with `dns:`, `tcp://` or `peer@`, or any format that
    /// [`EndpointAddr`] accepts.
    fn from_str(text: &str) -> Result<Self, ParseSeedError> {
        let bare = text.trim_start_matches('\u{feff}').trim();
        if let Ok(peer) = bare.parse() {
            return Ok(Self::Peer(peer));
        }
        let error = || ParseSeedError(text.escape_debug().collect());
        let (tcp, bare) = strip_tcp(bare);
        let (pinned, bare) = match bare.split_once('@') {
            Some((peer, rest)) => (Some(peer.parse().map_err(|_| error())?), rest),
            None => (None, &*bare),
        };
        let bare = bare.to_ascii_lowercase();
        // In `dns:4400`, `dns` is the host name rather than a prefix.
        let (host, port) = bare
            .strip_prefix("dns:")
            .filter(|rest| rest.contains(':'))
            .unwrap_or(&bare)
            .rsplit_once(':')
            .ok_or_else(error)?;
        let host = host.strip_prefix('[').and_then(|ip| ip.strip_suffix(']')).unwrap_or(host);
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(error)?;
        let odd = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '/' | '@' | ',');
        if host.is_empty() || host.contains(odd) {
            return Err(error());
        }
        Ok(Self::Name(Name { host: host.into(), port, pinned, tcp }))
    }
}

/// Removes the prefix of a TCP seed, which may precede or follow `peer@`, and the slash that ends
/// a URL. Returns true if there was one.
fn strip_tcp(text: &str) -> (bool, String) {
    let host = text.find('@').map_or(0, |at| at + 1);
    let has_prefix = |at: &usize| text[*at..].to_ascii_lowercase().starts_with(TCP);
    match [0, host].into_iter().find(has_prefix) {
        Some(at) => (true, [&text[..at], text[at + TCP.len()..].trim_end_matches('/')].concat()),
        None => (false, text.into()),
    }
}

/// One or several bootstrap peers, typed or as strings, as accepted by
/// [`NetworkBuilder::with_bootstrap`](crate::NetworkBuilder::with_bootstrap). `V` only
/// distinguishes the implementations and is inferred.
pub trait Seeds<V> {
    /// Converts the value into seeds, with an error for each invalid string.
    fn into_seeds(self) -> Vec<Result<Seed, ParseSeedError>>;
}

impl<V, T: OneOrMany<EndpointAddr, V>> Seeds<(V,)> for T {
    fn into_seeds(self) -> Vec<Result<Seed, ParseSeedError>> {
        self.into_items().map(|peer| Ok(Seed::Peer(peer))).collect()
    }
}

impl<T: AsRef<str>> Seeds<Variant<2>> for T {
    fn into_seeds(self) -> Vec<Result<Seed, ParseSeedError>> {
        parse_list(self.as_ref())
    }
}

impl<I: IntoIterator<Item: AsRef<str>>> Seeds<Variant<3>> for I {
    fn into_seeds(self) -> Vec<Result<Seed, ParseSeedError>> {
        self.into_iter().flat_map(|text| parse_list(text.as_ref())).collect()
    }
}

/// Parses seeds that are separated by commas. A list without any is an error, so that a failed
/// substitution never lets a node bootstrap alone.
fn parse_list(text: &str) -> Vec<Result<Seed, ParseSeedError>> {
    let is_padding = |c: char| c.is_whitespace() || matches!(c, ',' | '\u{feff}');
    let list = text.trim_matches(is_padding);
    // In `peer@address,address` the commas separate the addresses of one peer.
    if let Ok(peer) = list.parse() {
        return vec![Ok(Seed::Peer(peer))];
    }
    if list.is_empty() {
        return vec![text.parse()];
    }
    let items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
    let parse = |item: &str| match with_default_port(item).map(|it| it.parse()) {
        Some(Ok(seed)) => Ok(seed),
        _ => item.parse(),
    };
    items.map(parse).collect()
}

/// Adds the default port to `host` or `peer@host`. Returns `None` for any other text.
fn with_default_port(text: &str) -> Option<String> {
    if let (true, rest) = strip_tcp(text) {
        return with_default_port(&rest).map(|rest| format!("{TCP}{rest}"));
    }
    let (peer, host) = text.split_at(text.rfind('@').map_or(0, |at| at + 1));
    if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        // `2001:db8::1:4400` is also an address and a port without brackets.
        let is_ambiguous = host
            .rsplit_once(':')
            .is_some_and(|(ip, port)| ip.parse::<IpAddr>().is_ok() && port.parse::<u16>().is_ok());
        return (!is_ambiguous).then(|| format!("{peer}{}", SocketAddr::new(ip, DEFAULT_PORT)));
    }
    // A bare port or a mistyped peer id must not be looked up as a host name.
    let is_port = host.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = host.len() >= 32 && host.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_host = !is_port && !is_id && text.parse::<Seed>().is_err();
    (is_host && !host.trim_start_matches("dns:").contains(':'))
        .then(|| format!("{text}:{DEFAULT_PORT}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_parsed_in_all_supported_formats() {
        let name = |host: &str, port| {
            Ok(Seed::Name(Name { host: host.into(), port, pinned: None, tcp: false }))
        };
        let read = |text: &str| text.parse::<Seed>();
        assert_eq!(read("seed.example:4400"), name("seed.example", 4400));
        assert_eq!(read("\u{feff} Seed.Example:4400\r\n"), name("seed.example", 4400));
        assert_eq!(read("dns:workers.default.svc:4400"), name("workers.default.svc", 4400));
        assert_eq!(read("127.0.0.1:1"), name("127.0.0.1", 1));
        assert_eq!(read("[::1]:1"), name("::1", 1));
        let peer = mosaik_proto::crypto::SecretKey::from([1; 32]).public();
        assert_eq!(read(&format!("{peer}")), Ok(Seed::Peer(peer.into())));
        assert!(matches!(read(&format!("{peer}@127.0.0.1:1")), Ok(Seed::Peer(_))));
        let pinned = Name { host: "seed".into(), port: 1, pinned: Some(peer), tcp: false };
        assert_eq!(read(&format!("{peer}@DNS:seed:1")), Ok(Seed::Name(pinned)));
        for wrong in ["", "seed", "seed:0", ":1", "seed:http", "http://seed:1", "a b:1", "x@y:1"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn tcp_seeds_are_parsed_as_people_write_them() {
        let peer = mosaik_proto::crypto::SecretKey::from([1; 32]).public();
        let tcp = |host: &str, port, pinned| {
            [Ok(Seed::Name(Name { host: host.into(), port, pinned, tcp: true }))]
        };
        assert_eq!(parse_list("tcp://seed:443"), tcp("seed", 443, None));
        assert_eq!(parse_list(" TCP://Seed:443/\r\n"), tcp("seed", 443, None));
        assert_eq!(parse_list("tcp://seed"), tcp("seed", 4400, None));
        assert_eq!(parse_list("tcp://[::1]"), tcp("::1", 4400, None));
        assert_eq!(parse_list(&format!("{peer}@tcp://10.0.0.1:1")), tcp("10.0.0.1", 1, Some(peer)));
        assert_eq!(parse_list(&format!("tcp://{peer}@seed")), tcp("seed", 4400, Some(peer)));
        for wrong in
            ["tcp://", "tcp://:1", "tcp://4400", "tcp://a:1/b", "tcp://tcp://a", "udp://a:1"]
        {
            assert!(parse_list(wrong)[0].is_err(), "{wrong}");
        }
    }
}
