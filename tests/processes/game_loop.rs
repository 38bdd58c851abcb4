//! The game-loop example on mio, with two voters on tokio, as real processes that are killed.

use std::net::SocketAddr;

use mosaik_testkit::{Process, RuntimeDir, TempDir, reserved_addr};

/// The directories and addresses of two servers and two games.
struct Deployment {
    dirs: TempDir,
    runtime: RuntimeDir,
    addrs: [SocketAddr; 4],
}

impl Deployment {
    fn start(&self, example: &str, member: usize, flags: &[&str]) -> Process {
        let dir = self.dirs.path().join(member.to_string());
        let addr = self.addrs[member].to_string();
        let seeds = format!("{},{}", self.addrs[0], self.addrs[1]);
        let args = [&[dir.to_str().expect("a UTF-8 path"), &addr, &seeds], flags].concat();
        self.runtime.start_example(example, &args)
    }
}

fn score(line: &str) -> Option<u64> {
    line.strip_prefix("score ")?.split(',').next()?.parse().ok()
}

/// Returns the highest score that a process has printed.
fn latest_score(process: &Process) -> u64 {
    process.lines().iter().filter_map(|line| score(line)).max().expect("a score")
}

fn wait_for_score(process: &Process, at_least: u64) {
    process.find_next("a higher score", |line| score(line).filter(|score| *score >= at_least));
}

fn assert_one_thread(process: &Process) {
    if cfg!(target_os = "linux") {
        let threads = std::fs::read_dir(format!("/proc/{}/task", process.pid()))
            .expect("the process is running");
        assert_eq!(threads.count(), 1);
    }
}

#[test]
fn a_loop_on_mio_uses_a_stream_a_call_and_a_durable_map_across_kills() {
    let addrs = std::array::from_fn(|_| reserved_addr());
    let deployment = Deployment { dirs: TempDir::new(), runtime: RuntimeDir::new(), addrs };
    let mut first = deployment.start("game_server", 0, &[]);
    let second = deployment.start("game_server", 1, &[]);
    let mut game = deployment.start("game_loop", 2, &["--no-threads"]);
    // Each point is an item of the stream and a write, and the level is the result of a call.
    game.wait_for_line("score 10, level 1");
    assert_one_thread(&game);
    wait_for_score(&first, 10);

    // From now on, no write commits without the game's vote.
    first.kill();
    let goal = latest_score(&game) + 3;
    wait_for_score(&game, goal);
    wait_for_score(&second, goal);
    assert_one_thread(&game);

    game.kill();
    let acknowledged = latest_score(&game);
    let game = deployment.start("game_loop", 2, &[]);
    let resumed = game.find_next("a score", score);
    assert!(resumed > acknowledged, "the score fell from {acknowledged} to {resumed}");

    // Two games never save the same score, which would lose a point.
    let other = deployment.start("game_loop", 3, &[]);
    let goal = other.find_next("a score", score) + 8;
    let [ours, theirs] = [&game, &other].map(|game| {
        wait_for_score(game, goal);
        game.lines().iter().filter_map(|line| score(line)).collect::<Vec<_>>()
    });
    assert!(ours.iter().all(|score| !theirs.contains(score)), "{ours:?} and {theirs:?}");
}

#[test]
fn the_game_loop_stays_short() {
    let lines = include_str!("../../examples/game_loop.rs").lines().count();
    assert!(lines <= 60, "the example has {lines} lines");
}
