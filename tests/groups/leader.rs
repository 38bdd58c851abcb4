//! Tests leader election.

use futures::future::join_all;
use mosaik::*;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    counter::{Counter, join_fast, leader_of, online, value},
    nodes,
};

#[tokio::test(flavor = "multi_thread")]
async fn is_elected() -> anyhow::Result<()> {
    let nodes = nodes::<3>().await;
    let key = GroupKey::random();
    let mut groups = Vec::from_iter(nodes.iter().map(|it| join_fast(it, key, Counter::default())));
    online(&groups).await;
    // Members that connected late may each have bootstrapped a cluster.
    let is_agreed = |groups: &[Group<Counter>]| {
        groups.iter().all(|group| group.leader() == groups[0].leader())
            && groups.iter().filter(|group| group.is_leader()).count() == 1
    };
    eventually(|| is_agreed(&groups)).await;
    soon(groups[0].execute(1)).await?;
    join_all(groups.iter().map(|group| soon(group.when().redundant()))).await;

    // The others elect a successor, which has the write.
    drop(groups.remove(leader_of(&groups).await));
    eventually(|| is_agreed(&groups)).await;
    soon(groups[0].execute(2)).await?;
    assert_eq!(value(&groups[0]).await, 3);
    Ok(())
}
