//! The replicated counter from the groups guide. Its value persists across runs.

use mosaik::{
    groups::{ApplyContext, Image, SnapshotMachine, SnapshotSync, StateMachine},
    prelude::*,
};

#[derive(Default)]
struct Counter(i64);

impl StateMachine for Counter {
    type Command = i64; // anything that serde can write and read back
    type Query = ();
    type QueryResult = i64;
    type StateSync = SnapshotSync<Self>; // the log is compacted

    fn signature(&self) -> UniqueId {
        id!("my-app.counter")
    }
    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        self.0 += by;
    }
    fn query(&self, (): ()) -> i64 {
        self.0
    }
    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }
    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }
}

impl SnapshotMachine for Counter {
    fn freeze(&self) -> Image {
        Image::new(self.0.to_le_bytes().to_vec())
    }
    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Self(i64::from_le_bytes(bytes.try_into()?)))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let dir = std::env::args().nth(1).unwrap_or_else(|| "data/count".into()); // one for each member
    let network = Network::builder("my-app").with_data_dir(dir).build().await?;
    let group = network
        .groups()
        .with_key(GroupKey::from_secret("only members know this"))
        .with_name("count") // for logs, metrics and the CLI, which never show the key
        .with_state_machine(Counter::default())
        .join();
    let timeout = std::time::Duration::from_secs(8);
    if mosaik::groups::with_deadline(timeout, || group.execute(5)).await.is_err() {
        eprintln!("no quorum confirmed the write; showing the last committed count known here");
        group.status().blocked.iter().for_each(|why| eprintln!("{why}"));
    }
    println!("{}", group.read(|counter| counter.0)); // local; `query` can be linearizable
    network.shutdown().await;
    Ok(())
}
