//! The replicated counter that most group tests use, and helpers for joining and watching groups.

use std::{iter::repeat_with, path::Path, time::Duration};

use futures::future::join_all;
use mosaik::{
    groups::{
        ApplyContext, Blocked, ConsensusConfig, GroupBuilder, LeadershipPreference, StateMachine,
        Status, StoreFault,
    },
    *,
};
use mosaik_testkit::soon;

use super::nodes;

/// Fills in a `StateMachine` whose query is `()`, given its kind of state sync and its name.
macro_rules! machine {
    ($sync:ident, $name:literal) => {
        type Query = ();
        type StateSync = mosaik::groups::$sync<Self>;

        fn signature(&self) -> mosaik::UniqueId {
            mosaik::UniqueId::from($name)
        }

        fn state_sync(&self) -> Self::StateSync {
            Default::default()
        }
    };
}
#[allow(unused_imports, reason = "each test binary uses only some of these items")]
pub(crate) use machine;

/// A state machine that adds numbers. Setting `observes` makes its handle read-only.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counter {
    pub(crate) value: i64,
    pub(crate) observes: bool,
}

impl StateMachine for Counter {
    type Command = i64;
    type QueryResult = i64;
    machine!(LogReplaySync, "counter");

    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        self.value = self.value.wrapping_add(by);
    }

    fn query(&self, (): ()) -> i64 {
        self.value
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self { value: 0, ..self.clone() })
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        if self.observes { LeadershipPreference::Observer } else { LeadershipPreference::Normal }
    }
}

/// Joins all these nodes to one new counter group.
pub(crate) fn counters(nodes: &[Network]) -> Vec<Group<Counter>> {
    new_group(nodes, repeat_with(Counter::default))
}

/// Joins all these nodes to one new group, each with the next of these state machines.
pub(crate) fn new_group<M: StateMachine>(
    nodes: &[Network],
    machines: impl IntoIterator<Item = M>,
) -> Vec<Group<M>> {
    let key = GroupKey::random();
    nodes.iter().zip(machines).map(|(node, machine)| join_with(node, key, machine)).collect()
}

/// Starts `N` connected nodes with one counter group, and waits until all members are online.
pub(crate) async fn online_counters<const N: usize>() -> ([Network; N], Vec<Group<Counter>>) {
    online_group().await
}

/// Starts `N` connected nodes with one group, and waits until all members are online.
pub(crate) async fn online_group<M: StateMachine + Default, const N: usize>()
-> ([Network; N], Vec<Group<M>>) {
    let nodes = nodes().await;
    let groups = new_group(&nodes, repeat_with(M::default));
    online(&groups).await;
    (nodes, groups)
}

/// Returns the builder of a group member with this state machine.
pub(crate) fn member<M: StateMachine>(
    node: &driver::Network,
    key: GroupKey,
    machine: M,
) -> GroupBuilder<'_, M> {
    node.groups().with_key(key).with_state_machine(machine)
}

/// Joins a node to the counter group with this key.
pub(crate) fn join(node: &driver::Network, key: GroupKey) -> Group<Counter> {
    join_with(node, key, Counter::default())
}

/// Joins a group with this state machine and default settings.
pub(crate) fn join_with<M: StateMachine>(
    node: &driver::Network,
    key: GroupKey,
    machine: M,
) -> Group<M> {
    member(node, key, machine).join()
}

/// Joins a group with [`fast_elections`].
pub(crate) fn join_fast<M: StateMachine>(
    node: &driver::Network,
    key: GroupKey,
    machine: M,
) -> Group<M> {
    member(node, key, machine).with_consensus_config(fast_elections()).join()
}

/// Joins a counter group with [`fast_elections`] and its storage in `dir`.
pub(crate) fn join_durable(node: &driver::Network, key: GroupKey, dir: &Path) -> Group<Counter> {
    let builder = member(node, key, Counter::default());
    builder.with_data_dir(dir).with_consensus_config(fast_elections()).join()
}

/// Waits until all these members are online.
pub(crate) async fn online<M: StateMachine>(groups: &[Group<M>]) {
    join_all(groups.iter().map(|group| soon(group.when().online()))).await;
}

/// Waits until a member's status meets a condition.
#[track_caller]
pub(crate) fn status_where<M: StateMachine>(
    group: &Group<M>,
    holds: impl Fn(&Status) -> bool + Send + Sync + Unpin + 'static,
) -> impl Future<Output = ()> {
    soon(group.when().status_is(move |status| holds(status).then_some(())))
}

/// Waits until a member's storage fails, and returns the fault.
#[track_caller]
pub(crate) fn store_fault<M: StateMachine>(group: &Group<M>) -> impl Future<Output = StoreFault> {
    soon(group.when().status_is(|status| match &status.blocked {
        Some(Blocked::StoreFailed(fault)) => Some(fault.clone()),
        _ => None,
    }))
}

/// Returns timing that elects a leader within a second, for members that start alone or lose all
/// peers at once.
pub(crate) fn fast_elections() -> ConsensusConfig {
    ConsensusConfig {
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_millis(600),
        election_timeout_jitter: Duration::from_millis(200),
        bootstrap_delay: Duration::from_millis(100),
        ..ConsensusConfig::default()
    }
}

/// The value that this member has applied.
pub(crate) async fn value(group: &Group<Counter>) -> i64 {
    soon(group.query((), Weak)).await.expect("weak queries are local").into()
}

/// Waits for a leader among these members and returns its index.
pub(crate) async fn leader_of(groups: &[Group<Counter>]) -> usize {
    let all = groups.iter().map(|group| Box::pin(soon(group.when().is_leader())));
    futures::future::select_all(all).await.1
}
