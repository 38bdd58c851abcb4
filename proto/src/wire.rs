//! The wire format: frames, their payload encoding, and the close codes of channels and
//! connections.
//!
//! # Theory of operation
//!
//! A link is one authenticated connection to a peer (QUIC in the provided drivers). Both sides open
//! *channels* on it, which are ordered byte streams. The first byte of a channel names its
//! [`Protocol`], and frames follow:
//!
//! ```text
//! +------+---------------+-----------------+
//! | kind | length (u32,  | payload, length |      kind and length are checked against the
//! | (u8) | big-endian)   | bytes           |      protocol's limits before any buffering
//! +------+---------------+-----------------+
//! ```
//!
//! Data arrives in chunks with arbitrary boundaries, and `FrameReader` reassembles the frames.
//! Its buffer grows with the bytes received, never with the length that a peer declared (WIRE-03).
//! Payloads are encoded with postcard and must have no trailing bytes (WIRE-04). Signatures and
//! hashes cover the received bytes rather than a re-encoding, because postcard is not canonical
//! (WIRE-05).
//!
//! The numbered rules are in `docs/spec/wire.md`.

mod close;
pub(crate) mod codec;
pub(crate) mod frame;
pub(crate) mod slices;

pub(crate) use self::frame::{FrameError, FrameReader, header};
pub use self::{
    close::CloseCode,
    codec::{DecodeError, decode, decode_first, encode, encode_into},
    frame::{Frame, HEADER_LEN, Head},
};
use crate::ids::ChannelId;

/// The version of the wire protocol. Two nodes connect only if their versions are equal.
pub const PROTOCOL_VERSION: u16 = 1;

/// The protocol of a channel, sent as its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Protocol {
    /// The handshake, then discovery. The dialler opens exactly one per connection. Internally, the
    /// channels of [`reach`](crate::reach) count as this protocol too, although their first byte is
    /// 4.
    Control = 1,
    /// One stream subscription, opened by the consumer.
    Stream = 2,
    /// One group's Raft, command or snapshot traffic.
    Group = 3,
}

impl Protocol {
    /// Returns the protocol with this first byte, if it is known.
    #[must_use]
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Control),
            2 => Some(Self::Stream),
            3 => Some(Self::Group),
            _ => None,
        }
    }

    /// Returns the `n`-th id for an outgoing channel of this protocol. The protocols have disjoint
    /// ids, so their cores need not coordinate.
    #[must_use]
    pub const fn channel(self, n: u64) -> ChannelId {
        // Streams open the most channels, so they get every second id.
        ChannelId::core(match self {
            Self::Control => n * 4,
            Self::Stream => n * 2 + 1,
            Self::Group => n * 4 + 2,
        })
    }
}
