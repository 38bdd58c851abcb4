//! Who may administer a node.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use mosaik_driver::functions::handler::Builder;
use mosaik_os::internal::watch::lock;
use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    limits,
    tickets::TicketValidator,
    time::{Instant, Now, UnixMillis},
};

use super::observer::Observer;

/// The time for which a caller repeats a refused call. Its refusals in that time share a log line.
const QUIET: Duration = limits::CALL_GRACE;
/// The peers whose refusals are logged within that time.
const LOGGED_PEERS: usize = 16;

/// The administrators of a node. There is no variant for all peers of the network (ADM-01).
#[derive(Clone, derive_more::Debug)]
pub enum Administrators {
    /// The nodes with these keys.
    Peers(Arc<BTreeSet<PeerId>>),
    /// The nodes with a ticket that this validator accepts.
    #[debug("Ticket")]
    Ticket(Arc<dyn TicketValidator>),
}

impl Administrators {
    /// Lets only administrators call the handler, and logs the others.
    pub(super) fn restrict(
        self,
        handler: Builder<'_, Bytes, Bytes>,
        clock: impl Fn() -> Now + Send + Sync + 'static,
        observer: Option<Arc<dyn Observer>>,
    ) -> Builder<'_, Bytes, Bytes> {
        let administrators = self.clone();
        let logged = Mutex::new(BTreeMap::new());
        // This predicate only observes. The core decides, and logs no refusal that it repeats.
        let handler = handler.require(move |peer| {
            let now = clock();
            let is_logged = !administrators.include(peer, now.wall)
                && log_refusal(&mut lock(&logged), peer.id(), now.mono);
            if is_logged && let Some(observer) = &observer {
                observer.on_refused(peer);
            }
            true
        });
        match self {
            Self::Peers(peers) => handler.require(move |peer| peers.contains(&peer.id())),
            Self::Ticket(validator) => handler.require_ticket(validator),
        }
    }

    fn include(&self, peer: &PeerEntry, now: UnixMillis) -> bool {
        match self {
            Self::Peers(peers) => peers.contains(&peer.id()),
            Self::Ticket(validator) => {
                peer.validate_tickets(slice::from_ref(validator), now).is_ok()
            }
        }
    }
}

/// Returns false if the line was left out.
fn log_refusal(logged: &mut BTreeMap<PeerId, Instant>, peer: PeerId, now: Instant) -> bool {
    logged.retain(|_, at| now.since(*at) < QUIET);
    let is_due = logged.len() < LOGGED_PEERS && !logged.contains_key(&peer);
    if is_due {
        logged.insert(peer, now);
        tracing::warn!(%peer, "refused remote administration: the peer is not an administrator");
    }
    is_due
}
