//! Flips bits in quotes and collateral, and checks that verification fails for every signed byte.
//!
//! At the full size, every byte of the synthetic pair and of the real samples is changed.

use std::{ops::Range, thread};

use mosaik_fixtures::tdx::{Machine, Maker, NOW, Published, samples};
use mosaik_proto::time::UnixMillis;
use mosaik_tee::tdx::{Collateral, Policy, Quote, Verifier};
use mosaik_testkit::size;
use serde_json::{Map, Value};

struct Pair {
    name: &'static str,
    quote: Vec<u8>,
    collateral: Collateral,
    /// The root certificate, or `None` for Intel's.
    root: Option<Vec<u8>>,
    time: u64,
    /// The distance between bytes that are changed.
    step: usize,
}

impl Pair {
    fn accepts(&self, quote: &[u8], collateral: &Collateral) -> bool {
        let mut verifier = Verifier::new(Policy::standard(), collateral.clone().into());
        if let Some(root) = &self.root {
            verifier = verifier.trusting_root(root);
        }
        verifier.verify(quote, UnixMillis(self.time * 1_000)).is_ok()
    }
}

fn pairs() -> Vec<Pair> {
    let maker = Maker::default();
    let collateral = Collateral::parse(&maker.collateral(&Published::default()));
    let mut pairs = vec![Pair {
        name: "of the test kit",
        quote: maker.quote(&Machine::default()),
        collateral: collateral.expect("collateral"),
        root: Some(maker.root().to_vec()),
        time: NOW,
        step: size::pick(13, 1),
    }];
    for (name, time, _) in samples::VALID {
        let (quote, text) = samples::read(name);
        let collateral = Collateral::parse(&text).expect("collateral");
        // Trailing padding is not part of the quote.
        let quote = Quote::parse(&quote).expect("a quote").as_bytes().to_vec();
        pairs.push(Pair { name, quote, collateral, root: None, time, step: size::pick(61, 1) });
    }
    pairs
}

/// Returns the offsets in `bytes` at which a flipped bit is still accepted.
fn undetected_flips(
    bytes: &[u8],
    step: usize,
    accepts: impl Fn(&[u8]) -> bool + Sync,
) -> Vec<usize> {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let search = |first: usize| {
        let mut changed = bytes.to_vec();
        let mut found = Vec::new();
        for at in (first * step..bytes.len()).step_by(threads * step) {
            let noticed = [1, 16].into_iter().all(|bit| {
                changed[at] = bytes[at] ^ bit;
                !accepts(&changed)
            });
            changed[at] = bytes[at];
            found.extend((!noticed).then_some(at));
        }
        found
    };
    thread::scope(|scope| {
        let searches: Vec<_> = (0..threads).map(|at| scope.spawn(move || search(at))).collect();
        searches.into_iter().flat_map(|search| search.join().expect("no panic")).collect()
    })
}

/// Returns a predicate for the offsets in a PEM chain that verification ignores: delimiters, line
/// breaks, and the root certificate, of which the verifier has its own copy.
fn ignored_offsets(text: &[u8]) -> impl Fn(usize) -> bool {
    let find = |word: &str, from: usize| {
        let rest = &text[from..];
        rest.windows(word.len()).position(|part| part == word.as_bytes()).map(|at| from + at)
    };
    let (begin, end) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----");
    let mut frames: Vec<Range<usize>> = Vec::new();
    let (mut from, mut last) = (0, 0);
    while let Some(at) = find(begin, from) {
        last = at;
        frames.push(at..at + begin.len() + 1);
        let at = find(end, at).expect("an end");
        from = at + end.len();
        frames.push(at - 1..from + 1);
    }
    let lines: Vec<usize> = (0..text.len()).filter(|at| text[*at] == b'\n').collect();
    move |at| at >= last || lines.contains(&at) || frames.iter().any(|frame| frame.contains(&at))
}

#[test]
fn every_significant_byte_of_a_quote_is_verified() {
    for pair in pairs() {
        assert!(pair.accepts(&pair.quote, &pair.collateral), "{}", pair.name);
        let begin = pair.quote.windows(10).position(|part| part == b"-----BEGIN").expect("a chain");
        let idle = ignored_offsets(&pair.quote[begin..]);
        for at in
            undetected_flips(&pair.quote, pair.step, |quote| pair.accepts(quote, &pair.collateral))
        {
            assert!(
                at >= begin && idle(at - begin),
                "{}: byte {at} is not covered by a signature",
                pair.name
            );
        }
    }
}

#[test]
fn every_significant_byte_of_collateral_is_verified() {
    for pair in pairs() {
        let fields: Map<String, Value> =
            serde_json::from_str(&pair.collateral.to_json()).expect("an object");
        for (field, value) in &fields {
            let text = value.as_str().expect("a text");
            let bytes = const_hex::decode(text);
            let is_chain = field.ends_with("_issuer_chain");
            // This chain is unused: the certificate of the CRL's issuer comes with the quote.
            if field == "pck_crl_issuer_chain" {
                continue;
            }
            let accepts = |changed: &[u8]| {
                let text = match &bytes {
                    Ok(_) => const_hex::encode(changed),
                    Err(_) => String::from_utf8(changed.to_vec()).expect("ASCII stays ASCII"),
                };
                let mut fields = fields.clone();
                fields.insert(field.clone(), text.into());
                let changed = Collateral::parse(&Value::Object(fields).to_string());
                changed.is_ok_and(|changed| pair.accepts(&pair.quote, &changed))
            };
            let original = bytes.as_deref().unwrap_or(text.as_bytes());
            assert!(accepts(original), "{}: {field}", pair.name);
            let idle = ignored_offsets(text.as_bytes());
            for at in undetected_flips(original, pair.step, accepts) {
                assert!(is_chain && idle(at), "{}: byte {at} of {field}", pair.name);
            }
        }
    }
}
