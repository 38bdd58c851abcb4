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
    discovery::{EndpointAddr, SearchEvent, SignedPeerEntry},
    internal::{
        address::Address,
        books::dns::{Event, Operation, Peers, SeedFinder},
    },
};

use super::seed::Name;
use crate::{
    discovery::Catalog,
    runtime::DynRuntime,
    shared::{Shared, reread::Reading},
    transport::{Endpoint, Flow, nat_traversal::state::ReachState},
};

/// Resolves a seed's host name and probes the addresses whose peers are not connected,
/// until the node stops.
pub(crate) async fn watch(
    runtime: DynRuntime,
    transport: Weak<Endpoint>,
    reach: Arc<ReachState>,
    name: Name,
) {
    let mut finder = SeedFinder::new(name.unresolved());
    let mut out = Outbox::new();
    let (mut timer, mut running) = (runtime.timer(), FuturesUnordered::new());
    let (mut event, mut moves) = (Event::Changed, 0);
    let mut has_warned = false;
    let inbox = reach.sources.register();
    // The repeated reading that `event` belongs to. It lasts for a lookup and the probes that follow.
    let mut reading: Option<Arc<Reading>> = None;
    while reach.is_running() {
        let is_lookup = matches!(event, Event::Resolved(_));
        if !has_warned
            && let Event::Resolved(Ok(addrs)) = &event
            && let Some(transport) = transport.upgrade()
        {
            has_warned = transport.warn_if_skipped(&name, addrs.iter());
        }
        let changed = reach.status.listen();
        let moved = reach.moves.read(|now| std::mem::replace(&mut moves, *now) != *now);
        let peers =
            Snapshot { local: reach.shared.me(), catalog: reach.shared.catalog(), reach: &reach };
        for event in moved.then_some(Event::Moved).into_iter().chain([event]) {
            finder.handle((runtime.mono(), &peers), event, &mut out);
        }
        drop(peers);
        let planned =
            out.drain().map(|operation| (operation, reading.clone().filter(|_| is_lookup)));
        for (operation, reading) in
            planned.chain(inbox.take().map(|it| (Operation::Resolve, Some(it))))
        {
            let result = execute(operation, &finder, &name, &reach.shared, &runtime, &transport);
            running.extend(result.map(|result| result.map(|event| (event, reading))));
        }
        drop(reading);
        let done = pin!(async {
            match running.next().await {
                Some(event) => event,
                None => pending().await,
            }
        });
        let due = pin!(
            reach.wait(changed, &mut timer, finder.deadline()).map(|()| (Event::Changed, None))
        );
        (event, reading) = select(done, due).await.factor_first().0;
    }
}

/// Executes an operation, or returns a future for it if it has a result.
fn execute(
    operation: Operation,
    finder: &SeedFinder,
    name: &Name,
    shared: &Shared,
    runtime: &DynRuntime,
    transport: &Weak<Endpoint>,
) -> Option<BoxFuture<'static, Event>> {
    match operation {
        Operation::Resolve => {
            let runtime = runtime.clone();
            let name = name.clone();
            return Some(Box::pin(async move {
                let addrs = runtime.resolve(&name.host, name.port).await;
                Event::Resolved(addrs.map_err(|error| error.to_string()))
            }));
        }
        Operation::Identify(addr) => {
            return Some(identify(transport.upgrade()?, finder.address(addr), Flow::Usual));
        }
        Operation::IdentifyInNewFlow(addr) => {
            return Some(identify(transport.upgrade()?, finder.address(addr), Flow::New));
        }
        Operation::Update(seed) => shared.report_search(SearchEvent::Seed(seed)),
        Operation::Found(peer) => shared.found(vec![peer]),
        Operation::Warn(problem) => tracing::warn!(%name, "the seed {problem}; retrying"),
        Operation::Inform(problem) => tracing::info!(%name, "the seed {problem}; retrying"),
        _ => {}
    }
    None
}

fn identify(transport: Arc<Endpoint>, addr: Address, flow: Flow) -> BoxFuture<'static, Event> {
    Box::pin(async move {
        let result = transport.identify(addr, flow).await;
        if let Err(error) = &result {
            tracing::debug!(%addr, %error, "failed to connect to a seed address");
        }
        Event::Identified(addr.socket(), result)
    })
}

/// The node's own entry and its catalog at one point in time.
struct Snapshot<'a> {
    local: SignedPeerEntry,
    catalog: Catalog,
    reach: &'a ReachState,
}

impl Peers for Snapshot<'_> {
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

    fn is_local(&self, addr: Address) -> bool {
        self.reach.status.read(|status| status.local.contains(&addr))
    }

    fn is_external(&self, addr: Address) -> bool {
        // The entry also has addresses that peers have confirmed. Its TCP addresses may be guesses.
        let is_listed = addr.udp().is_some_and(|addr| self.local().addrs.contains(&addr));
        is_listed || self.reach.status.read(|status| status.external.contains(&addr))
    }

    fn has_external_tcp(&self) -> bool {
        self.reach.status.read(|status| status.has_external_tcp)
    }

    fn advertises(&self, peer: &PeerId, addr: Address) -> Option<bool> {
        // A monitoring client bootstraps nothing, so one peer at an address is enough for it.
        if self.local.is_guest() {
            return Some(true);
        }
        Some(self.catalog.get(peer)?.addresses().any(|listed| listed == addr))
    }
}
