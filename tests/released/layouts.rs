//! A data directory and its backup with the layouts of the commands of two groups (GRP-85).
//!
//! ```text
//! layouts write          built at the released commit: writes them into this directory
//! layouts check FILE     built now: unpacks them here, and opens the logs with several types
//! ```

mod timeout;

use std::{error::Error, marker::PhantomData, net::SocketAddr, process::Command};

use mosaik::{
    backup::{self, RestoreOptions},
    discovery::Config,
    groups::{ApplyContext, Blocked, Image, SnapshotMachine, SnapshotSync, StateMachine},
    *,
};
use serde::{Deserialize, Serialize};

type Failure = Box<dyn Error + Send + Sync>;
type Result<T = ()> = std::result::Result<T, Failure>;

const BACKUP: &str = "data.backup";
/// The groups. `snapshot` has no command left in its write-ahead log.
const GROUPS: [&str; 2] = ["commands", "snapshot"];

trait Booking: groups::Command {
    fn cents(self) -> i64;
}

macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident { $($variant:ident => $sign:literal),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Serialize, Deserialize)]
        enum $name { $($variant(i64)),* }

        impl Booking for $name {
            fn cents(self) -> i64 {
                match self { $(Self::$variant(cents) => cents * $sign),* }
            }
        }
    )*};
}

commands! {
    /// The first type that opened the logs.
    RolledBack { Deposit => 1, Withdraw => -1, Charge => -1 }
    /// The last one. It lacks a variant, so the record keeps both layouts.
    Written { Deposit => 1, Withdraw => -1 }
    /// Misreads `Written`.
    Swapped { Withdraw => -1, Deposit => 1 }
    /// Misreads only `RolledBack`.
    Inserted { Deposit => 1, Withdraw => -1, Refund => 1, Charge => -1 }
}

struct Bank<C>(i64, PhantomData<C>);

impl<C: Booking> StateMachine for Bank<C> {
    type Command = C;
    type Query = ();
    type QueryResult = i64;
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("released.bank")
    }
    fn apply(&mut self, command: C, _: &dyn ApplyContext) {
        self.0 += command.cents();
    }
    fn query(&self, (): ()) -> i64 {
        self.0
    }
    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }
}

impl<C: Booking> SnapshotMachine for Bank<C> {
    fn freeze(&self) -> Image {
        Image::new(self.0.to_le_bytes().to_vec())
    }
    fn restore(&self, bytes: &[u8]) -> Result<Self> {
        Ok(Self(i64::from_le_bytes(bytes.try_into()?), PhantomData))
    }
}

async fn start<C: Booking>(dir: &str) -> Result<(Network, [Group<Bank<C>>; 2])> {
    let network = Network::builder("layouts")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    let groups = GROUPS.map(|name| {
        let builder = network.groups().with_key(GroupKey::from_secret(name));
        builder.with_state_machine(Bank(0, PhantomData)).join()
    });
    Ok((network, groups))
}

/// Executes a command in both groups, checks their balances, and returns the running node.
async fn book<C: Booking>(
    dir: &str,
    command: C,
    balance: i64,
) -> Result<(Network, [Group<Bank<C>>; 2])> {
    let (network, groups) = start(dir).await?;
    for group in &groups {
        if let Some(why) = refusal(group).await {
            return Err(format!("{dir}: a compatible type is refused: {why}").into());
        }
        group.execute(command.clone()).await?;
        assert_eq!(*group.query((), Strong).await?, balance);
    }
    Ok((network, groups))
}

/// Waits until a member is online, or returns why it does not open its log.
async fn refusal<M: StateMachine>(group: &Group<M>) -> Option<String> {
    let failed = group.when().status_is(|status| match &status.blocked {
        Some(Blocked::StoreFailed(fault)) => Some(fault.to_string()),
        _ => None,
    });
    tokio::select! {
        () = group.when().online() => None,
        why = failed => Some(why),
    }
}

async fn write() -> Result {
    let (network, _groups) = book("data", RolledBack::Deposit(200), 200).await?;
    network.shutdown().await;
    let (network, groups) = book("data", Written::Withdraw(30), 170).await?;
    groups[1].admin().compact().await?;
    let saved = network.backup(BACKUP).await?;
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
    network.shutdown().await;
    Ok(())
}

/// GRP-86: a type that would misread a log is refused, with the `recorded` layout as the reason.
async fn check_refusal<C: Booking>(dir: &str, recorded: &str) -> Result {
    let (network, groups) = start::<C>(dir).await?;
    for (name, group) in GROUPS.iter().zip(&groups) {
        let why = refusal(group).await;
        let why = why.ok_or_else(|| format!("{dir}: `{name}` has lost the layout `{recorded}`"))?;
        assert!(why.contains(recorded), "{why}");
    }
    network.shutdown().await;
    Ok(())
}

async fn check(dir: &str) -> Result {
    // The refusals come first, because a program that opens a log records its own layout.
    check_refusal::<Swapped>(dir, "enum { Deposit, Withdraw }").await?;
    check_refusal::<Inserted>(dir, "enum { Deposit, Withdraw, Charge }").await?;
    let (network, _groups) = book(dir, Written::Deposit(1), 171).await?;
    network.shutdown().await;
    println!("{dir}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
            for dir in ["data", "restored"] {
                tokio::time::timeout(*timeout::TIMEOUT, check(dir)).await??;
            }
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: layouts write | layouts check FILE".into()),
    }
}
