//! Files with keys and secrets are stored data: other bytes would change a node's id or split its
//! network. Each file gives the bytes that it gave in release 0.1.7, or else an error.

use mosaik::{SecretKey, network::Secrets, tickets::Hs256};
use mosaik_testkit::TempDir;

const DIGITS: &str = "5f1c9a07e3b84d62a0c7f49e18d35b6e92c04a7fd81b3e56c9f2047ab6e1d83c";
const OTHER: &str = "c27e90b4d1a6f3588e0b7c42f9d6a13507be4c98a2f61d0e73b5c8049fe2a6d1";
const PHRASE: &str = "violet änchor mumbles under seven 🍐 kettles";
const MARK: &str = "\u{feff}";

fn little(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Returns the ways in which editors and shells save a line.
fn saved(line: &str) -> [Vec<u8>; 7] {
    let marked = format!("{MARK}{line}\r\n");
    [
        line.into(),
        format!("{line}\n").into(),
        format!("{line}\r\n").into(),
        marked.clone().into(),
        format!("{MARK}{marked}").into(),
        little(&marked),
        big(&marked),
    ]
}

/// Returns UTF-16 to which a shell has appended one byte.
fn with_odd_byte(line: &str) -> Vec<u8> {
    [little(&format!("{MARK}{line}")), b"\n".into()].concat()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn node_key(file: &[u8]) -> Result<String, String> {
    let dir = TempDir::new();
    dir.write("key", file);
    SecretKey::load(dir.join("key")).map(|key| hex(&key.to_bytes())).map_err(|it| it.to_string())
}

/// Returns the fingerprints of the secrets.
fn network_secrets(file: &[u8]) -> Result<String, String> {
    let dir = TempDir::new();
    dir.write("secret", file);
    let secrets = Secrets::load(dir.join("secret")).map_err(|error| error.to_string())?;
    Ok(secrets.fingerprints(&"shop".into()).join(" "))
}

fn shared_secret(file: &[u8]) -> Result<String, String> {
    Hs256::read(file).map(|secret| secret.to_string()).map_err(|error| error.to_string())
}

#[test]
fn a_node_key_keeps_its_bytes() {
    for file in saved(DIGITS) {
        assert_eq!(node_key(&file).as_deref(), Ok(DIGITS), "{file:?}");
    }
    for start in [&b"\xff\xfe"[..], b"\xfe\xff", b"\xff\xfea\0b\0", MARK.as_bytes()] {
        let raw = &[start, &[b'a'; 32]].concat()[..32];
        assert_eq!(node_key(raw), Ok(hex(raw)));
    }
    assert!(node_key(&little(DIGITS)).is_err() && node_key(&big(DIGITS)).is_err());
}

#[test]
fn network_secrets_keep_their_bytes() {
    for (line, fingerprint) in [(DIGITS, "7be9"), (PHRASE, "790c")] {
        for file in saved(line) {
            assert_eq!(network_secrets(&file).as_deref(), Ok(fingerprint), "{file:?}");
        }
    }
    let first = format!("{MARK}{DIGITS}\r\n");
    for (file, fingerprints) in [
        // PowerShell's `>>`, and `cat` of two files.
        (little(&format!("{first}{OTHER}\r\n")), "7be9 7c85"),
        (little(&format!("{first}{MARK}{OTHER}\r\n")), "7be9 7c85"),
        (format!("{first}{MARK}{OTHER}\r\n").into(), "7be9 7c85"),
        // UTF-8 after UTF-16 is another secret, with a warning.
        ([little(&first), format!("{OTHER}\r\n").into()].concat(), "4713 7be9"),
    ] {
        assert_eq!(network_secrets(&file).as_deref(), Ok(fingerprints), "{file:?}");
    }
    let wide_after_narrow =
        [format!("{DIGITS}\n").into(), little(&format!("{OTHER}\r\n"))].concat();
    for file in [little(DIGITS), big(DIGITS), wide_after_narrow] {
        assert!(network_secrets(&file).is_err_and(|error| error.contains("not text")), "{file:?}");
    }
}

#[test]
fn a_shared_secret_keeps_its_bytes() {
    // The second prefix makes it base64.
    let prefixed = format!("0x0x{}", &DIGITS[..60]);
    let decoded = "d31d31e5fd5cf5ad3b7b76fce1deb66b473b7f8f5ed7c777e5be9ef76734e1aedf77cd5bddee7a73d7f6d38eda6fa7b5";
    for (line, bytes) in [(DIGITS, DIGITS), (PHRASE, &hex(PHRASE.as_bytes())), (&prefixed, decoded)]
    {
        for file in saved(line) {
            assert_eq!(shared_secret(&file).as_deref(), Ok(bytes), "{file:?}");
        }
    }
    let appended = little(&format!("{MARK}{}\r\n{}\r\n", &DIGITS[..32], &DIGITS[32..]));
    assert_eq!(shared_secret(&appended).as_deref(), Ok(DIGITS));
    for binary in [
        [&b"\xff\xfe"[..], &[0x4e; 30]].concat(),
        [&b"\xfe\xff"[..], &[0x4e; 31]].concat(),
        [MARK.as_bytes(), &[0xe9; 30]].concat(),
        little(&format!("{MARK}{}", "пароль".repeat(4))),
        little(&DIGITS[..32]),
        big(&DIGITS[..32]),
        [DIGITS[..32].into(), little("ab\r\n")].concat(),
    ] {
        assert_eq!(shared_secret(&binary), Ok(hex(&binary)));
    }
}

#[test]
fn malformed_utf_16_is_refused() {
    let lone_surrogate = [little(&format!("{MARK}{DIGITS}")), b"\x3d\xd8".into()].concat();
    for file in [with_odd_byte(DIGITS), lone_surrogate] {
        for read in [node_key, network_secrets, shared_secret] {
            assert!(read(&file).is_err_and(|error| error.contains("save all of it as UTF-8")));
        }
    }
}
