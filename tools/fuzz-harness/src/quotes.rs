//! Quotes, tickets and collateral from strangers.
//!
//! Nobody has the keys of the test kit here, so whatever is accepted must say what the one good quote says. An input is
//! a whole file, or changes of the good one, which reach further with fewer bytes.

use std::sync::LazyLock;

use mosaik_proto::time::UnixMillis;
use mosaik_tee::tdx::{Attestation, Collateral, Collaterals, Policy, Quote, TdxTicket, Verifier};

/// The good files of the test kit. `tests/corpora/quotes.rs` writes them.
const QUOTE: &[u8] = include_bytes!("quotes/quote");
const COLLATERAL: &str = include_str!("quotes/collateral.json");
const ROOT: &[u8] = include_bytes!("quotes/root.der");

/// The time at which they are valid.
pub const TIME: UnixMillis = UnixMillis(1_800_000_000_000);

static GOOD: LazyLock<(Collaterals, Attestation)> = LazyLock::new(|| {
    let store = Collaterals::from(Collateral::parse(COLLATERAL).expect("good collateral"));
    let found = judge(QUOTE, &store).expect("a good quote");
    (store, found)
});

fn judge(quote: &[u8], store: &Collaterals) -> Option<Attestation> {
    let verifier = Verifier::new(Policy::lenient(), store.clone()).trusting_root(ROOT);
    verifier.verify(quote, TIME).ok()
}

/// Parses and verifies a quote or collateral. The first byte selects the kind of input.
pub fn quotes(data: &[u8]) {
    let (store, good) = &*GOOD;
    let Some((kind, rest)) = data.split_first() else { return };
    match kind % 4 {
        0 => quote(rest, store, good),
        1 => quote(&changed(QUOTE, rest), store, good),
        2 => collateral(&String::from_utf8_lossy(rest), good),
        _ => collateral(&String::from_utf8_lossy(&changed(COLLATERAL.as_bytes(), rest)), good),
    }
}

/// Applies 3-byte edits to `good`. Each is a 2-byte offset and a new value.
fn changed(good: &[u8], changes: &[u8]) -> Vec<u8> {
    let mut bytes = good.to_vec();
    for &[low, high, byte] in changes.as_chunks().0 {
        let place = usize::from(u16::from_le_bytes([low, high]));
        let length = bytes.len();
        bytes[place % length] = byte;
    }
    bytes
}

fn quote(bytes: &[u8], store: &Collaterals, good: &Attestation) {
    if let Ok(quote) = Quote::parse(bytes) {
        assert!(bytes.starts_with(quote.as_bytes()));
        assert_eq!(Quote::parse(quote.as_bytes()).as_ref(), Ok(&quote));
        let _ = (quote.measurements(), quote.fmspc(), quote.attributes(), quote.module());
    }
    let _ = TdxTicket::parse(bytes);
    if let Some(found) = judge(bytes, store) {
        assert_eq!(&found, good, "a quote that nobody signed");
    }
}

fn collateral(text: &str, good: &Attestation) {
    let Ok(parsed) = Collateral::parse(text) else { return };
    assert_eq!(Collateral::parse(&parsed.to_json()).as_ref(), Ok(&parsed));
    if let Some(found) = judge(QUOTE, &parsed.into()) {
        assert_eq!(&found, good, "collateral that nobody signed");
    }
}
