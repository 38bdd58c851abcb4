//! [`Verb`], the parsed name of an operation, and what the name alone determines.

use std::{fmt, str::FromStr};

use super::{Kind, Operation};
use crate::error::{Error, ErrorKind};

/// How an operation is exchanged. It determines the audience, the form of the response, and whether
/// a client may repeat the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A read of one line.
    Read,
    /// A read of any number of lines.
    Stream,
    /// A read whose lines have no end.
    Follow,
    /// A write that takes effect each time that it is executed.
    Write,
    /// A write that names one delivery of a job or one claim on a lock, and so takes effect once.
    IdempotentWrite,
    /// A write after which the client may wait for a job.
    Take,
    /// A write after which the client may wait for a lock.
    Lock,
    /// A write that runs a function, which may take long.
    Call,
    /// A write that needs a node with consumers.
    Publish,
}

/// Defines [`Verb`] from rows of the form `Variant "name" Class`.
macro_rules! verbs {
    ($($variant:ident $name:literal $class:ident,)*) => {
        /// The name of an operation. Several kinds can have it, each with its own arguments.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Verb {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl Verb {
            /// All verbs.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name that requests have.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns how the operation is exchanged.
            pub const fn class(self) -> Class {
                match self {
                    $(Self::$variant => Class::$class,)*
                }
            }
        }
    };
}

verbs! {
    Get "get" Read,
    Ttl "ttl" Read,
    Stats "stats" Read,
    Lag "lag" Read,
    List "list" Stream,
    DeadLetters "dead_letters" Stream,
    Jobs "jobs" Stream,
    Read "read" Stream,
    Watch "watch" Follow,
    Tail "tail" Follow,

    Put "put" Write,
    Del "del" Write,
    DelPrefix "del_prefix" Write,
    Touch "touch" Write,
    Clear "clear" Write,
    Push "push" Write,
    Pop "pop" Write,
    Add "add" Write,
    Append "append" Write,
    Txn "txn" Write,

    Take "take" Take,
    Confirm "confirm" IdempotentWrite,
    Release "release" IdempotentWrite,
    Reject "reject" IdempotentWrite,
    Extend "extend" IdempotentWrite,
    Postpone "postpone" IdempotentWrite,
    Revive "revive" Write,
    Remove "remove" Write,
    Replace "replace" Write,
    Pause "pause" Write,
    Resume "resume" Write,
    Purge "purge" Write,

    Lock "lock" Lock,
    Renew "renew" IdempotentWrite,
    Unlock "unlock" IdempotentWrite,

    Pub "pub" Publish,
    Call "call" Call,
    Create "create" Write,
    Drop "drop" Write,
}

impl Verb {
    /// The verbs that a step of a transaction can have.
    pub const STEPS: &[Self] = &[
        Self::Put,
        Self::Del,
        Self::Touch,
        Self::Push,
        Self::Append,
        Self::Add,
        Self::Confirm,
        Self::Release,
    ];

    /// Returns true if the operation needs the writers' audience, and false if the readers'.
    pub const fn writes(self) -> bool {
        !matches!(self.class(), Class::Read | Class::Stream | Class::Follow)
    }

    /// Returns true for a write whose cursor is its remaining time (JSON-38).
    pub(crate) const fn has_deadline(self) -> bool {
        self.writes() && !matches!(self.class(), Class::Call | Class::Publish)
    }

    /// Returns true for a renewal. Its client counts from this request, so the result of an earlier one
    /// must not answer it.
    pub const fn renews(self) -> bool {
        matches!(self, Self::Renew | Self::Extend | Self::Touch)
    }

    /// Returns true if a store honours an idempotency key for this operation (JSON-40).
    pub const fn takes_key(self) -> bool {
        self.has_deadline() && !self.renews()
    }

    /// Returns true if the response has any number of lines, and false if exactly one.
    pub const fn streams(self) -> bool {
        matches!(self.class(), Class::Stream | Class::Follow)
    }

    /// Returns the operation that a kind has for this verb.
    pub fn of(self, kind: Kind) -> Option<&'static Operation> {
        kind.operations().iter().find(|operation| operation.verb == self)
    }
}

impl FromStr for Verb {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Self::ALL.iter().copied().find(|verb| verb.name() == name).ok_or_else(|| {
            Error::new(ErrorKind::Invalid, format_args!("there is no operation `{name}`"))
        })
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
