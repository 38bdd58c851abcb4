//! Runs an exchange as seven processes, kills its leader, and checks that no order is lost.
//!
//! ```sh
//! cargo run --bin demo    # about 5 s, on loopback only
//! ```
//!
//! ```text
//! buyer, seller ── Order ──► the leading matcher ── Fill ──► subscriber
//!                                    │
//!                 the order book, durable on three matchers
//! ```
//!
//! The seventh process is the seed. Its address is the only one that the others are given.
//!
//! - `node.rs` is the program that each process runs. Start there to see mosaik in use.
//! - `../orderbook/exchange.rs` has its streams and its state machine, which
//!   `docs/guides/failover.md` explains.
//! - This file is the sequence of events, and `cluster.rs` starts, observes and kills the processes.
//! - `verdict.rs` computes the last line of the output.

mod cluster;
mod node;
mod verdict;

use std::{
    env,
    error::Error,
    io::{self, Write as _},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use tokio::signal;

use self::{cluster::Cluster, node::Request, verdict::Verdict};

const INTRODUCTION: &str = "\
An exchange of seven processes on this machine. Each gets only a secret,
the seed's address, its role tags and a directory.";
const MATCHERS: [&str; 3] = ["matcher-1", "matcher-2", "matcher-3"];
const TRADERS: [&str; 2] = ["buyer", "seller"];
/// How long the exchange runs undisturbed between two steps.
const TRADING_TIME: Duration = Duration::from_millis(1500);

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let result = match &Vec::from_iter(env::args_os().skip(1))[..] {
        [] => supervise().await,
        [argument] if argument == "node" => node::run().await,
        _ => Err("this program takes no arguments".into()),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    if !is_closed_output(&*error) {
        _ = writeln!(io::stderr(), "error: {error}");
    }
    ExitCode::FAILURE
}

/// Runs the demonstration. However it ends, dropping the cluster removes its processes and files.
async fn supervise() -> Result {
    let interrupted = interruption()?;
    let mut cluster = Cluster::new()?;
    tokio::select! {
        biased;
        () = interrupted => Err("interrupted".into()),
        result = demonstrate(&mut cluster) => {
            if result.as_ref().is_err_and(|error| !is_closed_output(&**error)) {
                _ = cluster.print_logs();
            }
            result
        }
    }
}

async fn demonstrate(cluster: &mut Cluster) -> Result {
    writeln!(io::stdout(), "{INTRODUCTION}\n")?;
    start(cluster).await?;
    tokio::time::sleep(TRADING_TIME).await;
    let killed = kill_leader(cluster).await?;
    restart(cluster, killed).await?;
    tokio::time::sleep(TRADING_TIME).await;
    let verdict = audit(cluster).await?;
    writeln!(io::stdout(), "\n{verdict}")?;
    if verdict.passes() { Ok(()) } else { Err("the check of the data has failed".into()) }
}

async fn start(cluster: &mut Cluster) -> Result {
    cluster.start("seed", "seed")?;
    let seed = cluster.wait("the seed to listen", |it| it["seed"].address).await?;
    cluster.say(format!("the seed listens on {seed}"))?;
    for name in MATCHERS {
        cluster.start(name, "matcher")?;
    }
    cluster.start("buyer", "trader,buyer")?;
    cluster.start("seller", "trader,seller")?;
    cluster.start("subscriber", "subscriber")?;
    cluster.say("started three matchers, two traders and a subscriber")?;

    for name in MATCHERS.into_iter().chain(TRADERS) {
        let others = MATCHERS.iter().filter(|other| **other != name).count();
        let all = |it: &Cluster| Some(it.found_by(name)).filter(|found| found.len() == others);
        let found = cluster.wait(format!("{name} to find the matchers"), all).await?;
        cluster.say(format!("{name} found the tag \"matcher\" on {}", found.join(", ")))?;
    }
    await_leader(cluster, 0).await?;
    for name in MATCHERS {
        cluster.ask(name, Request::AwaitRedundancy).await?;
    }
    cluster.say("all three matchers vote and store the order book, so any one may fail")
}

/// Waits for a leader of a later Raft term than `after`, and for the subscriber to find it.
async fn await_leader(cluster: &mut Cluster, after: u64) -> Result {
    let elected = |it: &Cluster| it.leader().filter(|(_, term)| *term > after);
    let (leader, _) = cluster.wait("an election", elected).await?;
    cluster.say(format!("{leader} is elected, and adds the tag \"leader\""))?;
    let found =
        |it: &Cluster| elected(it).filter(|(leader, _)| it.found_by("subscriber").contains(leader));
    let (leader, _) = cluster.wait("the subscriber to find the leader", found).await?;
    cluster.say(format!("subscriber found the tag \"leader\" on {leader}"))
}

/// Waits until every order that the traders have sent so far is acknowledged.
async fn await_orders(cluster: &mut Cluster) -> Result {
    let now = SystemTime::now();
    for name in TRADERS {
        let later = |it: &Cluster| it[name].receipts.last().filter(|it| it.sent > now).map(drop);
        cluster.wait(format!("the orders of the {name} to be acknowledged"), later).await?;
    }
    Ok(())
}

async fn kill_leader(cluster: &mut Cluster) -> Result<&'static str> {
    await_orders(cluster).await?;
    let (orders, pace) = (cluster.receipts().count(), node::ORDER_INTERVAL);
    cluster.say(format!("each trader sends an order every {pace:?}; {orders} are acknowledged"))?;

    let (leader, term) = cluster.wait("a leader", Cluster::leader).await?;
    let killed_at = SystemTime::now();
    let pid = cluster.kill(leader)?;
    cluster.say(format!("SIGKILL to the leader, {leader} (pid {pid}), while orders flow"))?;
    await_leader(cluster, term).await?;

    let first_commit = |it: &Cluster| it[it.leader()?.0].first_commit;
    let resumed_at = cluster.wait("the new leader to commit an order", first_commit).await?;
    let pause = resumed_at.duration_since(killed_at).unwrap_or_default().as_secs_f64();
    cluster.say(format!("new orders are committed again: writes paused for {pause:.2} s"))?;

    cluster.say(format!("orders sent to {leader} move once it has been silent for 0.5 s"))?;
    await_orders(cluster).await?;
    let delayed = cluster.receipts().filter(|it| it.sent + it.waited > killed_at);
    let longest = delayed.map(|it| it.waited).max().unwrap_or_default().as_secs_f64();
    cluster.say(format!("the new leader has taken them over; the slowest took {longest:.2} s"))?;
    Ok(leader)
}

async fn restart(cluster: &mut Cluster, name: &'static str) -> Result {
    let id = cluster[name].id;
    cluster.start(name, "matcher")?;
    let orders = cluster.wait(format!("{name} to load its data"), |it| it[name].loaded).await?;
    if cluster[name].id != id {
        return Err(format!("{name} has not kept its identity").into());
    }
    cluster.say(format!("{name} restarts from its directory, with {orders} orders"))?;
    cluster.ask(name, Request::AwaitRedundancy).await?;
    cluster.say(format!("{name} has caught up, so any one matcher may fail again"))
}

/// Stops the traders, and compares what they were promised with what the others have.
async fn audit(cluster: &mut Cluster) -> Result<Verdict> {
    for name in TRADERS {
        cluster.ask(name, Request::StopTrading).await?;
    }
    let acknowledged = Vec::from_iter(cluster.receipts().map(|it| it.order.clone()));
    let mut replicas = Vec::new();
    for name in MATCHERS {
        cluster.ask(name, Request::ShowReplica).await?;
        let replica = cluster[name].replica.clone().ok_or("no replica in the answer")?;
        let (orders, trades) = (replica.placed.len(), replica.fills.len());
        cluster.say(format!("{name} holds {orders} orders and {trades} trades"))?;
        replicas.push(replica);
    }
    let last = replicas.iter().map(|it| it.fills.len() as u64).max();
    let has_last = |it: &Cluster| {
        let received = &it["subscriber"].received;
        (received.last().map(|fill| fill.number) >= last).then(|| received.clone())
    };
    let received = cluster.wait("the subscriber to receive the last trade", has_last).await?;
    cluster.say(format!("subscriber received {} trades", received.len()))?;
    Ok(Verdict::new(&acknowledged, &replicas, &received))
}

/// Starts to catch the signals that ask a program to end. The future resolves with the first one.
fn interruption() -> io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let [interrupt, terminate, hangup] = {
        use signal::unix::{SignalKind, signal};
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal)
    };
    #[cfg(windows)]
    let (interrupt, terminate, hangup) = {
        use signal::windows::{ctrl_break, ctrl_c, ctrl_close};
        (ctrl_c(), ctrl_break(), ctrl_close())
    };
    let mut interrupt = interrupt?;
    let mut terminate = terminate?;
    let mut hangup = hangup?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// True if the reader of the output has gone, as with `| head`. That needs no message.
fn is_closed_output(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref().is_some_and(|it: &io::Error| it.kind() == io::ErrorKind::BrokenPipe)
}
