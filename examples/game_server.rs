//! A server on tokio for `game_loop.rs`. It sends moves, computes levels and stores the scores.
//!
//! Start two servers and the game, each in its own terminal:
//!
//! ```text
//! cargo run --example game_server -- data/a 127.0.0.1:4401 127.0.0.1:4401,127.0.0.1:4402
//! cargo run --example game_server -- data/b 127.0.0.1:4402 127.0.0.1:4401,127.0.0.1:4402
//! cargo run --example game_loop -- data/game 127.0.0.1:4403 127.0.0.1:4401,127.0.0.1:4402
//! ```
//!
//! All three vote on the map of scores, so any one can be killed and restarted. With `--no-threads`
//! as its last argument, the game has a single thread. On several hosts, set `MOSAIK_SECRET_FILE` on all.

use std::{net::SocketAddr, time::Duration};

use mosaik::prelude::*;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, addr, seeds] = &args[..] else { anyhow::bail!("give DIR ADDR SEEDS") };
    let network = Network::builder("game")
        .with_data_dir(dir)
        .with_addresses(addr.parse::<SocketAddr>()?)
        .with_bootstrap(seeds.as_str())
        .with_founders(3)
        .build()
        .await?;
    let moves = network.streams().producer::<u64>().with_stream_id("moves").build()?;
    let scores = Map::<String, u64>::new(&network, "scores");
    let level = |score: u64, _| async move { Ok::<_, ()>(score / 10) };
    let _handler = network.functions().handler().with_function_id("level").serve(level)?;

    let mut shown = None;
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        // While no game is running, the move is dropped.
        let _ = moves.try_send(1);
        // The map is not loaded until all three programs have started.
        let Ok(score) = scores.try_get("ada") else { continue };
        if let Some(score) = score.filter(|_| score != shown) {
            println!("score {score}");
        }
        shown = score;
    }
}
