//! Refuses to let other hosts reach a member that admits everybody.

use std::net::{IpAddr, SocketAddr};

use crate::{input, node::Arguments};

/// Returns true if other hosts may reach the member, or fails if it would admit any of them.
/// `has_listen` is false if `--listen` has its default.
pub(super) fn check(
    node: &Arguments,
    http: Option<SocketAddr>,
    has_listen: bool,
) -> Result<bool, String> {
    let Some(option) = exposing_option(node, http) else { return Ok(false) };
    if node.access.secret.is_given() || node.access.require_ticket.is_some() {
        return Ok(true);
    }
    let option = match option {
        "--listen" if !has_listen => "--bootstrap without --listen 127.0.0.1:PORT",
        option => option,
    };
    Err(format!(
        "{option} goes beyond loopback, which needs a secret or tickets. Run `mosaik secret \
         generate FILE`, and pass --secret-file FILE to all members and clients; or pass \
         --require-ticket"
    ))
}

/// Returns the first option that leaves loopback.
fn exposing_option(node: &Arguments, http: Option<SocketAddr>) -> Option<&'static str> {
    let reach = &node.reach;
    let is_remote = |addr: SocketAddr| !is_loopback(addr.ip());
    let options = [
        ("--bootstrap", input::seeds(&reach.bootstrap).iter().any(|seed| !is_local_seed(seed))),
        ("--dht", reach.dht.is_some()),
        ("--listen", reach.listen.iter().any(|listen| is_remote(listen.addr))),
        ("--listen-tcp", reach.listen_tcp.iter().any(|listen| is_remote(listen.addr))),
        ("--http", http.is_some_and(is_remote)),
        ("--metrics", node.metrics.is_some_and(is_remote)),
        ("--external-addr", !reach.external_addr.is_empty()),
        ("--port-mapping", reach.port_mapping == Some(true)),
    ];
    options.into_iter().find_map(|(option, is_exposing)| is_exposing.then_some(option))
}

/// A seed that is dialled can send requests over the same connection.
fn is_local_seed(seed: &str) -> bool {
    let address = seed.rsplit('@').next().unwrap_or(seed).trim_start_matches("tcp://");
    match address.parse::<SocketAddr>() {
        Ok(addr) => is_loopback(addr.ip()),
        Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| host == "localhost"),
    }
}

const fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_and_localhost_are_local_seeds() {
        for seed in ["localhost:1", "127.0.0.2:1", "id@[::1]:1", "tcp://127.0.0.1:1"] {
            assert!(is_local_seed(seed), "{seed}");
        }
        for seed in ["a:1", "localhost.example:1", "192.0.2.7:1", "0.0.0.0:1", "localhost:1@a:1"] {
            assert!(!is_local_seed(seed), "{seed}");
        }
    }
}
