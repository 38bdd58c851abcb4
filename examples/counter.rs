//! A counter that survives `kill -9`: start it, add to it, kill it, start it again.
//!
//! ```text
//! cargo run --example counter -- --data-dir data/one          # then type numbers
//! cargo run --example counter -- --data-dir data/two          # a second member; add more in the same way
//! ```
//!
//! Each line is added to the counter. When `= 42, kept by 3 voters` is printed, the new value is on
//! the disks of a majority of them. An empty line only reads. Members on one host find each other.

use std::{
    error::Error,
    io::{self, BufRead},
    path::PathBuf,
    pin::pin,
    time::Duration,
};

use mosaik::{
    groups::{ApplyContext, CommandError, LogReplaySync, QueryError, StateMachine},
    prelude::*,
};
use tokio::time::timeout;

#[derive(Debug, Default)]
struct Counter(i64);

impl StateMachine for Counter {
    type Command = i64;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        id!("mosaik.example.counter.v1")
    }

    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        self.0 = self.0.wrapping_add(by);
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Returns the value of `--data-dir`: the directory for this member's key and log.
fn data_dir() -> Result<PathBuf, String> {
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        if arg == "--data-dir" {
            return args
                .next()
                .map(PathBuf::from)
                .ok_or_else(|| "--data-dir requires a path".into());
        }
    }
    Err("usage: counter --data-dir <path>".into())
}

/// Adds to the counter. A command that is refused as offline was not submitted, so it is safe to retry.
async fn add(group: &Group<Counter>, by: i64) -> Result<(), Box<dyn Error + Send + Sync>> {
    loop {
        match group.execute(by).await {
            Err(CommandError::Offline(_)) => group.when().online().await,
            result => return Ok(result.map(drop)?),
        }
    }
}

/// Prints the counter's value after a linearizable read.
async fn show(group: &Group<Counter>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let value = loop {
        match group.query((), Consistency::Strong).await {
            // No leader answered in time, for example during an election.
            Err(QueryError::Offline(())) => group.when().online().await,
            result => break result?,
        }
    };
    println!("= {value}, kept by {} voters", group.status().voters.len());
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let network = Network::builder("counter").with_data_dir(data_dir()?).build().await?;
    let group = network
        .groups()
        .with_key(GroupKey::from_secret("the counter of the example"))
        .with_state_machine(Counter::default())
        .join();
    let mut online = pin!(group.when().online());
    while timeout(Duration::from_secs(1), &mut online).await.is_err() {
        let why = group.status().blocked.as_ref().map_or_else(String::new, ToString::to_string);
        eprintln!("waiting: {why}");
    }
    show(&group).await?;

    for line in io::stdin().lock().lines() {
        let line = line?;
        if !line.trim().is_empty() {
            match line.trim().parse() {
                Ok(by) => add(&group, by).await?,
                Err(_) => eprintln!("{line:?} is not a number"),
            }
        }
        show(&group).await?;
    }
    drop(group);
    network.shutdown().await;
    Ok(())
}
