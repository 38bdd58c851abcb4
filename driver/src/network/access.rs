//! Decides whom a node admits if it has no secret, and refuses unsafe access settings (LINK-30).
//!
//! A node without credentials is *private*: it stays on loopback, and proves the secrets of its
//! user's runtime directories ([`host_secrets`](super::host_secrets)).

use std::{
    env,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

use mosaik_proto::inspect::GUEST;
use mosaik_storage::internal::Background;

use super::{
    config::Config,
    confinement::{is_loopback, is_loopback_host},
    error::Error,
    host_secrets,
};
use crate::{
    bootstrap::saved_members,
    shared::env_flags::{is_switched_off, is_switched_on},
};

/// The environment variable that makes every node of the process strict.
const STRICT_VARIABLE: &str = "MOSAIK_STRICT";
/// The environment variable that declares the networks of the process open.
const OPEN_VARIABLE: &str = "MOSAIK_OPEN_ACCESS";

/// Decides whether the node is private, and then moves its default addresses to loopback. This
/// changes nothing outside of `config`, and may be repeated.
pub(crate) fn settle(config: &mut Config) -> Result<(), Error> {
    if config.access.is_private {
        return Ok(());
    }
    if let Some(method) = config.access.repeated {
        return Err(Error::RepeatedRestriction(method));
    }
    if !config.secrets.ignore_env {
        // A typing error never weakens a node: it makes it strict, and does not open it.
        let is_set = env::var_os(STRICT_VARIABLE).is_some_and(|value| !value.is_empty());
        config.access.is_strict |= is_set && !is_switched_off(STRICT_VARIABLE);
        config.access.is_open |= is_switched_on(OPEN_VARIABLE);
    }
    if config.has_credentials() {
        return Ok(());
    }
    // A monitoring client presents a ticket without requiring any, and serves nothing.
    if config.access.is_strict && !config.discovery.tags.contains(&GUEST) {
        return Err(Error::OpenNetwork);
    }
    if config.access.is_open || config.policy.has_predicate() {
        return Ok(());
    }
    if let Some(cause) = setting_for_other_hosts(config) {
        return Err(Error::NoCredentials(cause));
    }
    config.access.is_private = true;
    if config.has_default_addrs {
        let port = config.addrs.first().map_or(0, SocketAddr::port);
        let has_ipv6 = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        config.addrs = [(Ipv4Addr::LOCALHOST, port).into()].into();
        config.addrs.extend(has_ipv6.then_some(SocketAddr::from((Ipv6Addr::LOCALHOST, port))));
    }
    Ok(())
}

/// Describes the first setting that a private node could not honour.
fn setting_for_other_hosts(config: &Config) -> Option<String> {
    let sources = &config.peer_sources;
    let is_remote = |addr: &SocketAddr| !is_loopback(addr.ip());
    let mut pinned = config.discovery.core.bootstrap.iter().flat_map(|seed| &seed.addrs);
    let named = sources.names.iter().find(|name| !is_loopback_host(name.host()));
    let seed = pinned.find(|addr| is_remote(addr)).map(SocketAddr::to_string);
    if let Some(seed) = named.map(ToString::to_string).or(seed) {
        return Some(format!("its seed {seed} is not on loopback"));
    }
    let udp = config.addrs.iter().filter(|_| !config.has_default_addrs);
    let external = config.reach.external.iter().map(|addr| addr.socket());
    if let Some(addr) = udp.chain(&config.reach.tcp).copied().chain(external).find(is_remote) {
        return Some(format!("its address {addr} is not on loopback"));
    }
    let maps_port = sources.port_mapping.unwrap_or_else(|| is_switched_on("MOSAIK_PORT_MAPPING"));
    let enabled = [
        (sources.mdns && sources.requests_mdns()).then_some("mDNS"),
        #[cfg(feature = "dht")]
        sources.dht.as_ref().map(|_| "the DHT"),
        maps_port.then_some("port mapping"),
        config.access.leaves_host,
    ];
    enabled.into_iter().flatten().next().map(|setting| format!("{setting} reaches other hosts"))
}

/// Refuses to make a member of groups that span hosts private, which would cut it off.
pub(super) async fn check_saved_members(
    config: &Config,
    background: &Background,
) -> Result<(), Error> {
    let dir = config.identity.data_dir.clone().filter(|_| config.access.is_private);
    let Some(dir) = dir else { return Ok(()) };
    match background.run_and_wait(move || saved_members::find_remote(&dir)).await {
        Some(member) => Err(Error::NoCredentials(format!(
            "its groups have a member on another host, {member} (if that was an address of this \
             host, delete the file `peers` in the data directory)"
        ))),
        None => Ok(()),
    }
}

/// Loads the node's secrets, and says whom it admits without them.
pub(crate) fn load(config: &mut Config) -> Result<(), Error> {
    let is_empty = env::var_os(STRICT_VARIABLE).is_some_and(|value| value.is_empty());
    if is_empty && !config.secrets.ignore_env && !config.access.is_strict {
        tracing::warn!(
            "{STRICT_VARIABLE} is empty, so the node is not strict; set it to on or off"
        );
    }
    if let Some(secrets) = config.secrets.load()? {
        let fingerprints = secrets.fingerprints(&config.network).join(",");
        tracing::info!(count = secrets.count(), %fingerprints, "loaded the network secrets");
        config.policy.require_secret(secrets);
    } else if config.access.is_private {
        tracing::info!(
            "this node has no credentials, so it admits only this user's processes on this host; to reach other hosts or users, run `mosaik secret generate FILE`, and set MOSAIK_SECRET_FILE=FILE for all nodes"
        );
        config.policy.require_host_secrets(host_secrets::of_process());
    }
    Ok(())
}

/// Warns if other hosts need neither a secret nor a ticket. A predicate often only excludes a few.
pub(crate) fn warn_if_open(config: &Config) {
    if config.policy.is_open() && !config.reach.is_confined {
        tracing::warn!(
            "this network is open: any host that knows the network's name, and that no predicate or deny list excludes, can join it, and read and write its data; close it with `with_secret` or MOSAIK_SECRET"
        );
    }
}

/// TKT-07: refuses to start with a validator that the node would not use.
pub(crate) fn check_validators(config: &Config) -> Result<(), Error> {
    let inspection = config.identity.inspection.as_ref().and_then(|it| it.validator());
    let mut validators = config.policy.validators().iter().chain(inspection);
    validators.find_map(|it| it.weakness()).map_or(Ok(()), |it| Err(Error::WeakValidator(it)))
}
