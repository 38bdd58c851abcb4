//! Helpers that start nodes and run the CLI in a temporary directory.

use std::{
    env,
    io::{BufRead, BufReader, Lines},
    net::SocketAddr,
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use mosaik::{
    Network,
    discovery::Config,
    driver::{self, Launch, NetworkBuilder, book::Books},
    inspect::Inspection,
};
use mosaik_testkit::TempDir;
use serde_json::Value;

/// The timeout for anything that a test expects to happen.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// An isolated test host: a temporary working directory with its own registry of local nodes.
pub(crate) struct Host(pub(crate) TempDir);

/// The exit code and output of a finished CLI process.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// A running CLI process, which is killed on drop.
pub(crate) struct Running(pub(crate) Child, Lines<BufReader<ChildStdout>>);

impl Host {
    pub(crate) fn new() -> Self {
        Self(TempDir::new())
    }

    /// Returns a builder for a node in the network `shop`, with inspection on and discovery off.
    pub(crate) fn builder<L: Launch>(&self, name: &str) -> NetworkBuilder<L> {
        NetworkBuilder::new("shop")
            .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
            .with_books(Books::with_host_dir(self.0.join("book")))
            .with_discovery(Config::builder().no_auto_bootstrap())
            .with_inspection(Inspection::anybody().named(name).with_labels(["shop"]))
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
        command
            .current_dir(self.0.path())
            .env_clear()
            .env("MOSAIK_RUNTIME_DIR", self.0.join("book"));
        command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
        for word in words.split_whitespace() {
            match word.split_once('=').filter(|_| word.starts_with("MOSAIK_")) {
                Some((name, value)) => command.env(name, value),
                None => command.arg(word),
            };
        }
        command
    }

    pub(crate) async fn run(&self, words: &str) -> CommandOutput {
        let mut command = self.command(words);
        let output = tokio::task::spawn_blocking(move || command.output()).await;
        let output = output.expect("no panic").expect("the program runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        CommandOutput {
            code: output.status.code().expect("the process was not killed by a signal"),
            out,
            err,
        }
    }

    /// Runs the CLI repeatedly until it exits with `code` and its output contains all of `texts`.
    pub(crate) async fn expect_output(
        &self,
        words: &str,
        code: i32,
        texts: &[&str],
    ) -> CommandOutput {
        let begun = Instant::now();
        loop {
            let ran = self.run(words).await;
            let all = format!("{}{}", ran.out, ran.err);
            if ran.code == code && texts.iter().all(|text| all.contains(text)) {
                println!("$ mosaik {words}\n{all}");
                return ran;
            }
            assert!(
                ran.code != 2 && begun.elapsed() < DEADLINE,
                "`{words}` ends with {}:\n{all}",
                ran.code
            );
        }
    }

    /// Runs the CLI once, and asserts that it reports a usage error that contains `text`.
    pub(crate) async fn assert_refused(&self, words: &str, text: &str) {
        let ran = self.run(words).await;
        assert!(ran.code == 2 && ran.err.contains(text), "{words}: {ran:?}");
    }

    /// Runs the CLI with both outputs closed, and returns its exit code.
    pub(crate) fn run_with_closed_pipes(&self, words: &str) -> Option<i32> {
        let closed = || std::io::pipe().expect("a pipe").1;
        let status = self.command(words).stdout(closed()).stderr(closed()).status();
        status.expect("the program runs").code()
    }

    pub(crate) fn start(&self, words: &str) -> Running {
        let mut child =
            self.command(words).stdout(Stdio::piped()).spawn().expect("the program runs");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Running(child, lines)
    }
}

impl CommandOutput {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Running {
    pub(crate) fn line(&mut self) -> String {
        self.1.next().expect("the process is still running").expect("text")
    }

    /// Reads JSON lines until one satisfies `fits`, and returns it.
    pub(crate) fn until(&mut self, fits: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let line = serde_json::from_str(&self.line()).expect("JSON");
            if fits(&line) {
                return line;
            }
            assert!(begun.elapsed() < DEADLINE, "{line}");
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

pub(crate) async fn soon<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("the future resolves before the timeout")
}
