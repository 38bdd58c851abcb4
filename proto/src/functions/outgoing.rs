//! A message on its way out, cut into parts that take turns with those of others.

use alloc::vec::Vec;

use bytes::Bytes;

use super::frames::{CALL, OPTIONS, STREAM};

/// A message of which something is still to be sent.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) number: u64,
    pub(super) front: Sending,
    pub(super) rest: Bytes,
}

/// How far a message is.
#[derive(Debug)]
pub(super) enum Sending {
    /// The kind and the front of the first frame are still to be sent.
    First(u8, Vec<u8>),
    /// Further parts of a message of this size.
    Further(usize),
    /// The turn of a flow, which keeps its bytes itself.
    Flow,
}

impl Outgoing {
    /// True for the call with this number, if nothing of it was sent.
    pub(super) const fn is_unsent(&self, number: u64) -> bool {
        self.number == number && matches!(self.front, Sending::First(CALL | STREAM | OPTIONS, _))
    }
}
