//! Raft groups with a state machine of the program.

use futures::future::join_all;
use mosaik::{
    groups::{ApplyContext, Index, LogReplaySync, StateMachine},
    *,
};
use mosaik_testkit::{eventually_async, soon};

use crate::nodes::connected;

#[derive(Debug, Default)]
struct Sum(u64);

impl StateMachine for Sum {
    type Command = u64;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        id!("sum")
    }

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }

    fn apply(&mut self, number: u64, _: &dyn ApplyContext) {
        self.0 += number;
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[tokio::test]
async fn every_member_applies_the_commands_of_all() -> anyhow::Result<()> {
    let nodes = connected::<3>().await;
    let key = GroupKey::random();
    let members = nodes.each_ref().map(|node| {
        node.groups().with_key(key).with_founders(3).with_state_machine(Sum::default()).join()
    });
    for (member, number) in members.iter().zip([1, 10, 100]) {
        soon(member.when().online()).await;
        soon(member.execute(number)).await?;
    }
    for member in &members {
        let sum = eventually_async(async || member.query((), Strong).await).await;
        assert_eq!(*sum, 111);
    }
    Ok(())
}

#[tokio::test]
async fn members_run_a_singleton_in_turn_with_rising_tokens() {
    let nodes = connected::<2>().await;
    let key = GroupKey::random();
    let tokens = std::sync::Mutex::new(Vec::new());
    let work = async |token: Index| tokens.lock().expect("no task panics").push(token);
    let members = nodes.iter().map(|node| node.groups().with_key(key).with_founders(2));
    soon(join_all(members.map(|member| member.singleton(&work)))).await;

    let tokens = tokens.into_inner().expect("no task panics");
    assert!(matches!(tokens[..], [first, second] if first < second), "{tokens:?}");
}
