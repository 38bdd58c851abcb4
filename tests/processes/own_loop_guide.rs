//! The programs of the guide to one's own loop, which are run twice at once, stopped and killed.

use std::{fs, process::Command, time::Duration};

use mosaik::{Network, UniqueId, collections::Counter, driver::book::Books};
use mosaik_testkit::{Process, RuntimeDir, TempDir, blocking::soon, example};

/// Returns the points of a game's own that a line shows as saved.
fn saved(line: &str) -> Option<i64> {
    line.split_once("of which ")?.1.split(' ').next()?.parse().ok()
}

/// Lets a game quit, and returns the points that it has earned.
fn quit(game: &mut Process) -> i64 {
    game.say("quit");
    let earned = game.find_next("its points", |line| line.strip_prefix("earned ")?.parse().ok());
    assert!(game.exited().success());
    earned
}

/// A server that stores the score, and another that sends moves.
struct Servers {
    score: Counter,
    storage: Network,
    sender: Network,
    runtime: RuntimeDir,
    home: TempDir,
    _tokio: tokio::runtime::Runtime,
}

impl Servers {
    fn start() -> Self {
        let home = TempDir::new();
        let secret = home.path().join("secret");
        fs::write(&secret, UniqueId::random().to_string()).expect("a writable directory");
        let tokio = tokio::runtime::Runtime::new().expect("a runtime");
        let node = || {
            let node = Network::builder("game").with_secret_file(&secret);
            node.with_books(Books::isolated()).with_addresses(([127, 0, 0, 1], 0))
        };
        let sender = tokio.block_on(node().build()).expect("a node");
        let storage = node().with_bootstrap(sender.local().addr().to_string());
        let storage = tokio.block_on(storage.build()).expect("a node");
        let score = Counter::new(&storage, "score");
        let moves = sender.streams().producer::<u64>().with_stream_id("moves");
        let moves = moves.build().expect("a producer");
        tokio.spawn(async move {
            while moves.send(1).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        Self { score, storage, sender, runtime: RuntimeDir::new(), home, _tokio: tokio }
    }

    /// Starts a game, and waits until it has saved points.
    fn play(&self, program: &str) -> Process {
        let mut command = Command::new(example(program));
        command.current_dir(self.home.path()).arg(self.sender.local().addr().to_string());
        let game = self.runtime.start(program, &mut command);
        game.find_next("saved points", saved);
        game
    }
}

fn assert_keeps_the_score(program: &str) {
    let servers = Servers::start();
    let play = || servers.play(program);
    // A write shows that the only server still has a quorum.
    let total = || soon(servers.score.add(0)).expect("a quorum").1;

    let earned: i64 = [play(), play()].iter_mut().map(quit).sum();
    assert_eq!(total(), earned);

    let mut killed = play();
    killed.kill();
    let shown = killed.lines().iter().filter_map(|line| saved(line)).max().expect("saved points");
    let later = quit(&mut play());
    assert!(total() >= earned + shown + later);
}

/// The order of the game's lines shows that it waits for no save, so the test needs no clock.
fn assert_outlasts_an_outage(program: &str) {
    let servers = Servers::start();
    let mut game = servers.play(program);
    soon(servers.storage.shutdown_within(Duration::ZERO));
    let status = |line: &&String| line.starts_with("playing");
    let before = game.lines().iter().filter(status).count();
    game.find("more ticks", |lines| lines.iter().filter(status).nth(before + 2).map(drop));
    soon(servers.sender.shutdown_within(Duration::ZERO));
    let earned = quit(&mut game);

    let output = game.finish().out;
    let failures =
        Vec::from_iter(output.lines().filter_map(|it| it.strip_prefix("could not save ")));
    assert!(!failures.is_empty(), "{output}");
    // A save that the game had waited for would have ended with its timeout.
    let is_cut_short = |line: &&str| line.contains("shut down") || line.contains("may have been");
    assert!(failures.iter().all(is_cut_short), "{output}");
    assert!(output.find("earned") < output.find("could not save"), "{output}");
    let points = |line: &&str| line.split(' ').next()?.parse::<i64>().ok();
    let unsaved: i64 = failures.iter().filter_map(points).sum();
    assert_eq!(output.lines().filter_map(saved).max(), Some(earned - unsaved), "{output}");
}

#[test]
fn the_game_on_mio_runs_and_quits_without_its_servers() {
    assert_outlasts_an_outage("own_loop_mio");
}

#[test]
#[cfg(feature = "smol")]
fn the_game_on_smol_runs_and_quits_without_its_servers() {
    assert_outlasts_an_outage("own_loop_smol");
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
