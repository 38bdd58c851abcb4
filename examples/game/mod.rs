//! The game that `own_loop_mio` and `own_loop_smol` play:
//! each move is worth points, and a line of input quits.

use std::{
    fmt::Display,
    io,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use mosaik::collections::Version;

const TICK: Duration = Duration::from_millis(16);

pub(crate) struct Game {
    input: JoinHandle<()>,
    next_tick: Instant,
    earned: i64,
    taken: i64,
    has_quit: bool,
}

impl Game {
    pub(crate) fn new() -> Self {
        let input = thread::spawn(|| drop(io::stdin().read_line(&mut String::new())));
        Self { input, next_tick: Instant::now(), earned: 0, taken: 0, has_quit: false }
    }

    pub(crate) fn until_tick(&self) -> Duration {
        self.next_tick.saturating_duration_since(Instant::now())
    }

    pub(crate) const fn apply(&mut self, points: u64) {
        if !self.has_quit {
            self.earned = self.earned.saturating_add_unsigned(points);
        }
    }

    pub(crate) fn tick(&mut self) {
        if self.until_tick().is_zero() {
            self.next_tick = Instant::now() + TICK;
        }
        if !self.has_quit && self.input.is_finished() {
            self.has_quit = true;
            println!("earned {}", self.earned);
        }
    }

    /// Returns the points since the last call, if there are any.
    pub(crate) fn take_points(&mut self) -> Option<i64> {
        let points = self.earned - std::mem::replace(&mut self.taken, self.earned);
        (points > 0).then_some(points)
    }

    pub(crate) fn show(&self, saved: Result<(Version, i64), impl Display>) {
        match saved {
            Ok((_, score)) => println!("score {score}, of which {} in this game", self.taken),
            Err(error) => println!("not saved: {error}"),
        }
    }

    pub(crate) const fn has_quit(&self) -> bool {
        self.has_quit
    }
}
