//! The second program of `docs/guides/own-loop.md`. Its argument is the address of a server that
//! sends moves and stores the score. Enter quits.

mod game;

use std::time::Duration;

use mosaik::{Wait, futures::FutureExt, prelude::*, smol::Network};

use self::game::Game;

fn main() -> anyhow::Result<()> {
    let seed = std::env::args().nth(1).unwrap_or_else(|| "seed.example:4400".into());
    let builder = Network::builder("game").with_secret_file("secret");
    let network = builder.with_bootstrap(seed).build().wait()?;
    let mut moves = network.streams().consumer::<u64>().with_stream_id("moves").build();
    let config = CollectionConfig::default().non_voting();
    let score = Counter::new_with_config(&network, "score", config);

    let mut game = Game::new();
    let mut saving = None;
    while !game.has_quit() {
        std::thread::sleep(game.until_tick());
        while let Ok(step) = moves.try_recv() {
            game.apply(step);
        }
        game.tick();
        if let Some(result) = saving.as_mut().and_then(FutureExt::now_or_never) {
            game.show(result);
            saving = None;
        }
        if saving.is_none() {
            saving = game.take_points().map(|points| score.add(points));
        }
    }
    let last = game.take_points().map(|points| score.add(points));
    network.shutdown_within(Duration::from_secs(2)).wait();
    for save in saving.into_iter().chain(last) {
        game.show(save.wait());
    }
    Ok(())
}
