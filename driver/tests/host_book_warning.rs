//! Tests that an unusable host book logs one warning and recovers. The test has its own process,
//! because it counts all logged warnings.
#![cfg(unix)]

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering},
};

use mosaik_driver::internal::book::{HostBook, Record};
use mosaik_proto::PeerId;
use mosaik_testkit::TempDir;
use tracing::{Event, Level, Metadata, Subscriber, span};

static WARNINGS: AtomicUsize = AtomicUsize::new(0);

struct Count;

impl Subscriber for Count {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, _: &Event<'_>) {
        WARNINGS.fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[test]
fn an_unusable_host_book_warns_once_and_recovers() {
    tracing::subscriber::set_global_default(Count).unwrap();
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"));
    let path = dir.join("book");
    fs::write(&path, "in the way").unwrap();
    let book = HostBook::at(&path);
    let peer = PeerId::from_bytes([1; 32]);
    let record =
        |port: u16| Record { peer, addrs: [([127, 0, 0, 1], port).into()].into(), network: None };
    let nodes = [1, 2, 3].map(|port| book.publish_in("net".into(), record(port)));
    for _ in 0..3 {
        book.flush();
        assert!(book.resolve_in(None, &peer).is_empty());
    }
    assert_eq!(WARNINGS.load(Ordering::Relaxed), 1);

    fs::remove_file(&path).unwrap();
    book.flush();
    assert_eq!(book.resolve_in(None, &peer).len(), 3, "nothing was lost");
    drop(nodes);
    book.flush();
    assert_eq!(WARNINGS.load(Ordering::Relaxed), 1);
    fs::remove_dir(&path).unwrap();
}
