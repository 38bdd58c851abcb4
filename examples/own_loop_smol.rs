//! The second program of `docs/guides/own-loop.md`. Its argument is the address of a server that
//! sends moves and stores the score. Enter quits.

mod game;

use mosaik::{Wait, prelude::*, smol::Network};

use self::game::Game;

fn main() -> anyhow::Result<()> {
    let seed = std::env::args().nth(1).unwrap_or_else(|| "seed.example:4400".into());
    let builder = Network::builder("game").with_secret_file("secret");
    let network = builder.with_bootstrap(seed).build().wait()?;
    let mut moves = network.streams().consume::<u64>();
    let config = CollectionConfig::default().non_voting();
    let score = Counter::new_with_config(&network, "score", config);

    let mut game = Game::new();
    while !game.has_quit() {
        std::thread::sleep(game.until_tick());
        while let Ok(step) = moves.try_recv() {
            game.apply(step);
        }
        game.tick();
        if let Some(points) = game.take_points() {
            game.show(score.add(points).wait());
        }
    }
    network.shutdown().wait();
    Ok(())
}
