//! Test fixtures: peers that violate the protocol, and a node under attack.
//!
//! A [`Hostile`] has a valid key and a real QUIC transport, and can write arbitrary bytes. A
//! [`Victim`] is a node that streams items to an honest peer throughout a test. All of them must
//! arrive over a single subscription.

#![allow(dead_code, reason = "every test program uses a part of it")]

pub(crate) mod counts;
pub(crate) mod crowd;
pub(crate) mod entries;
pub(crate) mod peer;
pub(crate) mod victim;

pub(crate) use self::{counts::counted, peer::Hostile, victim::Victim};

/// The frame kinds of the link handshake on the control channel.
pub(crate) const HELLO: u8 = 1;
pub(crate) const READY: u8 = 2;
/// The protocol bytes with which channels start.
pub(crate) const CONTROL: u8 = 1;
pub(crate) const STREAM: u8 = 2;

/// Returns the resident memory of this process in bytes.
pub(crate) fn memory() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    pages.split(' ').nth(1).and_then(|pages| pages.parse().ok()).map_or(0, |n: u64| n * 4096)
}

/// Prints the memory that an attack cost, with `--nocapture`.
pub(crate) fn report(what: &str, before: u64) {
    let (now, mib) = (memory(), 1024 * 1024);
    println!("{what}: {} MiB before, {} MiB after", before / mib, now / mib);
}
