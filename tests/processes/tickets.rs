//! Runs the ticket example as processes: tickets are renewed, expire and are revoked during a
//! stream.

use std::time::Duration;

use mosaik_testkit::{Process, RuntimeDir, scaled, size};

/// Waits for a line with this prefix, at index `from` or later. Returns its index and the rest of
/// the line.
fn wait_for_line(process: &Process, begin: &str, from: usize) -> (usize, String) {
    process.find(begin, |lines| {
        let found = |(at, line): (usize, &String)| Some((at, line.strip_prefix(begin)?.to_owned()));
        lines.iter().enumerate().skip(from).find_map(found)
    })
}

#[test]
fn tickets_are_renewed_expire_and_are_revoked_during_a_stream() {
    let host = RuntimeDir::new();
    // A renewal may be late by two thirds of this. `tests/access` checks the timing in virtual time.
    let lifetime = scaled(Duration::from_secs(9)).as_secs().to_string();
    let mut issuer = host.start_example("ticketed-stream", &["issuer", "--lifetime", &lifetime]);
    let (_, key) = wait_for_line(&issuer, "the key of this issuer is ", 0);
    let producer = host.start_example("ticketed-stream", &["producer", "--issuer", &key]);
    let consumer = host.start_example("ticketed-stream", &["consumer"]);
    let (_, line) = wait_for_line(&issuer, "", 1);
    let reader = line.split(' ').next().expect("an id").to_owned();
    let cut = format!("{reader} was disconnected");

    issuer.say(&format!("grant {}", &reader[..8]));
    let (mut at, _) = wait_for_line(&consumer, "reading ", 0);
    // There are three renewals in a lifetime, so the first ticket has expired after these.
    for _ in 0..size::pick(5, 6) {
        at = wait_for_line(&consumer, "a ticket", at + 1).0;
    }
    let (at, _) = wait_for_line(&consumer, "reading ", at);
    let was_cut = producer.lines().iter().any(|line| line.starts_with(&cut));
    assert!(!was_cut, "renewal does not disconnect the consumer");

    issuer.say(&format!("forget {reader}"));
    let (at, _) = wait_for_line(
        &consumer,
        "nothing to read: refused by the peer: the ticket has expired",
        at,
    );
    let (cut_at, _) = wait_for_line(&producer, &cut, 0);

    issuer.say(&format!("grant {reader}"));
    let (at, _) = wait_for_line(&consumer, "reading ", at);
    issuer.say(&format!("revoke {reader}"));
    wait_for_line(&consumer, "nothing to read: refused by the peer: the ticket was revoked", at);
    wait_for_line(&producer, &cut, cut_at + 1);
}
