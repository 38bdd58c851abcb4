//! Catches panics in the application's predicates and ticket validators. A panic rejects the peer
//! and does not stop the event loop.

use std::sync::{Arc, PoisonError, Weak};

use mosaik_proto::{
    discovery::{PeerEntry, PeerInfo},
    ids::{TicketClass, UniqueId},
    tickets::{Expiration, InvalidTicket, Refusal, TicketValidator, Weakness, Zone},
    time::UnixMillis,
};

use super::Shared;
use crate::{panic_scope::PanicScope::AccessCheck, runtime::clock::Clock};

/// The maximum weaknesses of validators that a node remembers having logged.
const LOGGED_WEAKNESSES: usize = 64;

/// Wraps a predicate on discovery records so that a panic returns false.
pub(crate) fn guard(
    test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static,
) -> impl Fn(&PeerEntry) -> bool + Send + Sync + 'static {
    move |peer| {
        AccessCheck.catch(|| test(peer)).unwrap_or_else(|_| {
            tracing::error!("a predicate panicked; the peer is rejected");
            false
        })
    }
}

/// Wraps a predicate on peers so that a panic returns false and is counted in the metrics.
pub(crate) fn guarded(
    shared: &Arc<Shared>,
    test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
) -> impl Fn(&PeerInfo) -> bool + Send + Sync + 'static {
    let shared = Arc::downgrade(shared);
    move |peer| {
        AccessCheck.catch(|| test(peer)).unwrap_or_else(|_| {
            panicked(shared.upgrade().as_deref());
            false
        })
    }
}

/// Wraps a zone's ticket validators so that a panic rejects the ticket.
pub(crate) fn guarded_zone(zone: &Zone, shared: &Arc<Shared>) -> Zone {
    zone.map(|validator| {
        let signature = Some(validator.signature());
        Arc::new(Guarded { signature, ..Guarded::new(validator, shared) })
    })
}

fn panicked(shared: Option<&Shared>) {
    tracing::error!("a predicate or ticket validator panicked; the peer is rejected");
    if let Some(shared) = shared {
        shared.metrics.panics.increment(1);
    }
}

/// TKT-07: logs the weakness of a validator once per node.
fn log_refusal(weakness: &Weakness, shared: &Shared) {
    let mut logged = shared.logged_weaknesses.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.len() == LOGGED_WEAKNESSES {
        logged.clear();
    }
    if logged.insert(weakness.to_string()) {
        tracing::error!("refused a ticket validator, which now rejects every peer: {weakness}");
    }
}

/// Wraps a ticket validator so that a panic rejects the ticket. Every validator that a node uses is
/// wrapped, so this is also where a weak one is refused.
pub(crate) struct Guarded<V> {
    inner: Arc<V>,
    refused: bool,
    /// Set in a zone, which is identified under locks that the application's code must not run in.
    signature: Option<UniqueId>,
    clock: Clock,
    shared: Weak<Shared>,
}

impl<V: TicketValidator> Guarded<V> {
    pub(crate) fn new(inner: V, shared: &Arc<Shared>) -> Self {
        let refused = inner.weakness().inspect(|it| log_refusal(it, shared)).is_some();
        if let Some(input) = inner.expiring_input() {
            shared.metrics.expiring_inputs.add(input);
        }
        if shared.data_dir.is_some() {
            inner.store_revocations(&(Arc::<Shared>::downgrade(shared) as _));
        }
        let inner = Arc::new(inner);
        shared.validators().add(Arc::<V>::downgrade(&inner));
        Self {
            inner,
            refused,
            signature: None,
            clock: shared.clock.clone(),
            shared: Arc::downgrade(shared),
        }
    }
}

impl<V: TicketValidator> TicketValidator for Guarded<V> {
    fn class(&self) -> TicketClass {
        self.inner.class()
    }

    fn signature(&self) -> UniqueId {
        self.signature.unwrap_or_else(|| self.inner.signature())
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(self.judge(ticket, peer, self.clock.now().wall)?)
    }

    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        let judge = || {
            if self.refused { Err(Refusal::Unnamed) } else { self.inner.judge(ticket, peer, now) }
        };
        let verdict = AccessCheck.catch(judge);
        let verdict = verdict.unwrap_or_else(|_| {
            panicked(self.shared.upgrade().as_deref());
            Err(Refusal::Unnamed)
        });
        if let Some(shared) = self.shared.upgrade() {
            shared.metrics.tickets.record_verdict(verdict.err());
        }
        verdict
    }

    fn revocable(&self) -> bool {
        self.inner.revocable()
    }

    fn weakness(&self) -> Option<Weakness> {
        self.inner.weakness()
    }

    fn local_rules(&self) -> Vec<UniqueId> {
        self.inner.local_rules()
    }
}
