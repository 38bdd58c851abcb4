//! Checks that the current version opens the stores that a released commit wrote.
//!
//! ```text
//! stores write          built at the released commit: writes the stores into this folder
//! stores check FILE     built now: unpacks them here, opens them and writes more
//! ```

mod timeout;

use std::{error::Error, path::Path, process::Command, time::Duration};

use futures::future::{join_all, try_join_all};
use mosaik::{
    discovery::Config,
    driver::{book::Books, storage::Wal},
    groups::{
        ApplyContext, ConsensusConfig, Image, LogReplaySync, SnapshotMachine, SnapshotSync,
        StateMachine,
    },
    *,
};
use tokio::time::timeout;

type Failure = Box<dyn Error + Send + Sync>;
/// A command: a number to add, and padding.
type Add = (i64, Vec<u8>);

const KILLED: &str = "killed";

/// A state machine that adds numbers and keeps its whole log.
#[derive(Debug, Default)]
struct Sum(i64);

/// A state machine that adds numbers and compacts its log with snapshots.
#[derive(Debug, Default)]
struct Short(i64);

impl StateMachine for Sum {
    type Command = Add;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("released.sum")
    }
    fn apply(&mut self, (by, _): Add, _: &dyn ApplyContext) {
        self.0 += by;
    }
    fn query(&self, (): ()) -> i64 {
        self.0
    }
    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl StateMachine for Short {
    type Command = Add;
    type Query = ();
    type QueryResult = i64;
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("released.short")
    }
    fn apply(&mut self, (by, _): Add, _: &dyn ApplyContext) {
        self.0 += by;
    }
    fn query(&self, (): ()) -> i64 {
        self.0
    }
    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }
}

impl SnapshotMachine for Short {
    fn freeze(&self) -> Image {
        Image::new(self.0.to_le_bytes().to_vec())
    }
    fn restore(&self, bytes: &[u8]) -> Result<Self, Failure> {
        Ok(Self(i64::from_le_bytes(bytes.try_into()?)))
    }
}

/// One group, and how its members were configured.
#[derive(Clone)]
struct Case {
    name: &'static str,
    secret: &'static str,
    timing: ConsensusConfig,
    members: u8,
    /// The number of commands. `bytes` is the size of each one's padding.
    added: i64,
    bytes: usize,
    /// The segment size of a custom store, or `None` to use a data directory.
    segment: Option<u64>,
}

fn cases() -> Vec<Case> {
    let plain = Case {
        name: "commands",
        secret: "a secret",
        timing: ConsensusConfig::default(),
        members: 1,
        added: 20,
        bytes: 0,
        segment: None,
    };
    let timing = ConsensusConfig {
        heartbeat_interval: Duration::from_millis(200),
        max_missed_heartbeats: 4,
        ..ConsensusConfig::default()
    };
    vec![
        plain.clone(),
        Case { name: "segments", added: 200, bytes: 100, segment: Some(4096), ..plain.clone() },
        Case { name: "timing", timing, ..plain.clone() },
        // A secret with a trailing newline, as read from a file or an environment variable.
        Case { name: "line", secret: "a secret\n", ..plain.clone() },
        Case {
            name: "digits",
            secret: "0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c4b5a69788796a5b4c3d2e1f0\n",
            ..plain.clone()
        },
        Case { name: "three", members: 3, ..plain.clone() },
        // The process that wrote this store exited without a shutdown.
        Case { name: KILLED, ..plain.clone() },
    ]
}

/// Returns the case for [`Short`], which takes a snapshot after 32 MiB of log.
fn compacted() -> Case {
    Case {
        name: "compacted",
        added: 80,
        bytes: 1 << 20,
        segment: Some(1 << 20),
        ..cases().swap_remove(0)
    }
}

/// Starts one member of a case, with the same key at every start.
async fn member<M: StateMachine<Command = Add, Query = (), QueryResult = i64> + Default>(
    case: &Case,
    number: u8,
) -> Result<(Network, Group<M>), Failure> {
    let network = Network::builder(NetworkId::from("released"))
        .with_secret_key(SecretKey::from_bytes(&[number + 1; 32]))
        .with_discovery(Config::builder().no_auto_bootstrap())
        // All cases use the same keys and run at once, so they must not find each other.
        .with_books(Books::isolated())
        .build()
        .await?;
    let builder = network
        .groups()
        .with_key(GroupKey::from_secret(case.secret))
        .with_consensus_config(case.timing.clone())
        .with_state_machine(M::default());
    let dir = Path::new(case.name).join(number.to_string());
    let group = match case.segment {
        Some(bytes) => builder.with_log_storage(Wal::new(dir).with_segment_bytes(bytes)).join(),
        None => builder.with_data_dir(dir).join(),
    };
    Ok((network, group))
}

/// Starts all members of a case, writes or checks its data, and shuts them down gracefully.
async fn run<M: StateMachine<Command = Add, Query = (), QueryResult = i64> + Default>(
    case: Case,
    write: bool,
) -> Result<(), Failure> {
    let all = (0..case.members).map(|number| member::<M>(&case, number));
    let members = try_join_all(all).await?;
    for (network, _) in &members[1..] {
        network.discovery().dial(members[0].0.local().addr()).await;
    }
    let group = &members[0].1;
    if timeout(*timeout::TIMEOUT, group.when().online()).await.is_err() {
        let why = group.status().blocked.as_ref().map_or_else(String::new, ToString::to_string);
        return Err(format!("{}: not online: {why}", case.name).into());
    }
    let sum: i64 = (1..=case.added).sum();
    if write {
        for by in 1..=case.added {
            group.execute((by, vec![0; case.bytes])).await?;
        }
        let voters = usize::from(case.members);
        group.when().status_is(move |status| (status.voters.len() == voters).then_some(())).await;
    }
    let held = *group.query((), Strong).await?;
    if held != sum {
        return Err(format!("{}: the store held {sum}, and {held} is left", case.name).into());
    }
    if !write {
        group.execute((1, Vec::new())).await?;
        for (_, group) in &members {
            let held = *group.query((), Strong).await?;
            if held != sum + 1 {
                return Err(format!("{}: {held} after one more than {sum}", case.name).into());
            }
        }
    }
    if write && case.name == KILLED {
        std::mem::forget(members);
        return Ok(());
    }
    for (network, _) in &members {
        network.shutdown().await;
    }
    println!("{}: {held}", case.name);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let write = match &arguments[..] {
        [what] if what == "write" => true,
        [what, packed] if what == "check" => {
            let unpacked = Command::new("tar").args(["-xzf", packed]).status()?;
            if !unpacked.success() {
                return Err(format!("{packed} cannot be unpacked").into());
            }
            false
        }
        _ => return Err("usage: stores write | stores check FILE".into()),
    };
    let all = join_all(cases().into_iter().map(|case| run::<Sum>(case, write)));
    let (mut all, short) = futures::join!(all, run::<Short>(compacted(), write));
    all.push(short);
    let failures: Vec<Failure> = all.into_iter().filter_map(Result::err).collect();
    failures.iter().for_each(|failure| println!("{failure}"));
    if !failures.is_empty() {
        return Err(format!("{} stores failed", failures.len()).into());
    }
    println!("all are whole");
    if write {
        // Exit immediately, without a graceful shutdown.
        std::process::exit(0);
    }
    Ok(())
}
