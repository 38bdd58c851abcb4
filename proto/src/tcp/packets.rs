//! The framing of QUIC packets in a TCP connection (TCP-01).

use bytes::{Buf as _, BufMut as _, BytesMut};

use crate::limits;

/// The size of the length that precedes each packet.
const LENGTH: usize = 2;

/// The error for a length of zero or above [`limits::TCP_PACKET`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the TCP connection does not carry QUIC packets")]
#[non_exhaustive]
pub struct InvalidLength;

/// Splits the bytes of a TCP connection into packets.
#[derive(Debug, Default)]
pub struct PacketReader {
    buffer: BytesMut,
}

impl PacketReader {
    /// Returns the buffer to which received bytes are appended.
    pub const fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Removes the next packet, if it is complete.
    ///
    /// # Errors
    /// Fails as soon as an invalid length has arrived.
    pub fn read(&mut self) -> Result<Option<BytesMut>, InvalidLength> {
        let Some((length, rest)) = self.buffer.split_first_chunk::<LENGTH>() else {
            return Ok(None);
        };
        let length = u16::from_be_bytes(*length);
        (1..=limits::TCP_PACKET).contains(&length).ok_or(InvalidLength)?;
        if rest.len() < length.into() {
            return Ok(None);
        }
        self.buffer.advance(LENGTH);
        Ok(Some(self.buffer.split_to(length.into())))
    }
}

/// Appends a packet with its length. A packet that the peer would reject is dropped.
pub fn write_packet(packet: &[u8], out: &mut BytesMut) {
    if let Ok(length @ 1..=limits::TCP_PACKET) = u16::try_from(packet.len()) {
        out.put_u16(length);
        out.put_slice(packet);
    }
}

#[cfg(test)]
mod tests {
    use alloc::{vec, vec::Vec};

    use super::*;

    #[test]
    fn tcp_01_packets_are_read_however_the_bytes_are_split() {
        let packets = [1, 1_200, 16_000, 2].map(|length| vec![length as u8; length]);
        let mut bytes = BytesMut::new();
        packets.iter().for_each(|packet| write_packet(packet, &mut bytes));
        write_packet(&[0; 16_001], &mut bytes);
        for size in [1, 3, 1_201, bytes.len()] {
            let (mut reader, mut read) = (PacketReader::default(), Vec::new());
            for chunk in bytes.chunks(size) {
                reader.buffer().extend_from_slice(chunk);
                read.extend(core::iter::from_fn(|| reader.read().expect("valid lengths")));
            }
            assert_eq!(read, packets);
            assert!(reader.buffer().is_empty());
        }
    }

    #[test]
    fn tcp_01_other_protocols_are_rejected_by_their_first_bytes() {
        for bytes in [&b"GE"[..], b"SS", &[0, 0], &16_001u16.to_be_bytes()] {
            let mut reader = PacketReader::default();
            reader.buffer().extend_from_slice(bytes);
            assert_eq!(reader.read(), Err(InvalidLength));
        }
    }
}
