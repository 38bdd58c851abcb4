//! Tests that a key file replaces the keys of a set unless it is damaged (TKT-14).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use mosaik_proto::tickets::Refusal;
use mosaik_tickets::{EdDsaSigningKey, Hs256, Jwt, KeyError, KeySet, VerifyingKey};

use crate::common::{HS256, NOW, at, claims, peer, token_by};

const POINT: &str = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
const PEM: &str = "-----BEGIN PUBLIC KEY-----\n\
                   MCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n\
                   -----END PUBLIC KEY-----";
const SSH: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea";

fn jwk(more: &str) -> String {
    format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{POINT}"{more}}}"#)
}

fn jwks(key: &str) -> String {
    format!(r#"{{"keys":[{key}]}}"#)
}

/// Loads a file into a set with another key. Returns the number of keys, or `None` if it was refused.
fn load(file: impl AsRef<[u8]>, algorithm: Option<&str>) -> Option<usize> {
    let keys = KeySet::new("issuer");
    keys.add(EdDsaSigningKey::random().verifying_key());
    let old = keys.keys();
    let loaded = keys.load(file.as_ref(), algorithm);
    assert_eq!(keys.keys().contains(&old[0]), loaded.is_err());
    loaded.ok().map(|()| keys.keys().len())
}

#[test]
fn tkt_14_a_well_formed_file_without_a_usable_key_empties_the_set() {
    let block = |label| format!("-----BEGIN {label}-----\nMAA=\n-----END {label}-----\n");
    for file in [
        jwks(""),
        r#"{"keys":null,"spiffe_sequence":2}"#.into(),
        "[ ]".into(),
        jwks(&jwk(r#","use":"enc""#)),
        jwks(&jwk(r#","use":"x509-svid""#)),
        jwks(&jwk(r#","key_ops":["wrapKey"]"#)),
        jwks(&jwk(r#","alg":"ES512""#)),
        jwks(r#"{"kty":"AKP","alg":"ML-DSA-44","pub":"AA"}"#),
        jwks(r#"{"kty":"OKP","crv":"Ed25519","x":"AA"}"#),
        jwk(r#","use":"enc""#),
        block("CERTIFICATE"),
        block("PUBLIC KEY"),
        block("ENCRYPTED PRIVATE KEY"),
        "ssh-rsa AAAAB3NzaC1yc2EAAAADAQAB".into(),
        "# issuers\n\n# none\n".into(),
    ] {
        let windows = format!("\u{feff}{}\r\n", file.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [file.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(load(saved, None), Some(0), "{file}");
        }
    }
    for file in [&jwks(&jwk("")), PEM, SSH] {
        assert_eq!(load(file, Some("ES256")), Some(0), "{file}");
    }
}

#[test]
fn tkt_14_a_key_that_is_commented_out_is_removed() {
    let commented = |key: &str| String::from_iter(key.lines().map(|line| format!("# {line}\n")));
    for key in [&jwk(""), PEM, SSH, POINT] {
        assert_eq!(load(commented(key), None), Some(0), "{key}");
    }
    for key in [PEM, SSH] {
        let old = commented(key);
        assert_eq!(load(format!("{old}{key}\n"), None), Some(1), "{key}");
        assert_eq!(load(format!("{key}\r\n{old}"), None), Some(1), "{key}");
        assert_eq!(load(format!("{old}{}", &key[..40]), None), None, "{key}");
    }
}

#[test]
fn tkt_14_a_comment_does_not_become_a_shared_secret() {
    for comment in ["# revoked: no secret is in use any more", &format!("## none\n\n#{POINT}")] {
        assert_eq!(load(comment, Some("HS256")), Some(0), "{comment}");
        assert_eq!(VerifyingKey::read_all(comment.as_bytes(), Some("HS256")), Err(KeyError::Empty));
    }
    assert_eq!(load(format!("#{POINT}"), Some("HS256")), Some(1));
}

#[test]
fn a_file_without_keys_is_refused_with_the_reason() {
    for (file, error) in [("[]", KeyError::Unreadable), (&jwks(""), KeyError::NoKeys)] {
        assert_eq!(VerifyingKey::read_all(file.as_bytes(), None), Err(error), "{file}");
    }
}

#[test]
fn tkt_14_a_damaged_file_changes_nothing() {
    for file in [&jwks(&jwk("")), PEM, SSH] {
        assert_eq!(load(file, None), Some(1), "{file}");
        assert_eq!(load(file, Some("unknown")), None, "{file}");
        for end in 0..file.len() {
            assert_eq!(load(&file[..end], None), None, "{}", &file[..end]);
        }
    }
    for file in ["{}", r#"{"error":"unavailable"}"#, r#"{"keys":"none"}"#, "<html>502</html>"] {
        assert_eq!(load(file, None), None, "{file}");
    }
}

#[test]
fn the_keys_in_use_are_tried_first_and_only_while_they_are_in_the_set() {
    let checks = Arc::new(AtomicUsize::new(0));
    let counted = |number: u8| {
        let key = VerifyingKey::from(Hs256::new([number; 32]));
        let checks = Arc::clone(&checks);
        let verify = move |message: &[u8], signature: &[u8]| {
            checks.fetch_add(1, Relaxed);
            key.verify(message, signature)
        };
        VerifyingKey::custom("HS256", [number], verify).unwrap()
    };
    let keys = KeySet::new("issuer");
    keys.replace((1..=30).map(counted));
    let validator = Jwt::with_keys(&keys);
    let verify = |signer: u8| {
        let token = token_by(&[signer; 32], HS256, claims(""));
        let refusal = validator.verify(token, &peer(1), at(NOW)).err();
        (refusal, checks.swap(0, Relaxed))
    };
    for (signer, expected) in [(30, 30), (30, 1), (20, 21), (30, 2), (20, 2), (20, 1)] {
        assert_eq!(verify(signer), (None, expected), "key {signer}");
    }
    assert_eq!(verify(31), (Some(Refusal::Forged), 30));
    assert!(keys.remove(counted(20)));
    assert_eq!(verify(20), (Some(Refusal::Forged), 29));
    assert_eq!(verify(30), (None, 1));
}
