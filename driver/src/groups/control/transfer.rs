//! Passes a message in pieces if its mailbox cannot grow, because the disk is full.
//!
//! A piece is the byte [`PIECE`], a byte of flags, and data. The receiver asks for the next one with
//! [`PIECE`] alone. Each exchange has an id of its own, as a request and its response do.

use std::{io, time::Duration};

use mosaik_proto::limits;
use serde::Serialize;

use super::mailbox::{Mailbox, MessageId, RESERVED_BODY_BYTES};

/// The interval at which both ends poll during a transfer.
pub(super) const PIECE_POLL: Duration = Duration::from_millis(1);
/// No CBOR value begins with this byte, so a piece is never read as a whole message.
const PIECE: u8 = 0xff;
const FIRST: u8 = 1;
const LAST: u8 = 2;

/// The messages that one end is sending and receiving. The methods with a mailbox block.
#[derive(Default)]
pub(super) struct Transfer {
    outgoing: Vec<u8>,
    sent: usize,
    incoming: Vec<u8>,
}

impl Transfer {
    /// Writes a message, or its first piece.
    pub(super) fn send(
        &mut self,
        mailbox: &Mailbox,
        id: &MessageId,
        message: &impl Serialize,
    ) -> io::Result<()> {
        let mut body = Vec::new();
        ciborium::into_writer(message, &mut body).map_err(io::Error::other)?;
        if body.len() > limits::CONTROL_MESSAGE_BYTES {
            return Err(io::Error::other("the control message is too large"));
        }
        *self = Self::default();
        let written = mailbox.write(id, &body);
        if written.is_ok() || body.len() <= RESERVED_BODY_BYTES {
            return written;
        }
        self.outgoing = body;
        self.proceed(mailbox, id)
    }

    /// Takes what the other end has written. Returns a message if that completes one; otherwise the
    /// caller must [`proceed`](Self::proceed).
    pub(super) fn receive(&mut self, body: Vec<u8>) -> Option<Vec<u8>> {
        match body.as_slice() {
            [PIECE] => None,
            [PIECE, flags, data @ ..] => {
                // An earlier client may have exited during its transfer.
                if flags & FIRST != 0 {
                    *self = Self::default();
                }
                if self.incoming.len() < limits::CONTROL_MESSAGE_BYTES {
                    self.incoming.extend_from_slice(data);
                }
                (flags & LAST != 0).then(|| std::mem::take(&mut self.incoming))
            }
            _ => Some(body),
        }
    }

    /// Writes the next piece, or asks for one if this end has none to send.
    pub(super) fn proceed(&mut self, mailbox: &Mailbox, id: &MessageId) -> io::Result<()> {
        if self.outgoing.is_empty() {
            return mailbox.write(id, &[PIECE]);
        }
        let end = self.outgoing.len().min(self.sent + RESERVED_BODY_BYTES - 2);
        let first = if self.sent == 0 { FIRST } else { 0 };
        let last = if end == self.outgoing.len() { LAST } else { 0 };
        mailbox.write(id, &[&[PIECE, first | last], &self.outgoing[self.sent..end]].concat())?;
        self.sent = end;
        if last == LAST {
            *self = Self::default();
        }
        Ok(())
    }
}
