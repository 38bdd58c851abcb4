//! The content of a collection on one member: what every kind has in common, and a file for each kind.

pub(crate) mod entries;
mod leases;
pub(crate) mod ranks;
pub(crate) mod row;
pub(crate) mod slot;
pub(crate) mod sum;

use mosaik_driver::{
    Datum,
    groups::{Command, Here, Index, Upkeep},
};
use mosaik_proto::collections::{Change, Expiry, RestoreError, table::v2::Condition};
use serde::{Deserialize, Serialize};

use crate::{Undecodable, types::Types};

/// A kind of collection, with the types in it: its content on one member.
pub(crate) trait Content: Send + Sync + Sized + 'static {
    /// A change.
    type Command: Command;
    /// The outcome of a command.
    type Answer: Datum;
    /// A place in the content, as the machine has it, and for its users.
    type At: Clone + Send + Sync;
    type Key: Send;
    /// The value at a place, as the machine has it, and for its users.
    type Raw: Clone + Send + Sync;
    type Value: Send;

    /// The form kept by a member that does not know the types.
    const KIND: Kind;

    /// The kind and its type parameters.
    fn types() -> Types;

    /// The type as users write it, for reports.
    fn type_name() -> String;

    /// A collection with nothing in it, on a member with this session.
    fn empty(session: SessionNumber) -> Self;

    /// Carries out the command at this place, and tells each change. The answer, if the caller of such a command
    /// waits for one.
    fn apply(
        &mut self,
        command: Self::Command,
        at: Index,
        told: impl FnMut(Held<Self>),
    ) -> Option<Self::Answer>;

    /// The content as it is now, to be written down later.
    fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + 'static;

    /// The content that was written down. What this member alone knows stays.
    ///
    /// # Errors
    /// If it was none of this kind.
    fn restore(&self, bytes: &[u8]) -> Result<Self, RestoreError>;

    /// A number for the content, by which members notice that theirs differ. Asking costs next to nothing, and that of an
    /// empty collection is 0.
    fn digest(&self) -> u64;

    /// A snapshot of all entries, in order.
    fn entries(&self) -> impl Iterator<Item = (Self::At, Self::Raw)> + Send + use<Self>;

    /// Decodes one entry.
    fn decode(at: &Self::At, raw: &Self::Raw) -> Result<(Self::Key, Self::Value), Undecodable>;

    /// True if a command compares values.
    fn compares(_: &Self::Command) -> bool {
        false
    }

    /// Applies [`match_stored`](crate::key::match_stored) to the values that a command expects.
    fn match_stored(&self, _: &mut Self::Command) {}

    /// Bytes that it keeps in memory.
    fn size(raw: &Self::Raw) -> usize;

    /// True if a condition of a transaction holds.
    fn holds(&self, _: &Condition) -> bool {
        false
    }

    /// The work that is due though nobody called.
    fn upkeep(&mut self, _: &Here<'_>) -> Upkeep<Self::Command> {
        Upkeep::default()
    }

    /// This member's timers for TTL and ephemeral entries, which are not part of a snapshot.
    fn expiry(&mut self) -> Option<&mut Expiry> {
        None
    }
}

/// Tells the lives of a member apart: see [`Session`](mosaik_proto::collections::Session).
pub(crate) type SessionNumber = [u8; 8];

/// A change of a content, as its machine tells it.
pub(crate) type Held<C> = Change<<C as Content>::At, <C as Content>::Raw>;

/// The kinds of collections, as those know them who do not know their types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// A map or a set.
    Entries,
    Row,
    Cell,
    Once,
    Sum,
    Ranks,
}
