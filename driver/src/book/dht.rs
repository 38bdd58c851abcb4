//! The Mainline DHT (feature `dht`): a task beside the loop that carries out what [`mosaik_proto::books::dht`] decides.

mod client;
mod record;

use std::{future::pending, pin::pin, sync::Arc};

use futures_util::{FutureExt as _, StreamExt as _, future::select, stream::FuturesUnordered};
use mosaik_proto::{
    Core as _, Outbox, PeerId,
    books::dht::{Env, Event, Schedule},
    limits,
    rng::Rng,
};

pub(crate) use self::client::Client;
use crate::{reach::cell::ReachCell, runtime::Runtime, transport::Transport};

/// A Mainline DHT, named by the nodes at which it is entered. See [`NetworkBuilder::with_dht`](crate::NetworkBuilder::with_dht).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dht {
    bootstrap: Vec<String>,
}

impl Dht {
    /// The public DHT of BitTorrent, on the internet.
    #[must_use]
    pub fn public() -> Self {
        Self::at(mainline::DEFAULT_BOOTSTRAP_NODES)
    }

    /// The DHT that these nodes belong to, each an IPv4 address or a host name with a port. No other is ever asked in
    /// their place: if none answers, the node logs a warning and tries again later.
    #[must_use]
    pub fn at(nodes: impl IntoIterator<Item: ToString>) -> Self {
        let bare = |text: String| text.trim_start_matches('\u{feff}').trim().to_owned();
        Self { bootstrap: nodes.into_iter().map(|node| bare(node.to_string())).collect() }
    }
}

/// Notes a peer that is dialled without an address. One that finds no room is noted with its next dial.
pub(crate) fn want(cell: &ReachCell, peer: PeerId) {
    cell.unlocated.change(|peers| peers.extend((peers.len() < limits::DHT_SOUGHT).then_some(peer)));
}

/// Uses the DHT until the node ends.
pub(crate) async fn run<R: Runtime, T: Transport>(
    runtime: Arc<R>,
    cell: Arc<ReachCell>,
    client: Client<T>,
) {
    let mut schedule = Schedule::new(Rng::new(runtime.entropy()), runtime.mono());
    let (mut timer, mut out, mut running) =
        (runtime.timer(), Outbox::new(), FuturesUnordered::new());
    let mut event = Event::Changed;
    let mut looked_up = false;
    while cell.is_running() {
        if matches!(event, Event::LookedUp) && !std::mem::replace(&mut looked_up, true) {
            cell.shared.source_read();
        }
        let (changed, catalog) = (cell.status.listen(), cell.shared.catalog());
        let (members, open) =
            (catalog.iter().count(), catalog.iter().filter(|peer| !peer.access().closed).count());
        cell.status.read(|reach| {
            schedule.handle(Env { now: runtime.mono(), reach, members, open }, event, &mut out)
        });
        running.extend(out.drain().map(|action| client.carry_out(action)));
        let done = pin!(async {
            match running.next().await {
                Some(event) => event,
                None => pending().await,
            }
        });
        let wanted = pin!(cell.unlocated.until(Vec::pop).map(Event::Wanted));
        let due =
            pin!(cell.wait(changed, &mut timer, schedule.deadline()).map(|()| Event::Changed));
        event = select(done, select(wanted, due).map(|first| first.factor_first().0))
            .await
            .factor_first()
            .0;
    }
}
