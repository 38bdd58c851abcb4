//! The read-only configuration of a member, as [`Group::config`](super::Group::config) returns it.

use std::{fmt, path::PathBuf, sync::Arc};

use mosaik_proto::{
    Short,
    discovery::SignedPeerEntry,
    groups::{ConsensusConfig, GroupKey, Schema},
    ids::GroupId,
    inspect::Topic,
    internal::{Housekeeping, admission::EntryCounter},
    raft::Founders,
    tickets::{Expiration, InvalidTicket, TicketValidator, validate_all},
};

use super::persist::command_layouts::CommandLayouts;
use crate::{runtime::clock::Clock, shared::guards::Checks};

/// The configuration with which this node joined a group.
#[derive(Clone)]
pub struct GroupConfig {
    pub(crate) id: GroupId,
    /// The legacy id, which is derived from all settings (GRP-01). For a group with a schema, it is
    /// the id that all versions of the types share.
    pub(crate) former: GroupId,
    /// The structure of the group's types, if they can change between deployments.
    pub(crate) schema: Option<Arc<Schema>>,
    /// The layout of the commands, if it is known and the group is not a collection.
    pub(crate) layouts: Option<Arc<CommandLayouts>>,
    /// The commands that add no content, if the group is a collection that has such.
    pub(crate) housekeeping: Option<Housekeeping>,
    /// Set if the state machine tells its size, so that commands can be admitted to memory.
    pub(crate) entry_counter: Option<EntryCounter>,
    pub(crate) key: GroupKey,
    /// The name for logs and tools.
    pub(crate) name: Option<Arc<str>>,
    /// The member gives up its vote whenever it leaves.
    pub(crate) retires_on_leave: bool,
    /// The group is a collection or a singleton, whose indexes are versions, offsets or fencing tokens.
    pub(crate) issues_tokens: bool,
    pub(crate) timing: ConsensusConfig,
    pub(crate) checks: Checks,
    pub(crate) validators: Vec<Arc<dyn TicketValidator>>,
    pub(crate) is_zoned: bool,
    pub(crate) max_voters: usize,
    pub(crate) founders: Founders,
    pub(crate) durable: bool,
    /// The directory that mosaik has created for the member's store.
    pub(crate) store_dir: Option<PathBuf>,
    pub(crate) clock: Clock,
    /// Creates the group's entry for monitoring reports; `None` for a group in a zone.
    pub(crate) reported: Option<fn(GroupId, &dyn std::any::Any) -> Topic>,
}

impl GroupConfig {
    /// The id of the group.
    #[must_use]
    pub const fn group_id(&self) -> &GroupId {
        &self.id
    }

    /// The escaped name or else the type of the state machine, and the short id, for logs and errors.
    pub(crate) fn title(&self) -> String {
        let id = Short(&self.id);
        match (&self.name, self.type_name()) {
            (Some(name), _) => format!("{name:?}#{id}"),
            (None, Some(type_name)) => format!("{type_name}#{id}"),
            (None, None) => id.to_string(),
        }
    }

    /// The type of the state machine, unless the group is in a zone.
    pub(crate) fn type_name(&self) -> Option<String> {
        Some(self.reported?(self.id, &()).type_name)
    }

    /// The id that all versions of the group's types share, if they can change.
    pub(crate) fn family(&self) -> Option<GroupId> {
        self.schema.as_ref().map(|_| self.former)
    }

    pub(crate) const fn is_zoned(&self) -> bool {
        self.reported.is_none()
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

    /// Returns the heartbeat interval and timeouts.
    #[must_use]
    pub const fn consensus(&self) -> &ConsensusConfig {
        &self.timing
    }

    /// Returns the validators of the tickets that members must present.
    #[must_use]
    pub fn auth(&self) -> &[Arc<dyn TicketValidator>] {
        &self.validators
    }

    /// Returns the maximum number of voters.
    #[must_use]
    pub const fn max_voters(&self) -> usize {
        self.max_voters
    }

    /// Returns the initial members that are needed to bootstrap the group.
    #[must_use]
    pub const fn founders(&self) -> &Founders {
        &self.founders
    }

    /// Returns true if this member's log survives a restart of the process.
    #[must_use]
    pub const fn is_durable(&self) -> bool {
        self.durable
    }

    /// Checks that a peer has the tickets that members need. Returns when they expire, or `None` if
    /// the group requires no tickets.
    ///
    /// # Errors
    /// [`InvalidTicket`] if a ticket is missing, invalid or expired.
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
