use alloc::{collections::BTreeSet, format, string::ToString as _};

use super::*;
use crate::{ids::Hex, rng::Rng};

const OLD: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
const NEW: &str = "Tz6yB3nJf8UaQ1xGk5Ve0MrC";

fn parse(text: &str) -> Result<Secrets, SecretError> {
    text.parse()
}

#[test]
fn link_20_guessable_secrets_are_refused() {
    use SecretError::{Empty, NotText, Predictable, TooShort};
    for (text, error) in [
        ("", Empty),
        (" \r\n,\n# the secret of the production cluster\n", Empty),
        ("hunter2", TooShort(7)),
        ("   h4Kq0v9ZpX2mWc7tRb1Ls   ", TooShort(21)),
        ("пароль-пароль", TooShort(13)),
        (&format!("{OLD}\nhunter2"), TooShort(7)),
        (&format!("{OLD}\0"), NotText),
        (&"0".repeat(64), Predictable),
        (&"password".repeat(8), Predictable),
        (&"0123456789abcdef".repeat(4), Predictable),
        ("abcdefghijklmnopqrstuvwxyz", Predictable),
        ("qwertyuiopasdfghjklzxcvbnm", Predictable),
        ("password1234567890123456", Predictable),
    ] {
        assert_eq!(parse(text), Err(error), "{text:?}");
    }
    assert!(TooShort(7).to_string().contains("at least 22 characters, found 7"));
}

#[test]
fn link_20_random_secrets_are_accepted() {
    let mut rng = Rng::new([1; 32]);
    for _ in 0..1_000 {
        let text = Hex(&rng.bytes()[..16]).to_string();
        assert!(parse(&text).is_ok(), "{text}");
    }
}

#[test]
fn secrets_are_read_as_people_save_them() {
    for text in [format!("\u{feff}{OLD}\r\n"), format!("# note\n\n  {OLD} \n{OLD}\n#{NEW}")] {
        assert_eq!(parse(&text), parse(OLD), "{text:?}");
    }
    let both = parse(OLD).unwrap().and(parse(NEW).unwrap());
    for separator in ["\n", "\r\n", "\r", ",", ", ", "\n\u{feff}"] {
        assert_eq!(parse(&format!("{NEW}{separator}{OLD}{separator}")), both, "{separator:?}");
    }
    assert_eq!(parse("h4Kq0v9Zp,X2mWc7tRb,1LsE8d").unwrap().count(), 1);
    let many: Vec<_> = (0..5).map(|number| format!("{OLD}{number}")).collect();
    assert_eq!(parse(&many.join("\n")), Err(SecretError::TooMany(5)));
    assert_eq!(format!("{:?}", both.unwrap()), "Secrets { count: 2, .. }");
}

#[test]
fn link_24_discovery_ids_depend_on_the_secret_and_the_network() {
    let ids = |secret, network: &str| {
        parse(secret).unwrap().discovery_ids(&network.into()).collect::<BTreeSet<_>>()
    };
    let (old, new, both) = (ids(OLD, "shop"), ids(NEW, "shop"), format!("{OLD}\n{NEW}"));
    assert!(old != new && old != ids(OLD, "test") && !old.contains(&"shop".into()));
    assert_eq!(ids(&both, "shop"), &old | &new);
}

/// Nodes of different versions must derive the same keys.
#[test]
fn link_20_the_derivation_is_fixed() {
    let mac = |context, message: &[u8]| {
        *blake3::keyed_hash(&blake3::derive_key(context, OLD.as_bytes()), message).as_bytes()
    };
    let (secrets, network) = (parse(OLD).unwrap(), NetworkId::from("shop"));
    assert_eq!(secrets.prove(b"message"), mac("mosaik network secret 1 proof", b"message"));
    let id = mac("mosaik network secret 1 discovery", network.as_bytes());
    assert!(secrets.discovery_ids(&network).eq([Digest::from_bytes(id)]));
}
