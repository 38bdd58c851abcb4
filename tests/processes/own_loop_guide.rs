//! The programs of the guide to one's own loop, which are run twice at once, stopped and killed.

use std::{fs, process::Command, time::Duration};

use mosaik::{Network, UniqueId, collections::Counter, driver::book::Books};
use mosaik_testkit::{Process, RuntimeDir, TempDir, blocking::soon, example};

/// Returns the points of a game's own that a line shows as saved.
fn saved(line: &str) -> Option<i64> {
    line.split_once("of which ")?.1.split(' ').next()?.parse().ok()
}

/// Lets a game quit, and returns the points that it has earned.
fn quit(mut game: Process) -> i64 {
    game.say("quit");
    let earned = game.find_next("its points", |line| line.strip_prefix("earned ")?.parse().ok());
    assert!(game.exited().success());
    earned
}

fn assert_keeps_the_score(program: &str) {
    let home = TempDir::new();
    let secret = home.path().join("secret");
    fs::write(&secret, UniqueId::random().to_string()).expect("a writable directory");
    let tokio = tokio::runtime::Runtime::new().expect("a runtime");
    let server = Network::builder("game").with_secret_file(secret).with_books(Books::isolated());
    let server =
        tokio.block_on(server.with_addresses(([127, 0, 0, 1], 0)).build()).expect("a node");
    let score = Counter::new(&server, "score");
    let moves = server.streams().produce::<u64>();
    tokio.spawn(async move {
        while moves.send(1).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let runtime = RuntimeDir::new();
    let play = || {
        let mut command = Command::new(example(program));
        command.current_dir(home.path()).arg(server.local().addr().to_string());
        let game = runtime.start(program, &mut command);
        game.find_next("saved points", saved);
        game
    };
    // A write shows that the only server still has a quorum.
    let total = || soon(score.add(0)).expect("a quorum").1;

    let earned: i64 = [play(), play()].into_iter().map(quit).sum();
    assert_eq!(total(), earned);

    let mut killed = play();
    killed.kill();
    let shown = killed.lines().iter().filter_map(|line| saved(line)).max().expect("saved points");
    let later = quit(play());
    assert!(total() >= earned + shown + later);
}

#[test]
fn the_game_on_mio_keeps_the_score() {
    assert_keeps_the_score("own_loop_mio");
}

#[test]
#[cfg(feature = "smol")]
fn the_game_on_smol_keeps_the_score() {
    assert_keeps_the_score("own_loop_smol");
}

#[test]
fn the_examples_are_what_the_guide_shows() {
    let guide = include_str!("../../docs/guides/own-loop.md");
    let examples = [
        include_str!("../../examples/own_loop_mio.rs"),
        include_str!("../../examples/own_loop_smol.rs"),
    ];
    assert_eq!(guide.matches("fn main").count(), examples.len());
    for example in examples {
        let (_, main) = example.split_once("fn main").unwrap();
        assert!(guide.contains(main), "{main}");
    }
}
