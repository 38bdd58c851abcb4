//! Facts that a host may tell groups beside its inputs, and reports that it may take beside their outputs.
//!
//! A host need not tell any, so this vocabulary may grow, which the one of inputs may not.

use alloc::string::String;

use super::Index;
use crate::{ids::GroupId, trace::Spans};

/// Something that a host knows and groups should.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fact {
    /// The host looks through its address books for the first time (true), or has seen all of them
    /// (false). Meanwhile no member with a store founds a history (GRP-56). A host that never says so has
    /// no books.
    Looking(bool),
    /// The files of an earlier store of this member were set aside, because they were damaged or older
    /// than what others had seen of them. Said before each [`Input::Loaded`](super::Input::Loaded) for as
    /// long as the files are there: the member founds no history then (GRP-55).
    SetAside {
        /// The group whose store it was.
        group: GroupId,
        /// What is known of the store.
        store: SetAside,
    },
    /// Members of earlier versions know a group under another id
    /// ([`GroupKey::group_id`](super::GroupKey::group_id)), which our entry lists as well (GRP-01). Said
    /// before the group is joined, and forgotten when it was left.
    FormerId {
        /// The group.
        group: GroupId,
        /// The id that earlier versions have for the group.
        former: GroupId,
    },
    /// Commands of this node are traced (TRC-04). Said before their [`Input::Execute`](super::Input::Execute).
    Spans {
        /// The group.
        group: GroupId,
        /// The spans, by the numbers that the host gives its commands.
        spans: Spans,
    },
}

/// Something that groups know and a host may want to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// Commands that are about to be applied are traced (TRC-04).
    Spans {
        /// The group.
        group: GroupId,
        /// The spans, by the places of their commands.
        spans: Spans,
    },
}

/// A store that cannot be used and was not deleted either.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The place of the store's files, in words for an operator.
    pub files: String,
    /// The last command that the store is known to have held; `None` if that cannot be read.
    pub reached: Option<Index>,
}

impl SetAside {
    /// A store whose files are there, and which is known to have held commands up to `reached`.
    #[must_use]
    pub const fn new(files: String, reached: Option<Index>) -> Self {
        Self { files, reached }
    }

    /// True if commands may have been lost with the store.
    pub(super) fn had_commands(&self) -> bool {
        self.reached != Some(Index(0))
    }
}
