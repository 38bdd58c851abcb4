//! Decides which peers may learn the leases of a deleted group in a zone (GRP-176).

use alloc::{sync::Arc, vec::Vec};

use super::config::GroupConfig;
use crate::{
    authorization::{Predicate, Requirements, Subject},
    discovery::PeerEntry,
    ids::GroupId,
    limits,
    support::{resources::Resources, sorted::SortedMap},
    tickets::TicketValidator,
    time::{Instant, Now},
};

/// The validators of the groups that have such leases here, by their [tags](super::DeletionClaim::tag) and ids.
#[derive(Default, derive_more::Debug)]
#[debug("{:?}", _0.keys())]
pub(super) struct LeaseAudiences(SortedMap<([u8; 8], GroupId), Audience>);

struct Audience {
    validators: Vec<Arc<dyn TicketValidator>>,
    /// Until when it is kept without leases, because the driver may still be searching for them.
    awaits_until: Instant,
}

impl LeaseAudiences {
    pub(super) fn insert(&mut self, tag: [u8; 8], config: &GroupConfig, now: Instant) {
        let awaits_until = now + limits::DELETED_LEASE_SEARCH;
        let audience = Audience { validators: config.validators.clone(), awaits_until };
        self.0.insert((tag, config.id), audience);
    }

    /// Drops the validators that no lease needs, and returns when to call this again.
    pub(super) fn expire(
        &mut self,
        has_leases: impl Fn([u8; 8]) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        self.0.retain(|(tag, _), audience| audience.awaits_until > now || has_leases(*tag));
        self.0.values().map(|audience| audience.awaits_until).filter(|at| *at > now).min()
    }

    /// Returns true if a peer may learn the leases of the groups with this tag.
    pub(super) fn includes(
        &self,
        tag: [u8; 8],
        entry: &PeerEntry,
        resources: &mut Resources,
        now: Now,
    ) -> bool {
        let ids = (tag, GroupId::zero())..=(tag, GroupId::from_bytes([u8::MAX; 32]));
        let mut known = self.0.range(ids).peekable();
        if known.peek().is_none() {
            // A restart has lost the validators. Silence could give the lock a second holder.
            return !entry.tickets().is_empty();
        }
        let predicate = Predicate::everybody();
        // The successor shares the zone, but may require fewer further tickets.
        known.flat_map(|(_, audience)| audience.validators.chunks(1)).any(|validators| {
            let required = Requirements { predicate: &predicate, validators };
            required.check(Subject::of_record(entry), resources, now).outcome.is_ok()
        })
    }
}
