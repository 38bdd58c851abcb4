//! Tests of malleable, out-of-range and weak signatures.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik_proto::tickets::Refusal;
use mosaik_tickets::{
    EdDsa, EdDsaSigningKey, Es256SigningKey, Jwt, JwtTicketBuilder, KeyError, VerifyingKey,
};

use crate::common::*;

/// The group order of the curve P-256.
const ORDER: [u8; 32] = [
    0xff, 0xff, 0xff, 0xff, 0x00, 0x00, 0x00, 0x00, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0xff, //
    0xbc, 0xe6, 0xfa, 0xad, 0xa7, 0x17, 0x9e, 0x84, 0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51,
];

fn parts(token: &[u8]) -> (String, Vec<u8>) {
    let text = str::from_utf8(token).expect("a token is text");
    let (signed, signature) = text.rsplit_once('.').expect("a token has dots");
    (signed.into(), URL_SAFE_NO_PAD.decode(signature).expect("base64"))
}

/// Returns the same token with the other valid ECDSA signature, `(r, order - s)`.
pub(crate) fn twin(token: &[u8]) -> Vec<u8> {
    let (signed, signature) = parts(token);
    let (r, s) = signature.split_at(signature.len() / 2);
    let other = match s.len() {
        32 => {
            let s = *p256::SecretKey::from_slice(s).expect("in range").to_nonzero_scalar();
            p256::FieldBytes::from(-s).to_vec()
        }
        _ => {
            let s = *p384::SecretKey::from_slice(s).expect("in range").to_nonzero_scalar();
            p384::FieldBytes::from(-s).to_vec()
        }
    };
    format!("{signed}.{}", encode([r, &other].concat())).into_bytes()
}

#[test]
fn ecdsa_out_of_range() {
    let key = Es256SigningKey::random();
    let validator = Jwt::with_key(key.verifying_key());
    let ticket = JwtTicketBuilder::new(key).claim("exp", NOW + 60).build_at(&peer(1), at(NOW));
    let (signed, good) = parts(ticket.data());
    let (r, s) = good.split_at(32);
    let with = |signature: &[u8]| judge(&validator, format!("{signed}.{}", encode(signature)));
    assert!(with(&good).is_ok());
    for bad in [
        [&[0; 32], s].concat(),
        [r, &[0; 32]].concat(),
        [0; 64].to_vec(),
        [&ORDER, s].concat(),
        [r, &ORDER].concat(),
        [r, &[0xff; 32]].concat(),
        [s, r].concat(),
        good[..63].to_vec(),
        [&good[..], &[0]].concat(),
        [&[0], &good[..]].concat(),
        r.to_vec(),
        Vec::new(),
        in_der(r, s),
    ] {
        assert_eq!(with(&bad), Err(Refusal::Forged), "{bad:02x?}");
    }
}

/// Encodes an ECDSA signature in DER, which JWTs do not allow.
fn in_der(r: &[u8], s: &[u8]) -> Vec<u8> {
    let integer = |value: &[u8]| [&[0x02, 33, 0], value].concat();
    [&[0x30, 70], &integer(r)[..], &integer(s)].concat()
}

#[test]
fn a_non_canonical_eddsa_signature() {
    let key = EdDsaSigningKey::random();
    let validator = Jwt::with_key(key.verifying_key());
    let ticket = JwtTicketBuilder::new(key).claim("exp", NOW + 60).build_at(&peer(1), at(NOW));
    let (signed, mut signature) = parts(ticket.data());
    // A verifier that skips the range check would treat s + order as s.
    let order: [u8; 32] = [
        0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde,
        0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
    ];
    let mut carry = 0;
    for (s, order) in signature[32..].iter_mut().zip(order) {
        let sum = u16::from(*s) + u16::from(order) + carry;
        *s = sum as u8;
        carry = sum >> 8;
    }
    let other = format!("{signed}.{}", encode(&signature));
    assert_eq!(judge(&validator, other), Err(Refusal::Forged));
}

#[test]
fn weak_eddsa_keys() {
    let one = [[1].as_slice(), &[0; 31]].concat();
    for weak in [vec![0; 32], one] {
        assert_eq!(EdDsa::read(&weak), Err(KeyError::Invalid("EdDSA")));
        let key = EdDsa::new(weak.try_into().unwrap());
        assert!(std::panic::catch_unwind(|| VerifyingKey::from(key)).is_err());
    }
}
