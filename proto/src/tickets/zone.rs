//! Trust zones: named sets of peers whose membership is proved by tickets.

use alloc::{string::ToString, sync::Arc, vec::Vec};
use core::{fmt, slice};

use super::{Refusal, TicketValidator, Verdict, judge_all, validator::applies_all};
use crate::{discovery::PeerEntry, ids::UniqueId, time::UnixMillis};

/// A trust zone: a name, and the validators for the tickets that its members must present.
///
/// Streams, groups and collections opened *in* a zone require these tickets on both sides, and are
/// advertised only to members (TKT-10). Each node checks peers against its own definition of the
/// zone, but the name must be the same everywhere. A zone is also a namespace: a stream in a zone
/// is distinct from the stream with the same id outside it.
///
/// Outsiders that ask for something in a zone by its id get "not found". While a node has data of a
/// zone that is closed or that it has no ticket for, they see that it stores something in some
/// zone. Empty members wait up to `dead_voter_timeout` (60 s) for such a node, with
/// `Blocked::AwaitingStores`.
///
/// A node that has met no other node needs no ticket to start a group in a zone. A node connects to
/// up to 256 members of its zones, and sees further ones only if it is already connected to them.
#[derive(Clone)]
pub struct Zone {
    name: Arc<str>,
    validators: Vec<Arc<dyn TicketValidator>>,
}

impl Zone {
    /// Creates a zone whose members are the peers with a ticket that `validator` accepts.
    pub fn new(name: impl AsRef<str>, validator: impl TicketValidator) -> Self {
        Self { name: name.as_ref().into(), validators: Vec::new() }.require_ticket(validator)
    }

    /// Requires another ticket of members. All validators must accept.
    #[must_use]
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.validators.push(Arc::new(validator));
        self
    }

    /// TKT-25: also requires the tickets of the zone that a builder was given before.
    #[doc(hidden)]
    #[must_use]
    pub fn within(mut self, earlier: Option<&Self>) -> Self {
        for validator in earlier.into_iter().flat_map(Self::validators) {
            if !applies_all(&self.validators, slice::from_ref(validator)) {
                self.validators.push(Arc::clone(validator));
            }
        }
        self
    }

    /// The zone's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the validators for the members' tickets. There is always at least one.
    #[must_use]
    pub fn validators(&self) -> &[Arc<dyn TicketValidator>] {
        &self.validators
    }

    /// Returns the zone with each validator wrapped, for example to catch panics.
    #[must_use]
    pub fn map(
        &self,
        wrap: impl FnMut(Arc<dyn TicketValidator>) -> Arc<dyn TicketValidator>,
    ) -> Self {
        Self {
            name: Arc::clone(&self.name),
            validators: self.validators.iter().cloned().map(wrap).collect(),
        }
    }

    /// Checks whether `peer` is a member at `now`, and returns when its membership expires.
    ///
    /// # Errors
    /// Returns the [`Refusal`] reason if its tickets are rejected.
    pub fn judge(&self, peer: &PeerEntry, now: UnixMillis) -> Result<Verdict, Refusal> {
        judge_all(&self.validators, peer, now)
    }

    /// Returns the id that a stream, function or group with `id` has inside this zone.
    #[must_use]
    pub fn id_of(&self, id: &UniqueId) -> UniqueId {
        id.derive("mosaik zone").derive(&*self.name)
    }

    /// Identifies the zone together with the configuration of its validators.
    #[must_use]
    pub fn signature(&self) -> UniqueId {
        let name = UniqueId::hash(self.name.as_bytes());
        self.validators.iter().fold(name, |id, validator| id.derive(validator.signature()))
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Zone")
            .field("name", &self.name.to_string())
            .field("validators", &self.validators.len())
            .finish()
    }
}
