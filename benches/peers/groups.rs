//! Groups beside openraft: three members in one process, over loopback, with commands of 16 bytes and without snapshots.
//!
//! | row | what is measured |
//! |---|---|
//! | `peers/groups/memory/K` | `K` tasks at the leader each wait for one command after the other: commits per second |
//! | `peers/groups/fsync/K` | the same with logs on disk, synced before a member confirms an entry |

mod log;
mod network;
mod raft;
#[path = "../groups/tally.rs"]
mod tally;

use std::{fs, io::Cursor, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use mosaik::{GroupKey, driver::storage::Wal};

use self::tally::{Payload, Tally};
use crate::{Count, Options, node, rate};

openraft::declare_raft_types!(Types: D = Payload, R = ());

pub(crate) fn compare(options: &Options) -> Result<()> {
    for store in ["memory", "fsync"] {
        for callers in [1, 64, 1_024] {
            let row = format!("peers/groups/{store}/{callers}");
            options.compare(&[row], "commits/s", &["mosaik", "openraft"], |system| {
                let directory = Path::new(env!("CARGO_TARGET_TMPDIR"))
                    .join(format!("groups-{}", std::process::id()));
                let disk = (store == "fsync").then_some(&*directory);
                let rate = tokio::runtime::Runtime::new()?.block_on(async {
                    match system {
                        "mosaik" => ours(disk, callers, options.time).await,
                        _ => raft::measure(disk, callers, options.time).await,
                    }
                });
                let _ = fs::remove_dir_all(&directory);
                Ok(vec![rate?])
            })?;
        }
    }
    Ok(())
}

async fn ours(disk: Option<&Path>, callers: usize, time: Duration) -> Result<f64> {
    let (key, nodes) = (GroupKey::random(), [node().await?, node().await?, node().await?]);
    let mut groups = Vec::new();
    for (member, node) in nodes.iter().enumerate() {
        node.discovery().sync_with(nodes[(member + 1) % 3].local().addr()).await?;
        let builder = node.groups().with_key(key).with_state_machine(Tally::default());
        groups.push(Arc::new(match disk {
            Some(disk) => builder.with_log_storage(Wal::new(disk.join(member.to_string()))).join(),
            None => builder.join(),
        }));
    }
    for group in &groups {
        group.when().online().await;
    }
    groups[0].execute([0; 16]).await?;
    while !groups.iter().all(|group| group.status().voters.len() == 3) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let leader = groups.iter().find(|group| group.is_leader()).context("nobody leads")?;
    let rate = load(callers, time, |count| {
        let leader = Arc::clone(leader);
        async move {
            while leader.execute([7; 16]).await.is_ok() {
                count.add();
            }
        }
    })
    .await;
    futures::future::join_all(nodes.iter().map(|node| node.shutdown())).await;
    rate
}

/// Commits per second of so many callers, each of which ends at its first error.
async fn load<F>(callers: usize, time: Duration, caller: impl Fn(Arc<Count>) -> F) -> Result<f64>
where
    F: Future<Output = ()> + Send + 'static,
{
    let counts: Vec<Arc<Count>> = (0..callers).map(|_| Arc::default()).collect();
    let mut tasks: tokio::task::JoinSet<()> = counts.iter().cloned().map(caller).collect();
    let rate = rate(&counts, time).await;
    anyhow::ensure!(tasks.try_join_next().is_none(), "a command failed");
    rate
}
