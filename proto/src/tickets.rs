//! Tickets: opaque credentials in a peer's signed record, and the validators that check them.
//!
//! A ticket consists of a class and some bytes. Where tickets are required, each
//! [`TicketValidator`] must accept at least one ticket of its class, and the earliest resulting
//! expiration applies. Validators run inside the event loop, so they must not block or perform I/O.

pub(crate) mod check_cache;
mod deadlines;
mod expiration;
mod refusal;
pub(crate) mod revoked;
pub(crate) mod validator;
mod zone;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) use self::deadlines::TicketDeadlines;
pub use self::{
    expiration::Expiration,
    refusal::Refusal,
    validator::{InvalidTicket, TicketValidator, Verdict, Weakness, judge_all, validate_all},
    zone::Zone,
};
use crate::ids::{TicketClass, UniqueId};

/// An opaque credential. It is not secret, because it is gossiped in its owner's signed peer
/// record.
#[doc(alias("credential", "token"))]
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[display("Ticket({},{})", self.class, self.data.len() + 32)]
pub struct Ticket {
    /// The kind of ticket, which selects the validator.
    pub class: TicketClass,
    /// The contents of the ticket, which the class's validator interprets.
    pub data: Bytes,
}

impl Ticket {
    /// Creates a ticket of `class` with the contents `data`.
    #[must_use]
    pub const fn new(class: TicketClass, data: Bytes) -> Self {
        Self { class, data }
    }

    /// Returns the ticket's id, which is `class.derive(data)`.
    #[must_use]
    pub fn id(&self) -> UniqueId {
        self.class.derive(&self.data)
    }

    /// Returns the contents of the ticket.
    #[must_use]
    pub const fn data(&self) -> &Bytes {
        &self.data
    }
}

#[cfg(test)]
mod tests;
