//! What a collection tells the group about one write, so that no failure goes unseen (GRP-70).

use std::sync::Arc;

use bytes::Bytes;
use mosaik_proto::discovery::Abilities;

/// Returns true if a response, or the lack of one, means that the command may have been refused.
pub type IsRefusal = fn(Option<&[u8]>) -> bool;

/// The options of one write of a collection.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriteOptions {
    /// Set if the state machine may refuse the command after it was committed.
    pub is_refusal: Option<IsRefusal>,
    /// True for a write of a worker or a lock, such as a confirmation, which is no effect of a job.
    pub of_session: bool,
    /// Set if the write is held until this member has caught up.
    pub revision: Option<Revision>,
}

/// Makes a held command again.
#[derive(Clone, derive_more::Debug)]
#[debug("Revision")]
pub struct Revision(pub Arc<dyn Fn(Gate) -> Revised + Send + Sync>);

/// Whether a command may use the abilities that its revision has [asked for](Revised::Needs) (QUE-21).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// The members have not been checked.
    Unchecked,
    /// All voters and connected members have them.
    Open,
    /// A member lacks them, or its version is not known.
    Closed,
}

/// The result of a [`Revision`].
#[derive(Debug)]
pub enum Revised {
    /// The command is sent as it was queued.
    Unchanged,
    /// This encoding is sent instead.
    Changed(Bytes),
    /// The command is rejected.
    Refused,
    /// The command is revised again, once the members were checked for these abilities.
    Needs(Abilities),
}
