//! Names: peers to begin with that are known by a host name or an address, not by their keys.

use std::{
    net::{SocketAddr, ToSocketAddrs as _},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::{Either, join_all, select},
    stream::FuturesUnordered,
};
use mosaik_proto::{PeerId, discovery::EndpointAddr};

use super::seed::Name;
use crate::{
    reach::cell::ReachCell,
    runtime::{Runtime, Timer as _},
    shared::{Life, Shared},
    transport::Transport,
};

/// First wait before names are asked again.
const AGAIN_MIN: Duration = Duration::from_millis(250);
/// Longest wait of a node that is alone: its network may come up without a change of its interfaces.
const AGAIN_MAX: Duration = Duration::from_secs(2);
/// Wait of a node that has company, but none of the peers behind its names: those may be an island of their own.
const AGAIN_IN_COMPANY: Duration = Duration::from_secs(30);
/// Addresses behind one name that are tried.
const ADDRS: usize = 32;

/// A name, and what the last look behind it showed.
struct Asked {
    name: Name,
    peers: Vec<PeerId>,
    /// The trouble that was logged last.
    told: Option<String>,
}

/// Asks the names for peers whenever the node is alone or knows nobody behind them, until it ends.
pub(crate) async fn ask<R: Runtime, T: Transport>(
    runtime: Arc<R>,
    transport: Weak<T>,
    shared: Arc<Shared>,
    reach: Arc<ReachCell>,
    names: Vec<Name>,
) {
    let mut wait = AGAIN_MIN;
    let mut names: Vec<_> =
        names.into_iter().map(|name| Asked { name, peers: Vec::new(), told: None }).collect();
    let mut next_in_company = runtime.now().mono;
    let ended = || shared.life.until(|life| (*life != Life::Running).then_some(()));
    while !shared.life.read(|life| *life != Life::Running) {
        let moves = reach.moves.read(|moves| *moves);
        if is_alone(&shared) || next_in_company <= runtime.now().mono && is_apart(&shared, &names) {
            let look = join_all(names.iter_mut().map(|asked| look(&transport, &shared, asked)));
            if let Either::Right(_) = select(pin!(look), pin!(ended())).await {
                return;
            }
            next_in_company = runtime.now().mono + AGAIN_IN_COMPANY;
        }
        let mut timer = runtime.timer();
        timer.arm(Some(runtime.now().mono + wait));
        wait = (wait * 2).min(AGAIN_MAX);
        let patience = std::future::poll_fn(|cx| timer.poll_fired(cx));
        let moved = reach.moves.until(|now| (*now != moves).then_some(()));
        match select(select(pin!(patience), pin!(moved)), pin!(ended())).await {
            Either::Left((Either::Left(_), _)) => {}
            Either::Left((Either::Right(_), _)) => {
                (wait, next_in_company) = (AGAIN_MIN, runtime.now().mono)
            }
            Either::Right(_) => return,
        }
    }
}

/// True if the node has a link with nobody.
fn is_alone(shared: &Shared) -> bool {
    let catalog = shared.catalog();
    !catalog.iter().any(|peer| !peer.is_guest() && catalog.rtt(&peer.id()).is_some())
}

/// True if the catalog has none of the peers that answered behind the names.
fn is_apart(shared: &Shared, names: &[Asked]) -> bool {
    let catalog = shared.catalog();
    !names
        .iter()
        .flat_map(|asked| &asked.peers)
        .any(|peer| *peer == shared.me || catalog.get(peer).is_some())
}

/// Looks behind one name, and logs why nobody is there unless that was told already.
async fn look<T: Transport>(
    transport: &Weak<T>,
    shared: &Arc<Shared>,
    Asked { name, peers, told }: &mut Asked,
) {
    peers.clear();
    let trouble = find(transport, shared, name, peers).await.err();
    if let Some(trouble) = trouble.as_ref().filter(|_| trouble != *told && is_alone(shared)) {
        tracing::warn!(%name, "a name to begin with {trouble}; it is asked again while this node is alone");
    }
    *told = trouble;
}

/// Asks at every address behind a name who is there, all at once: a dead one holds nobody up.
async fn find<T: Transport>(
    transport: &Weak<T>,
    shared: &Arc<Shared>,
    name: &Name,
    peers: &mut Vec<PeerId>,
) -> Result<(), String> {
    let (host, port) = (name.host.clone(), name.port);
    let resolve = move || (host.as_str(), port).to_socket_addrs().map(Vec::from_iter);
    let addrs = shared
        .background
        .ask(resolve)
        .await
        .map_err(|error| format!("cannot be resolved: {error}"))?;
    let Some(transport) = transport.upgrade() else { return Ok(()) };
    let ask = async |addr: SocketAddr| (addr, transport.identify(addr).await);
    let mut answers: FuturesUnordered<_> = addrs.into_iter().take(ADDRS).map(ask).collect();
    let mut outcome =
        Err("leads to no node: check that one runs there, and that UDP gets through to its port"
            .into());
    while let Some((addr, answer)) = answers.next().await {
        match answer {
            Ok(peer) if name.pinned.is_some_and(|pinned| pinned != peer) => {
                outcome =
                    outcome.map_err(|_| format!("leads to {peer}, not to the peer that it pins"));
            }
            Ok(peer) => {
                shared.found(vec![EndpointAddr::new(peer, [addr])]);
                peers.push(peer);
                outcome = Ok(());
            }
            Err(error) => {
                tracing::debug!(%addr, %error, "nobody answers at an address to begin with")
            }
        }
    }
    outcome
}
