//! Nodes to be watched, and the program that watches them.

use std::{
    env, fs,
    io::{BufRead, BufReader, Lines},
    net::SocketAddr,
    path::PathBuf,
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use mosaik::{
    Network, UniqueId,
    discovery::Config,
    driver::{self, Launch, NetworkBuilder, book::Books},
    inspect::Inspection,
};
use serde_json::Value;

/// The time after which something that must happen counts as missing.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A host of its own: a directory with an address book, in which the program runs.
pub(crate) struct Host(pub(crate) PathBuf);

/// The outcome of one run of the program.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// A run of the program that goes on until this is dropped.
pub(crate) struct Running(pub(crate) Child, Lines<BufReader<ChildStdout>>);

impl Host {
    pub(crate) fn new() -> Self {
        let path = env::temp_dir().join(format!("mosaik-cli-{}", UniqueId::random()));
        fs::create_dir_all(&path).expect("a directory");
        Self(path)
    }

    /// A node of the network `shop` that anybody may inspect, and that meets nobody by itself.
    pub(crate) fn builder<L: Launch>(&self, name: &str) -> NetworkBuilder<L> {
        NetworkBuilder::new("shop")
            .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
            .with_books(Books::with_host_dir(self.0.join("book")))
            .with_discovery(Config::builder().no_auto_bootstrap())
            .with_inspection(Inspection::anybody().named(name).with_labels(["shop"]))
    }

    /// Starts a node that begins with these others.
    pub(crate) async fn node(&self, name: &str, others: &[&driver::Network]) -> Network {
        let others: Vec<_> = others.iter().map(|other| other.local().addr()).collect();
        self.builder(name).with_bootstrap(others).build().await.expect("a node")
    }

    /// The program with these words; those of the form `MOSAIK_X=y` are its environment.
    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
        command.current_dir(&self.0).env_clear().env("MOSAIK_RUNTIME_DIR", self.0.join("book"));
        command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
        for word in words.split_whitespace() {
            match word.split_once('=').filter(|_| word.starts_with("MOSAIK_")) {
                Some((name, value)) => command.env(name, value),
                None => command.arg(word),
            };
        }
        command
    }

    pub(crate) async fn run(&self, words: &str) -> Ran {
        let mut command = self.command(words);
        let output = tokio::task::spawn_blocking(move || command.output()).await;
        let output = output.expect("no panic").expect("the program runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        Ran { code: output.status.code().expect("no signal"), out, err }
    }

    /// Runs the program until it ends with this code, having said all of these texts.
    pub(crate) async fn says(&self, words: &str, code: i32, texts: &[&str]) -> Ran {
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

    pub(crate) fn start(&self, words: &str) -> Running {
        let mut child =
            self.command(words).stdout(Stdio::piped()).spawn().expect("the program runs");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Running(child, lines)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}

impl Ran {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Running {
    pub(crate) fn line(&mut self) -> String {
        self.1.next().expect("the program goes on").expect("text")
    }

    /// The next line of JSON that fits.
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
    tokio::time::timeout(DEADLINE, future).await.expect("it happens in time")
}
