//! Runs the ticket example as processes: tickets are renewed, expire and are revoked during a
//! stream.

use std::time::{Duration, Instant};

use crate::support::{Process, RuntimeDir};

/// The timeout of a step on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for a line with this prefix, at index `from` or later. Returns its index and the rest of
/// the line.
fn wait_for_line(process: &Process, begin: &str, from: usize) -> (usize, String) {
    process.find(begin, Instant::now() + TIMEOUT, |lines| {
        let found = |(at, line): (usize, &String)| Some((at, line.strip_prefix(begin)?.to_owned()));
        lines.iter().enumerate().skip(from).find_map(found)
    })
}

#[test]
fn tickets_are_renewed_expire_and_are_revoked_during_a_stream() {
    let host = RuntimeDir::new();
    let mut issuer = host.start_example("ticketed-stream", &["issuer", "--lifetime", "6"]);
    let (_, key) = wait_for_line(&issuer, "the key of this issuer is ", 0);
    let producer = host.start_example("ticketed-stream", &["producer", "--issuer", &key]);
    let consumer = host.start_example("ticketed-stream", &["consumer"]);
    let (_, line) = wait_for_line(&issuer, "", 1);
    let reader = line.split(' ').next().expect("an id").to_owned();
    let cut = format!("{reader} was disconnected");

    issuer.say(&format!("grant {}", &reader[..8]));
    let (mut at, _) = wait_for_line(&consumer, "reading ", 0);
    // Wait for twice a ticket's lifetime.
    for _ in 0..6 {
        at = wait_for_line(&consumer, "a ticket", at + 1).0;
    }
    let (at, _) = wait_for_line(&consumer, "reading ", at);
    let cuts = |lines: &[String]| Some(lines.iter().filter(|line| line.starts_with(&cut)).count());
    assert_eq!(
        producer.find("", Instant::now() + TIMEOUT, cuts),
        0,
        "renewal does not disconnect the consumer"
    );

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
