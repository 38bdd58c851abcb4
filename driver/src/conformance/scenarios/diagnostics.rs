//! Checks that `Network::why` diagnoses why a stream or group has no peers.

use mosaik_proto::{
    groups::GroupKey,
    ids::{PeerId, StreamId, UniqueId},
    refusals::By,
    streams::Difference,
    why::{Reason, What, Why},
};
use serde::{Deserialize, Serialize};

use super::{Bench, Harness, connect, numbers, pair, produce};
use crate::{
    Network,
    groups::{ApplyContext, LogReplaySync, StateMachine},
};

#[derive(Serialize, Deserialize)]
struct PeerEntryVersion {
    incarnation: u64,
}

/// A state machine with a configurable signature.
#[derive(Clone, Copy)]
struct Machine(u8);

impl StateMachine for Machine {
    type Command = ();
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from_u8(self.0)
    }

    fn apply(&mut self, (): (), _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }
}

/// Returns the reason reported for `peer`. The report must have exactly one topic.
fn of(why: &Why, peer: PeerId) -> Option<Reason> {
    let [topic] = &*why.topics else { panic!("{why:?}") };
    topic.findings.iter().find(|finding| finding.peer == peer).map(|finding| finding.reason)
}

/// Polls `Network::why` until the reason reported for `peer` satisfies `fits`.
async fn wait_for_reason<H: Harness>(
    bench: &Bench<H>,
    node: &Network,
    name: &str,
    peer: PeerId,
    fits: impl Fn(Reason) -> bool,
) -> Why {
    loop {
        let why = bench.soon(node.why(name)).await;
        if of(&why, peer).is_some_and(&fits) {
            return why;
        }
        bench.sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// STR-23: `why` distinguishes missing peers, type mismatches, refusals and connected streams.
pub async fn str_23_why_a_stream_has_nobody<H: Harness>(bench: Bench<H>) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    let (a_id, b_id) = (a.local().id(), b.local().id());
    let ticks = StreamId::from("ticks");
    let consumer = a.streams().consumer::<u64>().with_stream_id(ticks).build();
    let alone = bench.soon(a.why("ticks")).await;
    assert_eq!((alone.known, alone.topics[0].what), (0, What::Consumes(ticks)));
    assert!(alone.to_string().contains("no other node of this network is known"), "{alone}");

    connect(&bench, &a, &b).await;
    let nobody = bench.soon(a.why("ticks")).await;
    assert!(nobody.to_string().contains("no producer among the 1 known peers"), "{nobody}");

    // Both ends report the refusal.
    let refusing = b.streams().producer::<u64>().with_stream_id(ticks).require(|_| false).build();
    let refused = |by| move |reason| matches!(reason, Reason::Refused(refusal) if refusal.by == by);
    let why = bench.soon(wait_for_reason(&bench, &a, "ticks", b_id, refused(By::Them))).await;
    assert!(why.to_string().contains("refused by the peer: the `require` predicate"), "{why}");
    bench.soon(wait_for_reason(&bench, &b, "ticks", a_id, refused(By::Us))).await;
    drop((refusing, consumer));

    // The two types share a name, which is what `why` is queried with.
    let producer = b.streams().produce::<mosaik_proto::discovery::PeerEntryVersion>();
    let consumer = a.streams().consume::<PeerEntryVersion>();
    let other = |reason| reason == Reason::OtherType(Difference::Fields);
    let why = bench.soon(wait_for_reason(&bench, &a, "PeerEntryVersion", b_id, other)).await;
    assert!(!why.is_connected() && why.to_string().contains("different fields"), "{why}");
    drop((producer, consumer));

    let producer = produce(&b);
    let consumer = a.streams().consumer_of(numbers()).build();
    bench.soon(producer.when().subscribed()).await;
    let id = consumer.stream_id().to_string();
    let connected = |reason| reason == Reason::Connected;
    bench.soon(wait_for_reason(&bench, &a, &id, b_id, connected)).await;
    bench.soon(wait_for_reason(&bench, &b, &id, a_id, connected)).await;
    let unknown = bench.soon(a.why("nothing of this name")).await;
    assert_eq!(unknown.topics[0].what, What::Nothing);
}

/// STR-23: `why` reports a state machine mismatch under the same group key, and connected members.
pub async fn str_23_why_a_group_has_nobody<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let join = |node: &Network, machine| {
        let key = GroupKey::from_secret("orders");
        node.groups().with_key(key).with_state_machine(Machine(machine)).join()
    };
    let (ours, other) = (join(&a, 1), join(&b, 2));
    let machine = |reason| reason == Reason::OtherMachine;
    let why = bench.soon(wait_for_reason(&bench, &a, "orders", b.local().id(), machine)).await;
    assert!(why.to_string().contains("different state machine"), "{why}");
    drop(other);
    let same = join(&b, 1);
    let connected = |reason| reason == Reason::Connected;
    bench.soon(wait_for_reason(&bench, &a, "orders", b.local().id(), connected)).await;
    drop((ours, same));
}
