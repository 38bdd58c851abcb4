//! Peer discovery through the Mainline DHT (feature `dht`): a background task that executes the
//! operations scheduled by [`mosaik_proto::internal::books::dht`].

mod client;
mod record;
mod socket;

use std::{
    future::{pending, poll_fn},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _, future::select, stream::FuturesUnordered};
use mosaik_proto::{
    Core as _, Outbox, PeerId,
    internal::books::dht::{Env, Event, Operation, Schedule},
    limits,
    rng::Rng,
};

pub(crate) use self::client::Client;
use crate::{runtime::DynRuntime, sync::watch::lock, transport::nat_traversal::state::ReachState};

/// The least time between the lookups of repeated searches, for the DHT's rate limits.
const REREAD_SPACING: Duration = Duration::from_secs(5);

/// A Mainline DHT, identified by its bootstrap nodes. See
/// [`NetworkBuilder::with_dht`](crate::NetworkBuilder::with_dht).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dht {
    bootstrap: Vec<String>,
}

impl Dht {
    /// Returns the public BitTorrent DHT.
    #[must_use]
    pub fn public() -> Self {
        Self::at(mainline::DEFAULT_BOOTSTRAP_NODES)
    }

    /// Returns the DHT with these bootstrap nodes, each an IPv4 address or a host name with a port.
    /// There is no fallback to the public DHT: if no node responds, a warning is logged and the
    /// operation is retried later.
    #[must_use]
    pub fn at(nodes: impl IntoIterator<Item: ToString>) -> Self {
        let bare = |text: String| text.trim_start_matches('\u{feff}').trim().to_owned();
        Self { bootstrap: nodes.into_iter().map(|node| bare(node.to_string())).collect() }
    }

    /// Returns the hosts of the bootstrap nodes.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.bootstrap.iter().map(|node| node.rsplit_once(':').map_or(&**node, |(host, _)| host))
    }
}

/// Queues a read of a peer's record if it is dialled without an address, or once was: an address
/// that has been learned since then may be stale. If the queue is full, the next dial queues it.
pub(crate) fn on_dial(state: &ReachState, peer: PeerId, has_address: bool) {
    let mut known_by_id = lock(&state.known_by_id);
    if !known_by_id.contains(&peer) {
        if has_address {
            return;
        }
        if known_by_id.len() < limits::DHT_SOUGHT {
            known_by_id.push(peer);
        }
    }
    drop(known_by_id);
    state
        .unlocated
        .change(|peers| peers.extend((peers.len() < limits::DHT_SOUGHT).then_some(peer)));
}

/// Runs the node's DHT operations until the node shuts down.
pub(crate) async fn run(runtime: DynRuntime, state: Arc<ReachState>, client: Client) {
    let rereads = pin!(serve_rereads(&runtime, &state, &client));
    select(pin!(follow_schedule(&runtime, &state, &client)), rereads).await;
}

/// GRP-172: makes a lookup for each repeated search, also if it is not this node's turn.
async fn serve_rereads(runtime: &DynRuntime, state: &ReachState, client: &Client) {
    let inbox = state.sources.register();
    let mut timer = runtime.timer();
    loop {
        let reading = state.status.until(|_| inbox.take()).await;
        client.execute(Operation::LookUp).await;
        drop(reading);
        timer.arm(Some(runtime.mono() + REREAD_SPACING));
        poll_fn(|cx| timer.poll_fired(cx)).await;
    }
}

async fn follow_schedule(runtime: &DynRuntime, state: &ReachState, client: &Client) {
    let new = if state.shared.me().is_guest() { Schedule::for_guest } else { Schedule::new };
    let mut schedule = new(Rng::new(runtime.entropy()), runtime.mono());
    let (mut timer, mut out, mut running) =
        (runtime.timer(), Outbox::new(), FuturesUnordered::new());
    let (mut event, mut ids) = (Event::Changed, state.shared.discovery_ids());
    let mut looked_up = false;
    let mut is_looking = false;
    while state.is_running() {
        if matches!(event, Event::LookedUp | Event::Listed(_)) {
            is_looking = false;
            if !std::mem::replace(&mut looked_up, true) {
                state.shared.on_source_scanned();
            }
        }
        let (changed, catalog) = (state.status.listen(), state.shared.catalog());
        let nodes = || catalog.iter().filter(|peer| !peer.is_guest());
        let members = nodes().count();
        let open = nodes().filter(|peer| !peer.access().closed).count();
        let renamed = std::mem::replace(&mut ids, state.shared.discovery_ids()) != ids;
        for event in renamed.then_some(Event::Renamed).into_iter().chain([event]) {
            state.status.read(|reach| {
                schedule.handle(Env { now: runtime.mono(), reach, members, open }, event, &mut out)
            });
        }

        for action in out.drain() {
            // Lookups that wait for the rate limit must not pile up.
            if action != Operation::LookUp || !std::mem::replace(&mut is_looking, true) {
                running.push(client.execute(action));
            }
        }
        let deadline = schedule.deadline();
        let done = pin!(async {
            match running.next().await {
                Some(event) => event,
                None => pending().await,
            }
        });
        let wanted = pin!(state.unlocated.until(Vec::pop).map(Event::Wanted));
        let due = pin!(state.wait(changed, &mut timer, deadline).map(|()| Event::Changed));
        event = select(done, select(wanted, due).map(|first| first.factor_first().0))
            .await
            .factor_first()
            .0;
    }
}
