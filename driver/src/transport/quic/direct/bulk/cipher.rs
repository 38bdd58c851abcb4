//! Encrypts records with QUIC's packet protection, under keys that the link exports (TCP-13).

use std::io;

use mosaik_proto::{ids::Side, internal::tcp::bulk::RECORD_HEAD, limits};
use quinn_proto::Connection;
use rustls::quic::{PacketKey, Suite, Version};

use crate::transport::quic::tcp_socket::TOKEN;

/// The label for the TLS exporter (RFC 8446, section 7.5).
const LABEL: &[u8] = b"EXPORTER-mosaik-bulk";
/// The records per key: 7 GiB at most, far below the limits of AES-GCM (RFC 9001, section 6.6).
const RECORDS_PER_KEY: u64 = 1 << 16;
/// The size of the length that precedes an encrypted record.
pub(super) const LENGTH: usize = 4;
const TAG: usize = 16;
/// The maximum size of an encrypted record.
pub(super) const SEALED_MAX: usize = RECORD_HEAD + limits::BULK_RECORD + TAG;

/// The secrets of one TCP connection.
pub(super) struct Secret {
    pub(super) token: [u8; TOKEN],
    material: [u8; 32],
    suite: Suite,
    key: Option<Box<dyn PacketKey>>,
    /// The number of records so far, which is the nonce of the next.
    records: u64,
}

impl Secret {
    /// Derives the secrets of the connection with this number, in the direction from `sender`.
    pub(super) fn of(conn: &Connection, suite: Suite, sender: Side, number: u32) -> Option<Self> {
        let context = [&[u8::from(sender == Side::Listener)][..], &number.to_be_bytes()].concat();
        let mut exported = [0; TOKEN + 32];
        conn.crypto_session().export_keying_material(&mut exported, LABEL, &context).ok()?;
        Some(Self::new(suite, *exported.first_chunk()?, *exported.last_chunk()?))
    }

    fn new(suite: Suite, token: [u8; TOKEN], material: [u8; 32]) -> Self {
        Self { token, material, suite, key: None, records: 0 }
    }

    /// Appends the length and the encryption of what `encode` appends.
    pub(super) fn seal(
        &mut self,
        out: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> io::Result<()> {
        let start = out.len();
        out.extend([0; LENGTH]);
        encode(out);
        let (length, plain) = out[start..].split_at_mut(LENGTH);
        length.copy_from_slice(&((plain.len() + TAG) as u32).to_be_bytes());
        let (key, nonce) = self.next_key();
        let tag = key.encrypt_in_place(nonce, length, plain);
        let tag = tag.map_err(io::Error::other).inspect_err(|_| out.truncate(start))?;
        out.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts the next record, which starts with its length. Returns the size of the plain text,
    /// which follows the length.
    pub(super) fn open(&mut self, record: &mut [u8]) -> io::Result<usize> {
        let (length, sealed) = record.split_at_mut(LENGTH);
        let (key, nonce) = self.next_key();
        key.decrypt_in_place(nonce, length, sealed).map(<[u8]>::len).map_err(io::Error::other)
    }

    fn next_key(&mut self) -> (&dyn PacketKey, u64) {
        let nonce = self.records;
        self.records += 1;
        self.key.take_if(|_| nonce.is_multiple_of(RECORDS_PER_KEY));
        let key = self.key.get_or_insert_with(|| {
            // This is HKDF over its input (RFC 9001, section 5.2), which here is secret.
            let input = [&self.material[..], &nonce.to_be_bytes()].concat();
            self.suite.keys(&input, rustls::Side::Server, Version::V1).local.packet
        });
        (&**key, nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::quic::crypto;

    fn secret(material: u8, records: u64) -> Secret {
        let suite = crypto::record_suite(None).expect("the default provider has it");
        Secret { records, ..Secret::new(suite, [0; TOKEN], [material; 32]) }
    }

    fn seal(secret: &mut Secret) -> Vec<u8> {
        let mut sealed = Vec::new();
        secret.seal(&mut sealed, |out| out.extend(b"plain text")).expect("it is small");
        sealed
    }

    #[test]
    fn tcp_13_only_the_next_unchanged_record_of_the_connection_opens() {
        let mut sender = secret(1, 0);
        let (mut first, mut second) = (seal(&mut sender), seal(&mut sender));
        assert!(!first.windows(5).any(|bytes| bytes == b"plain"));
        assert!(secret(2, 0).open(&mut first.clone()).is_err(), "another connection");
        assert!(secret(1, 0).open(&mut second).is_err(), "out of order");
        for at in 0..first.len() {
            let mut changed = first.clone();
            changed[at] ^= 1;
            assert!(secret(1, 0).open(&mut changed).is_err(), "byte {at}");
        }
        let (mut receiver, mut opened) = (secret(1, 0), first.clone());
        let length = receiver.open(&mut opened).expect("it is the next");
        assert_eq!(&opened[LENGTH..][..length], b"plain text");
        assert!(receiver.open(&mut first).is_err(), "repeated");
    }

    #[test]
    fn tcp_13_the_key_changes_regularly() {
        let mut sender = secret(1, 0);
        let mut last = (0..=RECORDS_PER_KEY).fold(Vec::new(), |_, _| seal(&mut sender));
        assert!(secret(1, RECORDS_PER_KEY).open(&mut last).is_ok());
    }
}
