//! Encodes a node's DHT record as a DNS packet in the pkarr format (REACH-23).
//!
//! ```text
//! _mosaik.<the key in z-base-32>  TXT  addr=198.18.0.1:4400
//!                                 TXT  via=<peer id>
//! ```

use mosaik_proto::{PeerId, internal::books::dht::Record, limits};
use simple_dns::{
    CLASS, Name, Packet, ResourceRecord,
    rdata::{RData, TXT},
};

/// The size limit of a packet. The DHT accepts values of 1,000 bytes, including their bencoding.
const PACKET_BYTES: usize = 990;
const LABEL: &str = "_mosaik.";
const TTL_SECONDS: u32 = 300;

/// Encodes a record, with as many of its addresses as fit.
pub(super) fn write(peer: &PeerId, record: &Record) -> Option<Vec<u8>> {
    let name = format!("{LABEL}{}", z_base_32(peer.as_bytes()));
    let via = record.via.iter().map(|peer| format!("via={peer}"));
    let texts: Vec<_> = via.chain(record.addrs.iter().map(|addr| format!("addr={addr}"))).collect();
    (0..=texts.len()).rev().find_map(|count| {
        let mut packet = Packet::new_reply(0);
        for text in &texts[..count] {
            let data = RData::TXT(TXT::new().with_string(text).ok()?);
            packet.answers.push(ResourceRecord::new(
                Name::new(&name).ok()?,
                CLASS::IN,
                TTL_SECONDS,
                data,
            ));
        }
        packet.build_bytes_vec_compressed().ok().filter(|bytes| bytes.len() < PACKET_BYTES)
    })
}

/// Decodes a record, ignoring malformed and unknown entries.
pub(super) fn read(packet: &[u8]) -> Record {
    let mut record = Record::default();
    let answers = Packet::parse(packet).map(|packet| packet.answers).unwrap_or_default();
    for answer in answers.into_iter().filter(|answer| answer.name.to_string().starts_with(LABEL)) {
        let RData::TXT(text) = answer.rdata else { continue };
        match String::try_from(text).unwrap_or_default().split_once('=') {
            Some(("addr", addr)) if record.addrs.len() < limits::ADDRS_PER_PEER => {
                record.addrs.extend(addr.parse::<std::net::SocketAddr>())
            }
            Some(("via", peer)) if record.via.len() < limits::VIA_PEERS => {
                record.via.extend(peer.parse::<PeerId>())
            }
            _ => {}
        }
    }
    record
}

fn z_base_32(bytes: &[u8]) -> String {
    let bit = |at: usize| bytes.get(at / 8).map_or(0, |byte| usize::from(byte >> (7 - at % 8) & 1));
    let digits = (0..bytes.len() * 8)
        .step_by(5)
        .map(|first| (first..first + 5).fold(0, |sum, at| sum * 2 + bit(at)));
    digits.map(|digit| char::from(b"ybndrfg8ejkmcpqxot1uwisza345h769"[digit])).collect()
}

#[cfg(test)]
mod tests {
    use mosaik_proto::crypto::SecretKey;

    use super::*;

    /// A packet and its signature made by the `pkarr` crate 8.1.0, for the secret key `[1; 32]` and
    /// the timestamp 1,700,000,000 s.
    const PKARR_PACKET: &str = "\
        000080000000000300000000075f6d6f7361696b34746b7271387a6d77623861336d396b3135637375337131\
        37716d6667716e703964736b627267397571317279647079787037717900001000010000012c004544766961\
        3d38313339373730656138376431373566353661333534363663333463376563636362386438613931623465\
        653337613235646636306635623866633962333934c00c001000010000012c001514616464723d3139382e31\
        382e302e313a34343030c00c001000010000012c001817616464723d5b323030313a6462383a3a315d3a3434\
        3030";
    const PKARR_SIGNATURE: &str = "\
        ce43813df74d020bbadd2dc2f995107c31972f4a47cb540cb7c72b187306dd3dbfb25cf1a4a3ed21d5f3d0b7\
        4f665f93097ac15b908abbeecd5513bd9c35760d";

    fn unhex(text: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex digits");
        (0..text.len()).step_by(2).map(byte).collect()
    }

    #[test]
    fn reach_23_a_record_is_identical_to_one_made_by_pkarr() {
        let addrs =
            ["198.18.0.1:4400", "[2001:db8::1]:4400"].map(|it| it.parse().expect("an address"));
        let record = Record { addrs: addrs.into(), via: vec![SecretKey::from([2; 32]).public()] };
        assert_eq!(read(&unhex(PKARR_PACKET)), record);
        let packet = write(&SecretKey::from([1; 32]).public(), &record).expect("a packet");
        assert_eq!(packet, unhex(PKARR_PACKET));
        let key = mainline::SigningKey::from_bytes(&[1; 32]);
        let item = mainline::MutableItem::new(key, &packet, 1_700_000_000_000_000, None);
        assert_eq!(item.signature()[..], unhex(PKARR_SIGNATURE));
    }

    #[test]
    fn reach_23_a_record_is_read_back_and_always_fits() {
        let via = [1, 2].map(|seed| SecretKey::from([seed; 32]).public()).to_vec();
        let long = |n| {
            format!("[2001:db8:1111:2222:3333:4444:5555:{n}]:44000").parse().expect("an address")
        };
        let mut record = Record { addrs: (1_000..1_003).map(long).collect(), via };
        assert_eq!(read(&write(&record.via[0], &record).expect("a packet")), record);
        record.addrs.extend((1_003..1_016).map(long));
        let packet = write(&record.via[0], &record).expect("a packet");
        assert!(
            packet.len() < PACKET_BYTES
                && read(&packet).via == record.via
                && read(&packet).addrs.len() > 8
        );
        assert!((0..packet.len()).all(|cut| read(&packet[..cut]) == Record::default()));
        assert_eq!(z_base_32(&[0xf0, 0xbf, 0xc7]), "6n9hq");
    }
}
