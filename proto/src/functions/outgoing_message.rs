//! An outgoing message, which is sent in parts that are interleaved with other messages.

use alloc::{sync::Arc, vec::Vec};

use bytes::Bytes;

use super::frames::{CALL, OPTIONS, STREAM};
use crate::{ids::FunctionId, schema::layouts::Layouts};

/// A message that has not been sent completely.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) number: u64,
    pub(super) prefix: Sending,
    pub(super) rest: Bytes,
    /// The function, if this is the last message of a response.
    pub(super) response_of: Option<FunctionId>,
    /// The layouts that the peer must have when the message is complete (FUN-25).
    pub(super) layouts: Option<(FunctionId, Arc<Layouts>)>,
}

/// The send progress of a message.
#[derive(Debug)]
pub(super) enum Sending {
    /// Nothing has been sent yet. Holds the kind and header of the first frame.
    First(u8, Vec<u8>),
    /// The first part has been sent. Holds the total size of the message.
    Continued(usize),
    /// A placeholder for a stream, whose bytes are queued in its flow.
    Flow,
}

impl Outgoing {
    pub(super) const fn new(number: u64, prefix: Sending, rest: Bytes) -> Self {
        Self { number, prefix, rest, response_of: None, layouts: None }
    }

    /// Returns the bytes that are still to be sent, without frame headers.
    pub(super) fn len(&self) -> usize {
        self.rest.len()
            + if let Sending::First(_, prefix) = &self.prefix { prefix.len() } else { 0 }
    }

    /// Returns `true` if this message is the call with this number and none of it has been sent.
    pub(super) const fn is_unsent(&self, number: u64) -> bool {
        self.number == number && matches!(self.prefix, Sending::First(CALL | STREAM | OPTIONS, _))
    }
}
