//! Seeds configured by host name or address: a background task that runs the DNS lookups and probes
//! scheduled by [`SeedFinder`] (DISC-58).

use std::{
    future::pending,
    pin::pin,
    sync::{Arc, Weak},
};

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, select},
    stream::FuturesUnordered,
};
use mosaik_proto::{
    Core as _, Outbox, PeerId,
    books::dns::{Event, Operation, Peers, SeedFinder},
    discovery::{EndpointAddr, SearchEvent, SignedPeerEntry},
};

use super::seed::Name;
use crate::{
    discovery::Catalog,
    runtime::Runtime,
    shared::Shared,
    transport::{Transport, nat_traversal::state::ReachState},
};

/// Resolves a seed's host name and probes the addresses whose peers are not connected,
/// until the node stops.
pub(crate) async fn watch<R: Runtime, T: Transport>(
    runtime: Arc<R>,
    transport: Weak<T>,
    reach: Arc<ReachState>,
    name: Name,
) {
    let (mut finder, mut out) = (SeedFinder::new(name.unresolved()), Outbox::new());
    let (mut timer, mut running) = (runtime.timer(), FuturesUnordered::new());
    let (mut event, mut moves) = (Event::Changed, 0);
    while reach.is_running() {
        let changed = reach.status.listen();
        let moved = reach.moves.read(|now| std::mem::replace(&mut moves, *now) != *now);
        let peers = Snapshot { local: reach.shared.me(), catalog: reach.shared.catalog() };
        for event in moved.then_some(Event::Moved).into_iter().chain([event]) {
            finder.handle((runtime.mono(), &peers), event, &mut out);
        }
        drop(peers);
        for operation in out.drain() {
            running.extend(execute(operation, &name, &reach.shared, &runtime, &transport));
        }
        let done = pin!(async {
            match running.next().await {
                Some(event) => event,
                None => pending().await,
            }
        });
        let due = pin!(reach.wait(changed, &mut timer, finder.deadline()).map(|()| Event::Changed));
        event = select(done, due).await.factor_first().0;
    }
}

/// Executes an operation, or returns a future for it if it has a result.
fn execute<R: Runtime, T: Transport>(
    operation: Operation,
    name: &Name,
    shared: &Shared,
    runtime: &Arc<R>,
    transport: &Weak<T>,
) -> Option<BoxFuture<'static, Event>> {
    match operation {
        Operation::Resolve => {
            let runtime = Arc::clone(runtime);
            let name = name.clone();
            return Some(Box::pin(async move {
                let addrs = runtime.resolve(&name.host, name.port).await;
                Event::Resolved(addrs.map_err(|error| error.to_string()))
            }));
        }
        Operation::Identify(addr) => {
            let (transport, is_tcp) = (transport.upgrade()?, name.is_tcp());
            return Some(Box::pin(async move {
                let result = match is_tcp {
                    true => transport.identify_over_tcp(addr).await,
                    false => transport.identify(addr).await,
                };
                if let Err(error) = &result {
                    tracing::debug!(%addr, %error, "failed to connect to a seed address");
                }
                Event::Identified(addr, result)
            }));
        }
        Operation::Update(seed) => shared.report_search(SearchEvent::Seed(seed)),
        Operation::Found(peer) => shared.found(vec![peer]),
        Operation::Warn(problem) => tracing::warn!(%name, "the seed {problem}; retrying"),
        _ => {}
    }
    None
}

/// The node's own entry and its catalog at one point in time.
struct Snapshot {
    local: SignedPeerEntry,
    catalog: Catalog,
}

impl Peers for Snapshot {
    fn local(&self) -> &EndpointAddr {
        self.local.address()
    }

    fn is_linked(&self, peer: &PeerId) -> bool {
        self.catalog.rtt(peer).is_some()
    }

    fn is_known(&self, peer: &PeerId) -> bool {
        self.catalog.get(peer).is_some()
    }

    fn is_alone(&self) -> bool {
        !self.catalog.iter().any(|peer| !peer.is_guest() && self.is_linked(&peer.id()))
    }

    fn count(&self) -> usize {
        self.catalog.peers_count()
    }
}
