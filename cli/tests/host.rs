//! Helpers that start nodes and run the CLI in a temporary directory.

use std::{net::SocketAddr, process::Command, time::Duration};

use mosaik::{
    Network,
    discovery::Config,
    driver::{self, Launch, NetworkBuilder, book::Books},
    inspect::Inspection,
};
use mosaik_testkit::{
    ChildGuard, CommandOutput, Process, TempDir, eventually_async, scaled, timeout,
};
use serde_json::Value;

use crate::common::clear_env;

/// The commands on a data directory whose `--timeout` only ends a failure.
const OPERATIONS: &str = "backup compact delete groups members remove-member retire transfer yield";

/// An isolated test host: a temporary working directory with its own registry of local nodes.
pub(crate) struct Host(pub(crate) TempDir);

impl Host {
    pub(crate) fn new() -> Self {
        Self(TempDir::new())
    }

    /// Returns a builder for a node in the network `shop`, with inspection on and discovery off.
    pub(crate) fn builder<L: Launch>(&self, name: &str) -> NetworkBuilder<L> {
        self.builder_in("shop", name)
    }

    pub(crate) fn builder_in<L: Launch>(&self, network: &str, name: &str) -> NetworkBuilder<L> {
        NetworkBuilder::new(network)
            .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
            .with_books(Books::with_host_dir(self.0.join("book")))
            .with_discovery(Config::builder().no_auto_bootstrap())
            .with_inspection(Inspection::anybody().named(name).with_labels([network]))
    }

    /// Starts a node that bootstraps from `others`.
    pub(crate) async fn node(&self, name: &str, others: &[&driver::Network]) -> Network {
        let others: Vec<_> = others.iter().map(|other| other.local().addr()).collect();
        self.builder(name).with_bootstrap(others).build().await.expect("a node")
    }

    /// Builds a CLI command from `words`. Words of the form `MOSAIK_X=y` become environment
    /// variables.
    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
        clear_env(&mut command)
            .current_dir(self.0.path())
            .env("MOSAIK_RUNTIME_DIR", self.0.join("book"));
        command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
        for word in with_operation_timeout(words).split_whitespace() {
            match word.split_once('=').filter(|_| word.starts_with("MOSAIK_")) {
                Some((name, value)) => command.env(name, value),
                None => command.arg(word),
            };
        }
        command
    }

    pub(crate) async fn run(&self, words: &str) -> CommandOutput {
        let mut command = self.command(words);
        tokio::task::spawn_blocking(move || CommandOutput::of(&mut command)).await.expect(words)
    }

    /// Runs the CLI repeatedly until it exits with `code` and its output contains all of `texts`.
    pub(crate) async fn expect_output(
        &self,
        words: &str,
        code: i32,
        texts: &[&str],
    ) -> CommandOutput {
        eventually_async(async || {
            let ran = self.run(words).await;
            let report = format!("$ mosaik {words}\n{}{}exit code {}", ran.out, ran.err, ran.code);
            if is_expected(&ran, code, texts) {
                println!("{report}");
                return Ok(ran);
            }
            assert!(ran.code != 2, "{report}");
            Err(report)
        })
        .await
    }

    /// Asserts that a command fails with `code` and `texts` when its `--timeout` expires. It must
    /// never succeed, but may fail in another way if the timeout is too short for a busy machine.
    #[cfg(unix)]
    #[track_caller]
    pub(crate) fn assert_times_out(&self, words: &str, code: i32, texts: &[&str]) {
        for limit in growing_timeouts() {
            let ran = CommandOutput::of(&mut self.command(&format!("{words} --timeout {limit}")));
            if is_expected(&ran, code, texts) {
                return;
            }
            println!("$ mosaik {words} --timeout {limit}\n{ran:?}");
            assert_ne!(ran.code, 0);
        }
        panic!("`{words}` does not end with {code} and {texts:?}");
    }

    /// Runs the CLI once, and asserts that it reports a usage error that contains `text`.
    pub(crate) async fn assert_refused(&self, words: &str, text: &str) {
        let ran = self.run(words).await;
        assert!(ran.code == 2 && ran.err.contains(text), "{words}: {ran:?}");
    }

    /// Runs the CLI with both outputs closed, and returns its exit code.
    pub(crate) fn run_with_closed_pipes(&self, words: &str) -> Option<i32> {
        let closed = || std::io::pipe().expect("a pipe").1;
        let child = ChildGuard::spawn(self.command(words).stdout(closed()).stderr(closed()));
        child.expect("the program runs").exited().code()
    }

    pub(crate) fn start(&self, words: &str) -> Process {
        Process::start(words, &mut self.command(words))
    }
}

/// Reads JSON lines until one satisfies `fits`, and returns it.
#[track_caller]
pub(crate) fn next_json(process: &Process, fits: impl Fn(&Value) -> bool) -> Value {
    process.find_next("a JSON line", |line| {
        Some(serde_json::from_str(line).expect(line)).filter(&fits)
    })
}

/// Formats a duration as an argument of the CLI.
pub(crate) fn duration_arg(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

/// Gives a command on a data directory a `--timeout` that only detects a hang, unless it has one.
pub(crate) fn with_operation_timeout(words: &str) -> String {
    let name = words.split_whitespace().next().unwrap_or_default();
    let limit = match name {
        _ if words.contains("--timeout") => return words.into(),
        // `recover` lets its timeout expire to confirm that there is no quorum, so it keeps its default.
        "recover" => scaled(Duration::from_secs(15)),
        _ if OPERATIONS.split(' ').any(|it| it == name) => timeout(),
        _ => return words.into(),
    };
    words.replacen(name, &format!("{name} --timeout {}", duration_arg(limit)), 1)
}

/// Does the same for each call of `mosaik` in a line of a shell.
#[cfg(target_os = "linux")]
pub(crate) fn with_operation_timeouts(script: &str) -> String {
    if script.contains("--timeout") {
        return script.into();
    }
    let mut parts = script.split("mosaik ");
    let start = parts.next().map(str::to_owned);
    Vec::from_iter(start.into_iter().chain(parts.map(with_operation_timeout))).join("mosaik ")
}

/// Returns doubling values for a `--timeout` that has to expire, but also limits earlier steps.
#[cfg(unix)]
pub(crate) fn growing_timeouts() -> impl Iterator<Item = String> {
    let limits = (0..).map(|doublings| Duration::from_secs(1 << doublings));
    limits.take_while(|limit| *limit < timeout() / 2).map(duration_arg)
}

/// Returns false, and reports the test as skipped, if a program is missing.
#[cfg(unix)]
pub(crate) fn has_programs(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let exists = |program| std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
    let missing = programs.iter().find(|program| !exists(**program));
    missing.inspect(|it| mosaik_testkit::skip(format!("`{it}` is not on PATH"))).is_none()
}

fn is_expected(ran: &CommandOutput, code: i32, texts: &[&str]) -> bool {
    ran.code == code && texts.iter().all(|text| ran.out.contains(text) || ran.err.contains(text))
}
