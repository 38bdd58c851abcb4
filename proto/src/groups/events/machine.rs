//! Features of a state machine: sessions, schemas and tracing.

use alloc::string::String;
use core::time::Duration;

use bytes::Bytes;

use crate::{collections::Session, discovery::Abilities, ids::PeerId, trace::Spans};

/// A request of the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MachineInput {
    /// The state machine asks whether a writer is alive, and gets a [`MachineOutput::Silence`] (COL-05).
    Probe(PeerId),
    /// The number of this process's [session](crate::collections::Session) in a group. The other
    /// members then end the sessions of its earlier processes (COL-18).
    Session {
        /// The number of the session that owns this process's ephemeral entries.
        number: [u8; 8],
    },
    /// The state machine removes entries of a session that has timed out. The command is dropped unless
    /// this member leads, and no leader can have confirmed the session within its timeout (COL-34).
    EndSession {
        /// The session of another member.
        session: Session,
        /// The encoded command, without a length prefix.
        removal: Bytes,
    },
    /// Sets the abilities that a member needs to read the log and the snapshots. The log is not
    /// replicated to members that lack one (COL-15, QUE-21).
    RequireAbilities {
        /// All required abilities.
        abilities: Abilities,
    },
    /// The state machine has deleted data that must also leave the disk (GRP-134).
    #[doc(hidden)]
    DataDeleted,
}

/// An output for a feature of the state machine.
///
/// A driver that probes no writers and sets no [`GroupConfig::schema`](super::GroupConfig::schema)
/// may ignore them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MachineOutput {
    /// The tracing spans of commands that are about to be applied (TRC-04).
    Spans {
        /// The spans, keyed by command index.
        spans: Spans,
    },
    /// Precedes a [`MachineOutput::Silence`] if the writer is connected and has announced its sessions.
    Sessions {
        /// The writer that was probed.
        peer: PeerId,
        /// Its last announcement.
        state: SessionState,
    },
    /// The response to a [`MachineInput::Probe`]. A silence that would end a session is corrected
    /// to zero as soon as the writer is heard.
    Silence {
        /// The writer that was probed.
        peer: PeerId,
        /// How long no data has arrived from the writer during an uninterrupted series of probes.
        silence: Duration,
    },
    /// A member with an incompatible schema has the group's data or leads it (GRP-82).
    SchemaMismatch {
        /// A description of the incompatibility, for an operator.
        why: String,
        /// True if this member has withdrawn, and the driver should stop advertising the group.
        /// False if it has its own data and continues separately.
        withdrawn: bool,
    },
}

/// What a member announces about its sessions (COL-18).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct SessionState {
    /// The number from [`MachineInput::Session`].
    pub number: [u8; 8],
    /// True if the member has not been able to apply the log for
    /// [`MEMBER_AWAY`](crate::limits::MEMBER_AWAY).
    pub is_stalled: bool,
}
