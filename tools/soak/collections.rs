//! The child process of the collections soak test, which opens one collection of every kind:
//! `cargo sim soak --collections`.
//!
//! It follows the line protocol of `mosaik_sim::collections::soak` until it is killed or its
//! standard input is closed.

use std::{
    io::Write,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use clap::Parser;
use mosaik::{discovery::EndpointAddr, *};
use mosaik_proto::rng::Rng;
use mosaik_sim::collections::{Event, Kind, Member, Site, soak, watch, write};
use tokio::sync::watch::{Receiver, channel};

/// The longest pause between two writes of one kind.
const PAUSE: Duration = Duration::from_millis(300);

/// A member with a collection of every kind.
#[derive(Parser, Debug)]
struct Options {
    /// The name of the network
    #[arg(long)]
    network: String,
    /// The directory for the member's data
    #[arg(long)]
    dir: PathBuf,
    /// The random seed for this process's writes; without one it only reads
    #[arg(long)]
    writes: Option<u64>,
    /// The minimum number of writers needed to bootstrap a collection
    #[arg(long)]
    founders: Option<usize>,
}

/// The environment in which the workload of one collection runs.
struct Environment {
    kind: Kind,
    over: Arc<AtomicBool>,
}

impl Site for Environment {
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(time)
    }

    fn now(&self) -> u64 {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        since.map_or(0, |since| since.as_millis() as u64)
    }

    fn tell(&self, event: Event) {
        say(&soak::line(self.kind, &event));
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    // A write error means that the parent has exited, which also closes stdin.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let filter = tracing_subscriber::EnvFilter::try_from_default_env();
    tracing_subscriber::fmt()
        .with_env_filter(filter.unwrap_or_else(|_| "warn".into()))
        .with_writer(std::io::stderr)
        .init();
    let options = Options::parse();
    let mut builder = Network::builder(options.network.as_str())
        .with_data_dir(options.dir)
        .with_open_access()
        .with_addresses([(Ipv4Addr::LOCALHOST, 0).into()])
        .with_discovery(discovery::Config::builder().no_auto_bootstrap());
    if let Some(founders) = options.founders {
        builder = builder.with_founders(founders);
    }
    let network = builder.build().await?;
    say(&format!("at {}\n", network.local().addr()));
    let over = Arc::new(AtomicBool::new(false));
    let (begin, begun) = channel(false);
    let online = Kind::ALL.map(|kind| {
        let desk = Environment { kind, over: Arc::clone(&over) };
        match options.writes {
            Some(seed) => write_and_watch(&network, desk, seed, begun.clone()),
            None => {
                let member = Member::reader(kind, &network, StoreId::from("soak"));
                let online = member.when().online();
                tokio::spawn(async move { watch(&member, &desk).await });
                online
            }
        }
    });
    tokio::spawn(async move {
        for online in online {
            online.await;
        }
        say("online\n");
    });
    let runtime = tokio::runtime::Handle::current();
    let heard = move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            match line.split_once(' ') {
                Some(("known", address)) => match address.parse::<EndpointAddr>() {
                    Ok(address) => runtime.block_on(network.discovery().dial(address)),
                    Err(error) => eprintln!("{address}: {error}"),
                },
                _ if line == "write" => drop(begin.send_replace(true)),
                _ => over.store(line == "over", Ordering::Relaxed),
            }
        }
    };
    tokio::task::spawn_blocking(heard).await?;
    // Exit without waiting for background tasks.
    std::process::exit(0)
}

/// Opens a collection and starts its write workload. Resolves when the collection is online.
fn write_and_watch(
    network: &Network,
    desk: Environment,
    seed: u64,
    mut begun: Receiver<bool>,
) -> groups::GroupFuture<()> {
    let kind = desk.kind;
    let member = Arc::new(Member::writer(kind, network, StoreId::from("soak")));
    let (online, desk) = (member.when().online(), Arc::new(desk));
    let rng = Rng::new(*Digest::from(format!("{seed} {kind:?}").as_str()).as_bytes());
    tokio::spawn({
        let (member, desk) = (Arc::clone(&member), Arc::clone(&desk));
        async move {
            member.when().online().await;
            if begun.wait_for(|begun| *begun).await.is_ok() {
                write(&member, kind, &*desk, rng, PAUSE).await;
            }
        }
    });
    tokio::spawn(async move { watch(&*member, &*desk).await });
    online
}
