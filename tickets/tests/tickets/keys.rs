//! Tests of parsing keys in all supported file formats.

use mosaik_tickets::{
    EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es384, Es384SigningKey, Hs256, Hs384, Hs512,
    KeyError, SigningKey, VerifyingKey,
};

/// Made by `openssl ecparam -genkey -name secp384r1`.
const SEC1: &str = "-----BEGIN EC PARAMETERS-----
BgUrgQQAIg==
-----END EC PARAMETERS-----
-----BEGIN EC PRIVATE KEY-----
MIGkAgEBBDBATLFaP1O31hDVgZ09Ql0paQzDYLA9cVUhGC2t2WETWBJDbLXqtqqE
jOf2pMgyjpmgBwYFK4EEACKhZANiAARCL+mrs1KHWjoyC7RTCGxQLF7bI/OYi1f7
pj52sWwuldBOsQ/OjumeFdqfjgMRquq5uJh4uY5ELELsKnTmevKgwcKKaZyGpVwq
tMezpppG79x4ubIrL8O7JbJ7X0STK8o=
-----END EC PRIVATE KEY-----
";

/// Made by `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256`.
const PKCS8: &str = "-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgb+RuaIWD74IkuZAc
34/jEpap82V5540c1zcrRtEA0oKhRANCAAQZHRpAZk0XpnYg89OTCzOp71kSsbSW
cm9UIsJ9jZn42Odlj3XHL1SLAdYgRtH16dXAt7wKiFGjvD2I2tFTbCuP
-----END PRIVATE KEY-----
";

/// The public key of [`PKCS8`], written by `openssl pkey -pubout`.
const SPKI: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEGR0aQGZNF6Z2IPPTkwszqe9ZErG0
lnJvVCLCfY2Z+NjnZY91xy9UiwHWIEbR9enVwLe8CohRo7w9iNrRU2wrjw==
-----END PUBLIC KEY-----
";

const SCALAR: &str = "6fe46e688583ef8224b9901cdf8fe31296a9f3657 9e78d1cd7372b46d100d282";

#[test]
fn openssl_keys_are_parsed() {
    let key: Es256SigningKey = PKCS8.parse().unwrap();
    assert_eq!(key.verifying_key(), SPKI.parse().unwrap());
    assert_eq!(SCALAR.parse::<Es256SigningKey>().unwrap().verifying_key(), key.verifying_key());
    assert_eq!(key.verifying_key().to_pem(), SPKI);
    let key: Es384SigningKey = SEC1.parse().unwrap();
    let again: Es384SigningKey = key.to_string().parse().unwrap();
    assert_eq!(again.verifying_key(), key.verifying_key());
    assert_eq!(key.verifying_key().to_pem().parse(), Ok(key.verifying_key()));
}

#[test]
fn whitespace_and_byte_order_marks_are_ignored() {
    let digits = "0202020202020202020202020202020202020202020202020202020202020202";
    let point = Es256SigningKey::from_bytes([2; 32]).verifying_key();
    let texts =
        [point.to_string(), point.to_string().to_uppercase(), format!("0x{point}"), point.to_pem()];
    for text in texts {
        for saved in [
            text.clone(),
            format!("{text}\n"),
            format!("\u{feff}{text}\r\n"),
            format!(" \t{text} "),
        ] {
            assert_eq!(saved.parse::<Es256>(), Ok(point), "{saved:?}");
        }
    }
    for saved in [digits.to_owned(), format!("{digits}\n"), format!("\u{feff}{digits}\r\n")] {
        assert_eq!(Hs256::hex(&saved).to_string(), digits, "in a constant");
        assert_eq!(saved.parse::<Hs256>().unwrap().to_string(), digits);
        assert_eq!(EdDsaSigningKey::read(saved.as_bytes()).unwrap().to_string().lines().count(), 3);
    }
    let base64 = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
    assert_eq!(base64.parse::<Hs256>().unwrap().to_string(), digits);
    assert_eq!(base64.trim_end_matches('=').parse::<Hs256>().unwrap().to_string(), digits);
    assert_eq!(Hs256::read(&[0xfe; 32]).unwrap().to_string(), "fe".repeat(32), "bytes as they are");
}

#[test]
fn constants() {
    const POINT: Es256 =
        Es256::hex("03191D1A40664D17A67620F3D3930B33A9EF5912B1B496726F5422C27D8D99F8D8\n");
    const SECRET: Hs256 = Hs256::new([7; 32]);
    assert_eq!(Ok(POINT), SPKI.parse());
    assert_eq!(SECRET.to_string(), "07".repeat(32));
}

#[test]
fn every_key_round_trips_through_text() {
    let es256 = Es256SigningKey::random();
    assert_eq!(
        es256.to_string().parse::<Es256SigningKey>().unwrap().verifying_key(),
        es256.verifying_key()
    );
    let eddsa = EdDsaSigningKey::random();
    assert_eq!(
        eddsa.to_string().parse::<EdDsaSigningKey>().unwrap().verifying_key(),
        eddsa.verifying_key()
    );
    assert_eq!(eddsa.verifying_key().to_pem().parse(), Ok(eddsa.verifying_key()));
    let hs512 = Hs512::random();
    assert_eq!(hs512.to_string().parse::<Hs512>().unwrap().to_string(), hs512.to_string());
    for key in [es256.to_string(), eddsa.to_string()] {
        let key = SigningKey::read(key.as_bytes(), None).unwrap();
        assert!(key.verifying_key().is_some(), "PEM says which algorithm it is for");
    }
}

#[test]
fn errors_explain_the_mistake() {
    let mistake = |error: KeyError, words: &str| {
        assert!(error.to_string().contains(words), "{error}: {words}")
    };
    mistake("".parse::<Hs256>().unwrap_err(), "empty");
    mistake("\u{feff}\n".parse::<Es256>().unwrap_err(), "empty");
    mistake("not a key!".parse::<Es256>().unwrap_err(), "PEM, DER, hexadecimal");
    mistake("00ff".parse::<Hs256>().unwrap_err(), "at least 32 bytes");
    mistake(Hs384::secret([1; 47]).unwrap_err(), "at least 48 bytes");
    mistake("00ff".parse::<Es256>().unwrap_err(), "33 bytes");
    mistake("ff".repeat(33).parse::<Es256>().unwrap_err(), "not a valid key for ES256");
    mistake("00".repeat(32).parse::<Es256SigningKey>().unwrap_err(), "not a valid key for ES256");
    mistake(PKCS8.parse::<Es256>().unwrap_err(), "private key");
    mistake(SPKI.parse::<Es256SigningKey>().unwrap_err(), "public key");
    mistake(SPKI.parse::<Es384>().unwrap_err(), "for ES256, not for ES384");
    mistake(SPKI.parse::<EdDsa>().unwrap_err(), "for ES256, not for EdDSA");
    mistake(SPKI.parse::<Hs256>().unwrap_err(), "for ES256, not for HS256");
    mistake(SPKI.replace("PUBLIC KEY", "CERTIFICATE").parse::<Es256>().unwrap_err(), "certificate");
    mistake(
        PKCS8.replace("PRIVATE", "ENCRYPTED PRIVATE").parse::<Es256>().unwrap_err(),
        "encrypted",
    );
    mistake(VerifyingKey::read(&[b'a'; 64], None).unwrap_err(), "name one");
    mistake(VerifyingKey::read(&[b'a'; 64], Some("RS256")).unwrap_err(), "not a valid key for RSA");
    mistake(VerifyingKey::read(&[b'a'; 64], Some("ES512")).unwrap_err(), "not supported");
}

#[test]
fn debug_hides_secrets() {
    let (secret, pair) = (Hs256::random(), EdDsaSigningKey::random());
    assert_eq!(format!("{secret:?}"), "Hs256(…)");
    assert_eq!(format!("{pair:?}"), format!("EdDsaSigningKey(of {})", pair.verifying_key()));
    assert_eq!(format!("{:?}", SigningKey::from(secret)), "SigningKey(HS256)");
}

/// Parsing a corrupt key never panics.
#[test]
fn corrupt_keys_do_not_panic() {
    for text in [PKCS8, SPKI, SEC1] {
        for at in 0..text.len() {
            let mut broken = text.as_bytes().to_vec();
            broken[at] ^= 1;
            _ = VerifyingKey::read(&broken, None);
            _ = SigningKey::read(&broken, None);
            _ = SigningKey::read(&text.as_bytes()[..at], Some("ES384"));
        }
    }
}
