//! The access control that the builders of callers, handlers, consumers and producers share.

use std::sync::Arc;

use mosaik_proto::{
    discovery::PeerInfo,
    functions::Demands,
    ids::UniqueId,
    tickets::{TicketValidator, Zone},
};

use super::{
    Shared,
    catch_panics::{Guarded, guarded_zone},
    guards::{Check, Checks},
};

/// What a stream or function requires of the peers at its other end. A panic in a predicate or
/// validator rejects the peer.
pub(crate) struct Requirements<'a> {
    shared: &'a Arc<Shared>,
    checks: Vec<Check>,
    validators: Vec<Arc<dyn TicketValidator>>,
    zone: Option<Zone>,
}

impl<'a> Requirements<'a> {
    /// Creates requirements that every peer satisfies.
    pub(crate) fn new(shared: &'a Arc<Shared>) -> Self {
        Self { shared, checks: Vec::new(), validators: Vec::new(), zone: None }
    }

    /// Adds a predicate, which is evaluated after the earlier ones.
    pub(crate) fn require(&mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) {
        self.checks.push(Check::new(test));
    }

    /// Adds a validator. Every validator must accept a ticket of the peer.
    pub(crate) fn require_ticket(&mut self, validator: impl TicketValidator) {
        self.validators.push(Arc::new(Guarded::new(validator, self.shared)));
    }

    /// Sets the zone. The tickets of an earlier one stay required.
    pub(crate) fn in_zone(&mut self, zone: &Zone) {
        self.zone = Some(guarded_zone(zone, self.shared).within(self.zone.as_ref()));
    }

    /// Applies the zone to the stream or function `id`.
    pub(crate) fn resolve(self, mut id: UniqueId) -> Resolved {
        let Self { shared, checks, mut validators, zone } = self;
        if let Some(zone) = &zone {
            id = zone.id_of(&id);
            validators.extend_from_slice(zone.validators());
        }
        let checks = Checks::new(checks);
        let demands = Demands { require: checks.predicate(shared), validators };
        Resolved { id, demands, checks, zone }
    }
}

/// The [`Requirements`] of one stream or function, as the cores take them.
pub(crate) struct Resolved {
    /// The id that peers see, which differs from zone to zone.
    pub(crate) id: UniqueId,
    /// The predicates and validators, including those of the zone.
    pub(crate) demands: Demands,
    /// The predicates in `demands`.
    pub(crate) checks: Checks,
    pub(crate) zone: Option<Zone>,
}
