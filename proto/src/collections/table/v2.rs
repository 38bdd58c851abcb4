//! The commands of a [`Table`](super::Table) with entry versions.
//!
//! The first variants of each enum are encoded like those of the original enums. The others
//! concern versions (ADR 0018).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub use super::Step;
use crate::{collections::Blob, groups::Index};

/// A command for a [`Table`](super::Table).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Sets the values of keys, in order.
    Insert(Vec<(Blob, Blob)>),
    /// Removes keys.
    Remove(Vec<Blob>),
    /// Removes all keys.
    Clear,
    /// Applies one of two lists of steps.
    Transact {
        /// The conditions to check.
        when: Vec<Condition>,
        /// The steps if all conditions hold.
        then: Vec<Step>,
        /// The steps otherwise.
        or_else: Vec<Step>,
    },
    /// Removes expired keys, each only if its lease still dates from the given index.
    End(Vec<(Blob, Index)>),
    /// Starts tracking entry versions. Existing entries get the index of this command.
    EnableVersions,
}

impl Command {
    /// Creates a transaction that applies `then` if all conditions hold, and otherwise does
    /// nothing.
    #[must_use]
    pub const fn of(when: Vec<Condition>, then: Vec<Step>) -> Self {
        Self::Transact { when, then, or_else: Vec::new() }
    }
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Condition {
    /// The key has this value, or is absent (`None`).
    Is(Blob, Option<Blob>),
    /// The key exists.
    Present(Blob),
    /// The key exists and has this version.
    Version(Blob, Index),
    /// Entry versions are enabled.
    HasVersions,
}

impl From<super::Command> for Command {
    fn from(command: super::Command) -> Self {
        match command {
            super::Command::Insert(pairs) => Self::Insert(pairs),
            super::Command::Remove(keys) => Self::Remove(keys),
            super::Command::Clear => Self::Clear,
            super::Command::Transact { when, then, or_else } => {
                Self::Transact { when: when.into_iter().map(Into::into).collect(), then, or_else }
            }
            super::Command::End(keys) => Self::End(keys),
        }
    }
}

impl From<super::Condition> for Condition {
    fn from(condition: super::Condition) -> Self {
        match condition {
            super::Condition::Is(key, value) => Self::Is(key, value),
            super::Condition::Present(key) => Self::Present(key),
        }
    }
}
