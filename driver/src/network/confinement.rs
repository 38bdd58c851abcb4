//! Decides whether a node is confined to its host, and turns off what would leave it (REACH-34).

use std::net::IpAddr;

use super::config::Config;
use crate::bootstrap::address_book::Books;

/// Confines a private node, and one that is bound to loopback unless a setting asks for other hosts.
pub(crate) fn apply(config: &mut Config) {
    let names = &config.peer_sources.names;
    let has_remote_tcp_seed = names.iter().any(|it| it.is_tcp() && !is_loopback_host(it.host()));
    let external = config.reach.external.iter().copied();
    let is_on_loopback =
        config.listen_addrs().chain(external).all(|it| is_loopback(it.socket().ip()));
    let leaves_host = config.addrs.is_empty() || !is_on_loopback || has_remote_tcp_seed;
    if leaves_host && !config.access.is_private {
        // GRP-146: other hosts may remember the indexes of a group that was lost.
        config.member_options.begins_with_gap = true;
        return;
    }
    config.reach.is_confined = true;
    let sources = &mut config.peer_sources;
    sources.mdns = false;
    sources.books = sources.books.take().map(Books::without_lan);
    if sources.port_mapping.replace(false) == Some(true) {
        tracing::warn!("port mapping is off, because this node is bound to loopback");
    }
    #[cfg(feature = "dht")]
    if sources.dht.take_if(|dht| !dht.hosts().all(is_loopback_host)).is_some() {
        tracing::warn!("the DHT is off, because this node is bound to loopback");
    }
}

pub(super) fn is_loopback_host(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(is_loopback)
}

pub(super) const fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}
