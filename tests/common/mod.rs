//! Shared test helpers: connected nodes, stream items and tickets.

#![allow(dead_code, reason = "each test binary uses only some of these items")]

pub(crate) mod counter;
pub(crate) mod log;
pub(crate) mod simulated_nodes;
pub(crate) mod streams;
pub(crate) mod terminal;

use std::{
    fmt,
    future::Future,
    pin::pin,
    task::{Context, Waker},
};

use futures::future::{join_all, try_join_all};
use mosaik::{
    collections::SyncError,
    discovery::{Event, Events, RecvError},
    streams::StreamEvent,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    *,
};
use mosaik_testkit::eventually_async;
pub(crate) use mosaik_testkit::soon;
use serde::{Deserialize, Serialize};

/// Runs a linearizable query. Retries it while no leader answers within `query_timeout`, which a
/// busy machine can exceed.
#[track_caller]
pub(crate) fn strong_read<M: groups::StateMachine<Query = ()>>(
    group: &Group<M>,
) -> impl Future<Output = groups::QueryResultAt<M>> {
    soon(async move {
        loop {
            match group.query((), Strong).await {
                Err(groups::QueryError::Offline(())) => group.when().online().await,
                answer => return answer.expect("the query is served"),
            }
        }
    })
}

/// Repeats a collection's `sync` while no quorum answers in time, like [`strong_read`].
pub(crate) async fn retry_sync<T, F: Future<Output = Result<T, SyncError>>>(
    sync: impl Fn() -> F,
) -> T {
    eventually_async(async || match sync().await {
        Err(error @ SyncError::Unavailable(_)) => Err(error),
        result => Ok(result.expect("the read is served")),
    })
    .await
}

/// Waits until a newly opened group or collection is online, and evaluates to its handle.
#[allow(unused_macros, reason = "each test binary uses only some of these items")]
macro_rules! when_online {
    ($open:expr) => {{
        let handle = $open;
        mosaik_testkit::soon(handle.when().online()).await;
        handle
    }};
}
#[allow(unused_imports, reason = "each test binary uses only some of these items")]
pub(crate) use when_online;

/// Polls a future once, without a waker; true if it is ready.
pub(crate) fn is_ready<T>(future: impl Future<Output = T>) -> bool {
    pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// A real or a simulated node.
pub(crate) trait AnyNetwork {
    fn network(&self) -> &driver::Network;
}

impl AnyNetwork for driver::Network {
    fn network(&self) -> &driver::Network {
        self
    }
}

impl<L> AnyNetwork for driver::NetworkOn<L> {
    fn network(&self) -> &driver::Network {
        self
    }
}

/// Synchronizes the catalogs of every pair of nodes.
#[track_caller]
pub(crate) fn discover_all<'a, N: AnyNetwork + 'a>(
    networks: impl IntoIterator<Item = &'a N>,
) -> impl Future<Output = ()> {
    let networks: Vec<_> = networks.into_iter().map(N::network).collect();
    let mut syncs = Vec::new();
    for (i, a) in networks.iter().enumerate() {
        for (j, b) in networks.iter().enumerate() {
            if i != j {
                syncs.push(a.discovery().sync_with(b.local().addr()));
            }
        }
    }
    let all = soon(try_join_all(syncs));
    async move {
        all.await.expect("all nodes connect");
    }
}

/// Starts `N` connected nodes in a new network.
pub(crate) async fn nodes<const N: usize>() -> [Network; N] {
    let all = unconnected_nodes().await;
    discover_all(&all).await;
    all
}

/// Starts `N` nodes with default settings in a new network, without connecting them.
pub(crate) async fn unconnected_nodes<const N: usize>() -> [Network; N] {
    let id = NetworkId::random();
    let all = soon(try_join_all((0..N).map(|_| Network::new(id)))).await.expect("nodes");
    all.try_into().expect("there are N nodes")
}

/// Returns a discovery configuration without automatic bootstrap, so that a node finds no peers on
/// its own.
pub(crate) fn no_auto_bootstrap() -> discovery::ConfigBuilder {
    discovery::Config::builder().no_auto_bootstrap()
}

/// Starts a node with this discovery configuration.
pub(crate) async fn node(id: NetworkId, config: discovery::ConfigBuilder) -> Network {
    soon(Network::builder(id).with_discovery(config).build()).await.expect("a node")
}

/// Starts `N` unconnected nodes that find no peers on their own.
pub(crate) async fn isolated_nodes<const N: usize>(id: NetworkId) -> [Network; N] {
    let all = join_all((0..N).map(|_| node(id, no_auto_bootstrap()))).await;
    all.try_into().expect("there are N nodes")
}

/// Starts a node with this secret key, which finds no peers on its own.
pub(crate) async fn node_with_key(id: NetworkId, key: impl Into<SecretKey>) -> Network {
    let builder =
        Network::builder(id).with_secret_key(key.into()).with_discovery(no_auto_bootstrap());
    soon(builder.build()).await.expect("a node")
}

/// Starts a node whose key depends only on its number, so that it is the same at every start.
pub(crate) async fn numbered_node(id: NetworkId, number: u8) -> Network {
    node_with_key(id, [number; 32]).await
}

/// Starts and connects the [numbered nodes](numbered_node) from 1 to `count`.
pub(crate) async fn numbered_nodes(id: NetworkId, count: u8) -> Vec<Network> {
    let all = join_all((1..=count).map(|number| numbered_node(id, number))).await;
    discover_all(&all).await;
    all
}

/// Returns the entry for node `of` in the catalog of node `at`.
#[track_caller]
pub(crate) fn known_entry(of: &driver::Network, at: &driver::Network) -> discovery::PeerEntry {
    at.discovery().catalog().get(&of.local().id()).expect("the peer is in the catalog").clone()
}

/// Waits for the next event that `wanted` accepts, skipping all others.
#[track_caller]
pub(crate) fn event<T>(
    events: &mut Events<Event>,
    mut wanted: impl FnMut(&Event) -> Option<T>,
) -> impl Future<Output = T> {
    soon(async move {
        loop {
            match events.recv().await {
                Ok(event) => {
                    if let Some(found) = wanted(&event) {
                        return found;
                    }
                }
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => panic!("the events ended"),
            }
        }
    })
}

/// Drains the queued events and returns the ranges of missed items that they report.
pub(crate) fn gaps(events: &mut Events<StreamEvent>) -> Vec<(u64, u64)> {
    let mut gaps = Vec::new();
    while let Some(event) = events.try_recv().expect("the event queue does not overflow") {
        if let StreamEvent::Gap { first, last, .. } = event {
            gaps.push((first, last));
        }
    }
    gaps
}

/// A stream item that holds a string.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Data1(pub(crate) String);

/// A stream item that holds a number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Data2(pub(crate) u64);

/// The error of a test's own `Datum` for a value that it cannot encode or decode.
#[derive(Debug, PartialEq)]
pub(crate) struct CodecError;

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid value")
    }
}

impl std::error::Error for CodecError {}

/// A ticket validator for tests. A ticket holds `secret` and its expiry in Unix milliseconds, or 0
/// if it never expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pass {
    pub(crate) class: UniqueId,
    pub(crate) secret: u64,
}

impl Pass {
    pub(crate) fn new(class: &str) -> Self {
        Self { class: class.into(), secret: 42 }
    }

    /// A ticket that never expires.
    pub(crate) fn ticket(&self) -> Ticket {
        self.until(Expiration::Never)
    }

    /// Gives each of these nodes a ticket that never expires.
    pub(crate) fn grant<'a, N: AnyNetwork + 'a>(&self, nodes: impl IntoIterator<Item = &'a N>) {
        for node in nodes {
            node.network().discovery().add_ticket(self.ticket()).expect("room for a ticket");
        }
    }

    pub(crate) fn until(&self, expiration: Expiration) -> Ticket {
        let at = expiration.unix_millis().map_or(0, |at| at.0);
        Ticket::new(self.class, format!("{}:{at}", self.secret).into())
    }
}

impl TicketValidator for Pass {
    fn class(&self) -> UniqueId {
        self.class
    }

    fn signature(&self) -> UniqueId {
        self.class.derive(self.secret.to_le_bytes())
    }

    fn validate(
        &self,
        ticket: &[u8],
        _: &discovery::PeerEntry,
    ) -> Result<Expiration, InvalidTicket> {
        let text = std::str::from_utf8(ticket).map_err(|_| InvalidTicket)?;
        let (secret, at) = text.split_once(':').ok_or(InvalidTicket)?;
        if secret != self.secret.to_string() {
            return Err(InvalidTicket);
        }
        match at.parse() {
            Ok(0) => Ok(Expiration::Never),
            Ok(at) => Ok(Expiration::at(proto::time::UnixMillis(at))),
            Err(_) => Err(InvalidTicket),
        }
    }
}
