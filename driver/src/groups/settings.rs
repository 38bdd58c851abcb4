//! The configuration of a group, as its handles show it.

use std::{fmt, sync::Arc};

use mosaik_proto::{
    Short,
    discovery::SignedPeerEntry,
    groups::{ConsensusConfig, GroupKey, Schema},
    ids::GroupId,
    inspect::Topic,
    raft::Founders,
    tickets::{Expiration, InvalidTicket, TicketValidator, validate_all},
};

use crate::clock::Clock;

/// The configuration of a group at this member.
#[derive(Clone)]
pub struct GroupConfig {
    pub(crate) id: GroupId,
    /// The id by which members of the first release with the same settings know the group. With a
    /// schema, the id that all versions of the types share: the first release had no such groups.
    pub(crate) former: GroupId,
    /// The structure of the group's types, if they can change between deployments.
    pub(crate) schema: Option<Arc<Schema>>,
    pub(crate) key: GroupKey,
    /// The name for logs and tools.
    pub(crate) name: Option<Arc<str>>,
    /// The member gives up its vote whenever it leaves.
    pub(crate) retires_on_leave: bool,
    pub(crate) timing: ConsensusConfig,
    pub(crate) validators: Vec<Arc<dyn TicketValidator>>,
    pub(crate) max_voters: usize,
    pub(crate) founders: Founders,
    pub(crate) durable: bool,
    pub(crate) clock: Clock,
    /// Makes the group's empty topic for a report; `None` in a zone.
    pub(crate) reported: Option<fn(GroupId) -> Topic>,
}

impl GroupConfig {
    /// The id of the group.
    #[must_use]
    pub const fn group_id(&self) -> &GroupId {
        &self.id
    }

    /// The escaped name and the short id, for logs and errors.
    pub(crate) fn title(&self) -> String {
        let id = Short(&self.id);
        self.name.as_ref().map_or_else(|| id.to_string(), |name| format!("{name:?}#{id}"))
    }

    /// The id that all versions of the group's types share, if they can change.
    pub(crate) fn family(&self) -> Option<GroupId> {
        self.schema.as_ref().map(|_| self.former)
    }

    /// True for the same collection with another version of its types.
    pub(crate) fn is_other_version(&self, other: &Self) -> bool {
        self.former == other.former && self.id != other.id
    }

    /// The key of the group.
    #[must_use]
    pub const fn key(&self) -> &GroupKey {
        &self.key
    }

    /// The timing of elections and commands.
    #[must_use]
    pub const fn consensus(&self) -> &ConsensusConfig {
        &self.timing
    }

    /// The validators of the tickets that members need.
    #[must_use]
    pub fn auth(&self) -> &[Arc<dyn TicketValidator>] {
        &self.validators
    }

    /// The number of voters up to which the leader makes members voters.
    #[must_use]
    pub const fn max_voters(&self) -> usize {
        self.max_voters
    }

    /// The founders that must be there before the first command is taken.
    #[must_use]
    pub const fn founders(&self) -> &Founders {
        &self.founders
    }

    /// True if this member has a store that survives its process.
    #[must_use]
    pub const fn is_durable(&self) -> bool {
        self.durable
    }

    /// Checks that a peer has the tickets that members need, and says until when.
    ///
    /// # Errors
    /// [`InvalidTicket`] if one is missing.
    pub fn authorize_peer(
        &self,
        peer: &SignedPeerEntry,
    ) -> Result<Option<Expiration>, InvalidTicket> {
        if self.validators.is_empty() {
            return Ok(None);
        }
        let now = self.clock.now().wall;
        validate_all(&self.validators, peer.entry(), now).map(Some)
    }
}

impl fmt::Debug for GroupConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupConfig")
            .field("id", &self.id)
            .field("key", &self.key)
            .field("consensus", &self.timing)
            .field("max_voters", &self.max_voters)
            .field("founders", &self.founders)
            .field("durable", &self.durable)
            .finish_non_exhaustive()
    }
}
