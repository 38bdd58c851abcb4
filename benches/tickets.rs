//! The cost of validating JWT tickets. `quotes.rs` measures TDX tickets.
//!
//! `cargo bench --bench tickets [-- REGEX]`
//!
//! | row | what is measured |
//! |---|---|
//! | `ticket/jwt/ALGORITHM` | verifying the signature of a new ticket |
//! | `ticket/jwt/again` | validating a ticket that is in the cache |
//! | `ticket/jwt/flood` | 10,000 distinct forged tickets from one peer; rate limiting rejects most of them unverified |
//! | `ticket/jwt/floods` | the same from 10,000 peers |

use std::{cell::LazyCell, time::Duration};

use criterion::BatchSize;
use mosaik::{
    NetworkId, SecretKey,
    discovery::PeerEntry,
    proto::discovery::LocalEntry,
    tickets::{
        EdDsaSigningKey, Es256SigningKey, Es384SigningKey, Hs256, Hs384, Hs512, Jwt,
        JwtTicketBuilder, Refusal, SigningKey, Ticket, TicketValidator, now,
    },
};
use mosaik_bench_support::{report, timing::Timer};

/// The number of tickets in a flood.
const FLOOD: u32 = 10_000;

fn main() {
    let mut timer = Timer::from_args(50, Duration::from_secs(1));
    let keys: [SigningKey; 6] = [
        Hs256::random().into(),
        Hs384::random().into(),
        Hs512::random().into(),
        Es256SigningKey::random().into(),
        Es384SigningKey::random().into(),
        EdDsaSigningKey::random().into(),
    ];
    let peer = entry(1);
    let mut time = |name: &str, accept: &dyn Fn() -> bool| {
        let name = format!("ticket/jwt/{name}");
        if let Some(timing) = timer.time(&name, 1, |bencher| bencher.iter(|| assert!(accept()))) {
            report::result(&name, timing.median / 1e3, "us");
        }
    };
    for key in keys {
        let (ticket, validator) = (issue(&key, &peer, 0), validator(&key));
        let name = key.algorithm().to_lowercase();
        time(&name, &|| validator.verify(ticket.data(), &peer.id(), now()).is_ok());
    }
    let key = SigningKey::from(Es256SigningKey::random());
    let (ticket, validator) = (issue(&key, &peer, 0), validator(&key));
    time("again", &|| validator.judge(ticket.data(), &peer, now()).is_ok());
    flood("ticket/jwt/flood", |_| peer.clone());
    flood("ticket/jwt/floods", entry);
}

fn entry(n: u32) -> PeerEntry {
    let mut seed = [1; 32];
    seed[..4].copy_from_slice(&n.to_le_bytes());
    let network = NetworkId::from("bench");
    LocalEntry::new(network, SecretKey::from(seed), now()).signed().entry().clone()
}

fn issue(key: &SigningKey, peer: &PeerEntry, n: u32) -> Ticket {
    let tickets = JwtTicketBuilder::new(key.clone()).issuer("issuer").token_id(n.to_string());
    tickets.expires_in(Duration::from_secs(3_600)).build(&peer.id())
}

fn validator(key: &SigningKey) -> Jwt {
    let key = key.verifying_key().expect("the signing key has a verifying key");
    Jwt::with_key(key.clone()).allow_issuer("issuer")
}

/// Measures the total time to reject a flood, whose `n`th forged ticket comes from `sender(n)`.
fn flood(name: &str, sender: impl Fn(u32) -> PeerEntry) {
    let wrong = SigningKey::from(Es256SigningKey::random());
    let forge = |n| {
        let peer = sender(n);
        (issue(&wrong, &peer, n), peer)
    };
    let tickets = LazyCell::new(|| Vec::from_iter((0..FLOOD).map(forge)));
    let timing = Timer::from_args(10, Duration::from_secs(2)).time(name, 1, |bencher| {
        let tickets = &*tickets;
        let reject_all = |validator: &mut Jwt| {
            for (ticket, peer) in tickets {
                let refusal = validator.judge(ticket.data(), peer, now());
                assert!(matches!(refusal, Err(Refusal::Forged | Refusal::TooMany)));
            }
        };
        let fresh = || validator(&Es256SigningKey::random().into());
        bencher.iter_batched_ref(fresh, reject_all, BatchSize::PerIteration);
    });
    if let Some(timing) = timing {
        report::result(name, timing.median / 1e6, "ms");
    }
}
