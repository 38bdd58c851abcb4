//! The `tracing` subscriber of the test binary. It records warnings for tests to check, and prints
//! the nodes' logs if `TEST_TRACE` is `on` or names a level.

use std::{env, io, sync::Mutex};

use tracing::Level;
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    fmt,
    prelude::*,
};

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

mosaik_testkit::before_main!({
    // A test that runs in a process of its own may install another subscriber.
    if !mosaik_testkit::alone::is_child() {
        let record = fmt::layer().with_ansi(false).with_writer(|| Recorder);
        let print = fmt::layer().with_writer(io::stderr);
        // The simulator's span would be formatted at every poll.
        let recorded =
            Targets::new().with_default(Level::WARN).with_target("mosaik_sim", LevelFilter::OFF);
        tracing_subscriber::registry()
            .with(record.with_filter(recorded))
            .with(print.with_filter(Targets::new().with_target("mosaik", level())))
            .init();
    }
});

/// All warnings and errors that this process has logged, one per line.
pub(crate) fn warnings() -> String {
    String::from_utf8_lossy(&LOG.lock().expect("not poisoned")).into_owned()
}

/// Records the log from level `INFO` up, for a test that runs in a process of its own.
pub(crate) fn record_info() {
    record(Level::INFO);
}

/// Records the log from this level up, for a test that runs in a process of its own.
pub(crate) fn record(level: Level) {
    fmt().with_max_level(level).with_ansi(false).with_writer(|| Recorder).init();
}

/// Returns the number of recorded log lines that contain this text.
pub(crate) fn lines(text: &str) -> usize {
    let log = LOG.lock().expect("not poisoned");
    String::from_utf8_lossy(&log).lines().filter(|line| line.contains(text)).count()
}

fn level() -> LevelFilter {
    match env::var("TEST_TRACE").unwrap_or_default().as_str() {
        "" | "0" | "false" | "off" => LevelFilter::OFF,
        "1" | "on" | "true" => LevelFilter::DEBUG,
        name => name.parse().unwrap_or(Level::DEBUG).into(),
    }
}

struct Recorder;

impl io::Write for Recorder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().expect("not poisoned").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
