//! How long clients get no result when a member is killed.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use crate::system::System;

/// The time from the start of the clients to the kill.
const BEFORE: Duration = Duration::from_millis(500);
/// The time after the kill for which the clients run at least.
const AFTER: Duration = Duration::from_secs(2);
/// The time after the kill in which each client must have recovered.
const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(2);
/// The time after which a client of etcd tries the next member. Without it, a request that has
/// reached a follower of a dead leader waits for 7 s.
const ETCD_ATTEMPT: Duration = Duration::from_millis(250);

/// What a client has seen.
#[derive(Default)]
pub(crate) struct Run {
    /// The longest time between two successes.
    pub(crate) gap: Duration,
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
}

/// Runs a reader and a writer over HTTP, and `command` again and again, while `kill` is called.
/// The HTTP clients go to the next of `servers` after an error.
pub(crate) async fn measure(
    servers: &[System],
    command: impl Fn() -> Command,
    kill: impl FnOnce(),
) -> Result<[Run; 3]> {
    let kill = async {
        sleep(BEFORE).await;
        kill();
        Ok(())
    };
    let commands = repeat(async || {
        let mut command = command();
        let output = spawn_blocking(move || command.output()).await??;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    });
    let (reads, writes, commands, ()) =
        tokio::try_join!(requests(servers, false), requests(servers, true), commands, kill)?;
    Ok([reads, writes, commands])
}

async fn requests(servers: &[System], writes: bool) -> Result<Run> {
    let mut turn = 0;
    let mut open = None;
    repeat(async || {
        let server = servers[turn % servers.len()];
        let (path, body) = server.probe(writes);
        let limit = if matches!(server, System::Etcd(_)) { ETCD_ATTEMPT } else { LIMIT };
        let attempt = async {
            let mut connection = match open.take() {
                Some(connection) => connection,
                None => server.connect().await?,
            };
            connection.post(path, body).await?;
            anyhow::Ok(connection)
        };
        let result = timeout(limit, attempt).await;
        turn += usize::from(!matches!(result, Ok(Ok(_))));
        open = Some(result??);
        Ok(())
    })
    .await
}

/// Repeats a request until one succeeds well after the kill.
async fn repeat(mut request: impl AsyncFnMut() -> Result<()>) -> Result<Run> {
    let start = Instant::now();
    let mut last = start;
    let mut run = Run::default();
    while last < start + BEFORE + AFTER {
        match request().await {
            Ok(()) => {
                run.gap = run.gap.max(last.elapsed());
                run.succeeded += 1;
                last = Instant::now();
            }
            Err(error) if start.elapsed() > BEFORE + LIMIT => return Err(error),
            Err(_) => run.failed += 1,
        }
        sleep(PAUSE).await;
    }
    Ok(run)
}
