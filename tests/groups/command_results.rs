//! Tests commands that return a result from the state machine.

use std::error::Error;

use futures::future::join_all;
use mosaik::{
    groups::{
        Answering, ApplyContext, Call as _, CallError, Image, Index, SnapshotMachine, StateMachine,
    },
    *,
};
use mosaik_testkit::soon;

use crate::common::{
    counter::{Counter, join_fast, join_with, machine, value},
    discover_all, isolated_nodes, no_auto_bootstrap, node,
};

/// A state machine that hands out unique numbers as the results of its commands.
#[derive(Clone, Debug, Default)]
struct Numbers {
    next: u64,
}

/// A command: how many numbers to hand out. A command for zero sets no result.
type Wanted = u8;

impl StateMachine for Numbers {
    type Command = Wanted;
    type QueryResult = u64;
    machine!(SnapshotSync, "numbers");

    fn apply(&mut self, wanted: Wanted, context: &dyn ApplyContext) {
        let given = (self.next..self.next + u64::from(wanted)).collect();
        self.next += u64::from(wanted);
        if wanted > 0 {
            context.answer::<Self>(&given);
        }
    }
    fn query(&self, (): ()) -> u64 {
        self.next
    }
}

impl SnapshotMachine for Numbers {
    fn freeze(&self) -> Image {
        Image::new(self.next.to_be_bytes().to_vec())
    }
    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self { next: u64::from_be_bytes(bytes.try_into()?) })
    }
}

impl Answering for Numbers {
    type Answer = Vec<u64>;
}

/// Each caller receives the result of its own command, whichever member leads.
#[tokio::test(flavor = "multi_thread")]
async fn each_caller_receives_the_result_of_its_command() {
    let (id, key) = (NetworkId::random(), GroupKey::random());
    let nodes: [_; 3] = isolated_nodes(id).await;
    discover_all(&nodes).await;
    let groups = nodes.each_ref().map(|node| join_with(node, key, Numbers::default()));
    soon(groups[0].when().online()).await;
    let calls = (0..300).map(|n: usize| {
        let wanted = (n % 4 + 1) as Wanted;
        let call = groups[n % 3].call(wanted);
        async move { (wanted, soon(call).await.expect("the command commits")) }
    });
    let mut all = join_all(calls).await;
    all.sort_unstable_by_key(|(_, (index, _))| *index);
    let mut next = 0;
    for (place, (wanted, (index, given))) in all.into_iter().enumerate() {
        assert_eq!(index, Index(place as u64 + 1));
        assert_eq!(given, (next..next + u64::from(wanted)).collect::<Vec<_>>());
        next += u64::from(wanted);
    }
    let unheard = soon(groups[1].call(0)).await.expect_err("the state machine sets no result");
    assert!(matches!(unheard, CallError::Unheard(Index(301))), "{unheard}");
}

/// A state machine that sets no result responds with `()`.
#[tokio::test(flavor = "multi_thread")]
async fn a_command_without_a_result_returns_unit() {
    let node = node(NetworkId::random(), no_auto_bootstrap()).await;
    let group = join_fast(&node, GroupKey::random(), Counter::default());
    let (index, ()) = soon(group.call(5)).await.expect("the command commits");
    assert_eq!((index, value(&group).await), (Index(1), 5));
}
