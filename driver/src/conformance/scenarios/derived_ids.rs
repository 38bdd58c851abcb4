//! Stream ids derived from structs of the same name that different programs declare.

use std::time::Duration;

use mosaik_proto::{discovery as other_program, ids::StreamId};
use serde::{Deserialize, Serialize};

use super::{Bench, Harness, connect};
use crate::Datum;

/// The struct as this program declares it; another crate has [`other_program::PeerEntryVersion`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PeerEntryVersion {
    incarnation: u64,
    counter: u64,
}

mod grown {
    use super::{Deserialize, Serialize};

    /// The struct with one more field.
    #[derive(Serialize, Deserialize)]
    pub(super) struct PeerEntryVersion {
        incarnation: u64,
        counter: u64,
        kind: u8,
    }
}

/// STR-22: programs that declare identical structs share a stream, in any start order. A struct
/// with the same name but different fields does not subscribe to it.
pub async fn str_22_one_struct_in_two_programs<H: Harness>(bench: Bench<H>) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    let producer = a.streams().produce::<other_program::PeerEntryVersion>();
    let grown = b.streams().consume::<grown::PeerEntryVersion>();
    let mut early = b.streams().consume::<PeerEntryVersion>();
    connect(&bench, &a, &b).await;
    let mut late = b.streams().consume::<PeerEntryVersion>();
    assert_ne!(producer.stream_id(), early.stream_id());
    assert_eq!(*early.stream_id(), PeerEntryVersion::derived_stream_id());
    bench.soon(producer.when().subscribed().minimum_of(1)).await;
    bench.soon(early.when().subscribed()).await;
    bench.soon(late.when().subscribed()).await;
    let sent = other_program::PeerEntryVersion { incarnation: 7, counter: 9 };
    bench.soon(producer.send(sent)).await.expect("consumed");
    for consumer in [&mut early, &mut late] {
        let taken = bench.soon(consumer.recv()).await;
        assert_eq!(taken, Some(PeerEntryVersion { incarnation: 7, counter: 9 }));
    }
    assert_eq!(grown.producers().count(), 0, "a type with different fields must not subscribe");

    // An explicit stream id selects a separate stream.
    let mine = StreamId::hash(b"mine");
    let named = b.streams().consumer::<PeerEntryVersion>().with_stream_id(mine).build();
    bench.sleep(Duration::from_millis(100)).await;
    assert_eq!(named.producers().count(), 0);
}
