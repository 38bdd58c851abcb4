//! Names: peers to begin with that are known by a host name or an address, not by their keys.

use std::{
    net::{SocketAddr, ToSocketAddrs as _},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::{Either, select},
    stream::FuturesUnordered,
};
use mosaik_proto::discovery::EndpointAddr;

use super::seed::Name;
use crate::{
    runtime::{Runtime, Timer as _},
    shared::{Life, Shared},
    transport::Transport,
};

/// First wait before names are asked again by a node that is still alone.
const AGAIN_MIN: Duration = Duration::from_millis(250);
/// Longest wait before names are asked again, and before a node that is not alone looks whether it is.
const AGAIN_MAX: Duration = Duration::from_secs(30);
/// Addresses behind one name that are tried.
const ADDRS: usize = 32;

/// Asks the names for peers whenever the node is alone, until it ends.
pub(crate) async fn ask<R: Runtime, T: Transport>(
    runtime: Arc<R>,
    transport: Weak<T>,
    shared: Arc<Shared>,
    names: Vec<Name>,
) {
    let mut wait = AGAIN_MIN;
    let mut failed = vec![false; names.len()];
    let ended = || shared.life.until(|life| (*life != Life::Running).then_some(()));
    while !shared.life.read(|life| *life != Life::Running) {
        if is_alone(&shared) {
            let look = look(&transport, &shared, &names, &mut failed);
            if let Either::Right(_) = select(pin!(look), pin!(ended())).await {
                return;
            }
        } else {
            wait = AGAIN_MAX;
        }
        let mut timer = runtime.timer();
        timer.arm(Some(runtime.now().mono + wait));
        wait = if is_alone(&shared) { (wait * 2).min(AGAIN_MAX) } else { AGAIN_MIN };
        let patience = std::future::poll_fn(|cx| timer.poll_fired(cx));
        if let Either::Right(_) = select(pin!(patience), pin!(ended())).await {
            return;
        }
    }
}

/// True if the node has a link with nobody.
fn is_alone(shared: &Shared) -> bool {
    let catalog = shared.catalog();
    !catalog.iter().any(|peer| catalog.rtt(&peer.id()).is_some())
}

/// Asks at every address behind the names who is there, all at once: a dead one holds nobody up.
async fn look<T: Transport>(
    transport: &Weak<T>,
    shared: &Arc<Shared>,
    names: &[Name],
    failed: &mut [bool],
) {
    let mut addrs = Vec::new();
    for (name, failed) in names.iter().zip(failed) {
        let (host, port) = (name.host.clone(), name.port);
        let resolve = move || (host.as_str(), port).to_socket_addrs().map(Vec::from_iter);
        match shared.background.ask(resolve).await {
            Ok(found) => {
                *failed = false;
                addrs.extend(found.into_iter().take(ADDRS));
            }
            Err(error) => {
                if !std::mem::replace(failed, true) {
                    tracing::warn!(
                        %name, %error,
                        "a name to begin with cannot be resolved; it is asked again while this node is alone"
                    );
                }
            }
        }
    }
    let Some(transport) = transport.upgrade() else { return };
    let asked =
        addrs.into_iter().map(async |addr: SocketAddr| (addr, transport.identify(addr).await));
    let mut answers: FuturesUnordered<_> = asked.collect();
    while let Some((addr, answer)) = answers.next().await {
        match answer {
            Ok(peer) if peer != shared.me => shared.found(vec![EndpointAddr::new(peer, [addr])]),
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%addr, %error, "nobody answers at an address to begin with")
            }
        }
    }
}
