//! Tests that members detect diverged replicas.

use mosaik_driver::groups::{Group, GroupKey, LogReplaySync, Notice};
use mosaik_driver_tokio::Network;
use mosaik_proto::{
    NetworkId,
    collections::{Blob, sequence, table},
    limits,
};
use mosaik_testkit::soon;

use super::*;
use crate::content::{map::Entries, vector::VecContent};

/// The index of the command that the faulty member applies incorrectly.
const FAULTY_INDEX: Index = Index(9);

/// A replica with an optional injected fault.
struct Member<C: Content> {
    replica: Replica<C>,
    fault: Option<fn(&mut C::Command)>,
}

impl<C: Content> StateMachine for Member<C> {
    type Command = C::Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.replica.signature()
    }

    fn apply(&mut self, mut command: C::Command, context: &dyn ApplyContext) {
        if let Some(fault) = self.fault.filter(|_| context.index() == FAULTY_INDEX) {
            fault(&mut command);
        }
        self.replica.apply(command, context);
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn digest(&self) -> Option<Digest> {
        self.replica.digest()
    }
}

/// Applies the same commands on three members, one of them faulty, and waits for the divergence
/// notice.
async fn detects_divergence<C: Content>(
    command: impl Fn(u64) -> C::Command,
    fault: fn(&mut C::Command),
) {
    let id = NetworkId::random();
    let mut nodes = Vec::new();
    for _ in 0..3 {
        nodes.push(Network::new(id).await.expect("a node"));
    }
    let first = nodes[0].local().addr();
    for node in &nodes[1..] {
        node.discovery().sync_with(first.clone()).await.expect("the peer is reachable");
    }
    let join = |(node, faulty): (&Network, bool)| -> Group<Member<C>> {
        let replica = Replica::new(true, 0, [0; 8]);
        let member = Member { replica, fault: faulty.then_some(fault) };
        node.groups().with_key(GroupKey::from_secret("shared")).with_state_machine(member).join()
    };
    let groups: Vec<_> = nodes.iter().zip([false, true, false]).map(join).collect();
    let mut notices = groups[1].notices();
    // Until the first write there is one voter, whose state would win even if it is the faulty one.
    groups[0].execute(command(0)).await.expect("the command commits");
    groups[1].when().redundant().await;
    let count = limits::DIGEST_EVERY + 10;
    let written =
        groups[0].execute_many((1..count).map(&command)).await.expect("the command commits");
    for group in &groups {
        group.when().committed().reaches(*written.end()).await;
    }
    // Digests are compared after the next command.
    groups[0].execute(command(0)).await.expect("the command commits");
    while !matches!(notices.recv().await, Ok(Notice::Diverged { .. })) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_map_value_is_detected() {
    let command = |at: u64| {
        let key = Blob::from(&at.to_be_bytes()[..]);
        table::Command::Insert(vec![(key, "value".into())])
    };
    let fault = |command: &mut table::Command| {
        if let table::Command::Insert(pairs) = command {
            pairs[0].1 = "valve".into();
        }
    };
    soon(detects_divergence::<Entries<u64, String>>(command, fault)).await;
}

/// The replicas have the same values in a different order.
#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_vector_order_is_detected() {
    let command = |at: u64| match at {
        8 => sequence::Command::Swap(1, 2),
        _ => sequence::Command::Extend(vec![Blob::from(&at.to_be_bytes()[..])]),
    };
    let fault = |command: &mut sequence::Command| *command = sequence::Command::Swap(1, 3);
    soon(detects_divergence::<VecContent<u64>>(command, fault)).await;
}
