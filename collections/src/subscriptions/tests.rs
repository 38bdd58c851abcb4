use futures_util::{FutureExt, stream};

use super::*;

fn subscribe(to: &Subscriptions<u8>, selection: KeySelection) -> Subscriber<u8> {
    let mut subscriber = Subscriber::new(selection, stream::pending().boxed());
    subscriber.subscribe(to, Index::ZERO);
    subscriber
}

fn write(to: &Subscriptions<u8>, at: u64, key: &str, value: u8) {
    to.record(|table| table.expect("a table").push(key.as_bytes(), Index(at), 1, &value));
}

fn is_woken(subscriber: &mut Subscriber<u8>) -> bool {
    subscriber.woken(|| true).now_or_never().is_some()
}

#[test]
fn json_25_a_write_wakes_only_the_subscribers_of_its_key() {
    let subscriptions = Subscriptions::default();
    let keys = ["a", "ab", "ab", "abc"].map(|key| KeySelection::Key(key.into()));
    let prefixes = ["", "a", "ab", "abc", "b"].map(|prefix| KeySelection::Prefix(prefix.into()));
    let selections = keys.into_iter().chain(prefixes);
    let mut all: Vec<_> = selections.map(|it| subscribe(&subscriptions, it)).collect();
    write(&subscriptions, 1, "ab", 7);
    for subscriber in &mut all {
        let is_selected = subscriber.selection().contains(b"ab");
        assert_eq!(is_woken(subscriber), is_selected, "{:?}", subscriber.selection());
        let expected = Vec::from_iter(is_selected.then_some((Index(1), 7)));
        assert_eq!(subscriber.since(Index::ZERO), Some(expected));
    }
    drop(all);
    let table = lock(subscriptions.0.get().expect("a table"));
    assert!(table.keys.is_empty() && table.prefixes.is_empty());
}

#[test]
fn json_25_a_quiet_subscriber_is_woken_before_a_journal_loses_its_position() {
    let subscriptions = Subscriptions::default();
    let mut quiet = subscribe(&subscriptions, KeySelection::Key("quiet".into()));
    let busy = subscribe(&subscriptions, KeySelection::Key("busy".into()));
    let mut wakes = 0;
    for at in 1..=JOURNAL_CHANGES as u64 {
        write(&subscriptions, at, "busy", 0);
        if is_woken(&mut quiet) {
            wakes += 1;
            quiet.subscribe(&subscriptions, Index(at));
        }
    }
    assert_eq!(wakes, 4);
    assert_eq!(quiet.since(Index::ZERO), Some(Vec::new()));
    assert_eq!(busy.since(Index::ZERO), None);
}

#[test]
fn a_subscriber_moves_to_the_replica_that_replaces_its_own() {
    let first = Subscriptions::default();
    let mut subscriber = subscribe(&first, KeySelection::Key("a".into()));
    drop(first);
    assert!(is_woken(&mut subscriber));
    let second = Subscriptions::default();
    subscriber.subscribe(&second, Index(5));
    assert!(!is_woken(&mut subscriber));
    write(&second, 6, "a", 1);
    assert!(is_woken(&mut subscriber));
    assert_eq!(subscriber.since(Index(4)), None);
    assert_eq!(subscriber.since(Index(5)), Some(vec![(Index(6), 1)]));
}
