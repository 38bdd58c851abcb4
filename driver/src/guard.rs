//! Guards around the application's predicates and validators: a panic refuses, and the loop
//! survives.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Weak},
};

use mosaik_proto::{
    discovery::{PeerEntry, PeerInfo},
    ids::{TicketClass, UniqueId},
    tickets::{Expiration, InvalidTicket, Refusal, TicketValidator, Zone},
    time::UnixMillis,
};

use crate::{clock::Clock, shared::Shared};

/// A test of entries that denies when it panics.
pub(crate) fn guard(
    test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static,
) -> impl Fn(&PeerEntry) -> bool + Send + Sync + 'static {
    move |peer| {
        catch_unwind(AssertUnwindSafe(|| test(peer))).unwrap_or_else(|_| {
            tracing::error!("a predicate panicked; the peer does not pass");
            false
        })
    }
}

/// A predicate over peers that denies when it panics, and counts the panic.
pub(crate) fn guarded(
    shared: &Arc<Shared>,
    test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
) -> impl Fn(&PeerInfo) -> bool + Send + Sync + 'static {
    let shared = Arc::downgrade(shared);
    move |peer| {
        catch_unwind(AssertUnwindSafe(|| test(peer))).unwrap_or_else(|_| {
            panicked(shared.upgrade().as_deref());
            false
        })
    }
}

/// The zone with its validators behind guards: one that panics refuses.
pub(crate) fn guarded_zone(zone: &Zone, shared: &Arc<Shared>) -> Zone {
    zone.map(|validator| Arc::new(Guarded::new(validator, shared)))
}

fn panicked(shared: Option<&Shared>) {
    tracing::error!("a predicate or validator panicked; the peer is refused");
    if let Some(shared) = shared {
        shared.metrics.panics.increment(1);
    }
}

/// A validator that denies when it panics.
pub(crate) struct Guarded<V> {
    inner: V,
    clock: Clock,
    shared: Weak<Shared>,
}

impl<V> Guarded<V> {
    pub(crate) fn new(inner: V, shared: &Arc<Shared>) -> Self {
        Self { inner, clock: shared.clock.clone(), shared: Arc::downgrade(shared) }
    }
}

impl<V: TicketValidator> TicketValidator for Guarded<V> {
    fn class(&self) -> TicketClass {
        self.inner.class()
    }

    fn signature(&self) -> UniqueId {
        self.inner.signature()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.validate_at(ticket, peer, self.clock.now().wall)
    }

    fn validate_at(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, InvalidTicket> {
        catch_unwind(AssertUnwindSafe(|| self.inner.validate_at(ticket, peer, now))).unwrap_or_else(
            |_| {
                panicked(self.shared.upgrade().as_deref());
                Err(InvalidTicket)
            },
        )
    }

    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        let verdict = catch_unwind(AssertUnwindSafe(|| self.inner.judge(ticket, peer, now)));
        let verdict = verdict.unwrap_or_else(|_| {
            panicked(self.shared.upgrade().as_deref());
            Err(Refusal::Unnamed)
        });
        if let Some(shared) = self.shared.upgrade() {
            shared.metrics.tickets.judged(verdict.err());
        }
        verdict
    }

    fn revocable(&self) -> bool {
        self.inner.revocable()
    }
}
