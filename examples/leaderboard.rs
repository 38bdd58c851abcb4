//! A replicated leaderboard that keeps the ten highest scores.
//!
//! Three nodes in one process submit scores, and all end up with the same leaderboard.

use mosaik::{
    NetworkId,
    collections::{BoundedPriorityQueue, Version},
    prelude::*,
};

/// Player names ranked by points. Only the ten highest scores are kept.
type Board = BoundedPriorityQueue<u64, String, (), 10>;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let network = NetworkId::random();
    let nodes =
        [Network::new(network).await?, Network::new(network).await?, Network::new(network).await?];
    nodes[0].discovery().sync_with(nodes[1].local().addr()).await?;
    nodes[0].discovery().sync_with(nodes[2].local().addr()).await?;
    let boards = nodes.each_ref().map(|node| Board::new(node, "best players"));
    for board in &boards {
        board.when().online().await;
    }

    // Submit a hundred pseudorandom scores concurrently, spread over the nodes.
    let mut games = tokio::task::JoinSet::new();
    for player in 0..100 {
        let points = u64::from(UniqueId::from(format!("player {player}")).as_bytes()[0]);
        games.spawn(boards[player % 3].insert(points, format!("player {player}"), ()));
    }
    let mut last = Version::default();
    while let Some(game) = games.join_next().await {
        last = last.max(game??);
    }

    let here = &boards[1];
    here.when().reaches(last).await;
    for (place, (points, player, ())) in (1..).zip(here.iter_desc()) {
        println!("{place:>2}. {player:<10} {points:>3} points");
    }
    assert!(here.len() == 10 && here.min_priority() <= here.max_priority());
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}
