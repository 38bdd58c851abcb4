//! Tells from a channel's first bytes whether its data may use TCP (TCP-09).

use crate::wire::{HEADER_LEN, Protocol};

/// The position of the class in a group's channel: after the protocol, the header of `OPEN` and the
/// group id.
const CLASS_AT: usize = 1 + HEADER_LEN + 32;
/// The class of a bond, which carries heartbeats, votes and log entries.
const BOND: u8 = 0;

/// What is known about a channel from the bytes that its opener has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChannelKind {
    /// No byte has been sent.
    #[default]
    Unknown,
    /// A group's channel, whose class follows after this many more bytes.
    Group(usize),
    /// Stream items, calls, eventual collections, forwarded commands or snapshots.
    Bulk,
    /// Discovery or relayed packets, which a stall of TCP must not delay.
    Urgent,
    /// Raft messages. Only large log entries use TCP, and what follows them before they are acknowledged.
    Raft,
}

impl ChannelKind {
    /// Returns true if large writes of the channel may use TCP.
    #[must_use]
    pub const fn may_use_tcp(self) -> bool {
        matches!(self, Self::Bulk | Self::Raft)
    }

    /// Takes note of the opener's next bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        *self = match (*self, bytes.first()) {
            (Self::Unknown, Some(first)) => match Protocol::from_byte(*first) {
                Some(Protocol::Stream) => Self::Bulk,
                Some(Protocol::Group) => Self::of_class(bytes, CLASS_AT),
                _ => Self::Urgent,
            },
            (Self::Group(at), _) => Self::of_class(bytes, at),
            (known, _) => known,
        };
    }

    fn of_class(bytes: &[u8], at: usize) -> Self {
        match bytes.get(at) {
            Some(&BOND) => Self::Raft,
            Some(_) => Self::Bulk,
            None => Self::Group(at - bytes.len()),
        }
    }
}
