//! A serverless chat on eventual collections. It needs no leader and no majority, so it works alone,
//! with two members, and on both sides of a partition, whose messages merge when it heals.
//!
//! Start it in several terminals; programs on one host find each other:
//!
//! ```text
//! cargo run --example group-chat -- --nickname alice
//! cargo run --example group-chat -- --nickname bob --color green
//! ```
//!
//! For several hosts, set `MOSAIK_SECRET_FILE` on all (`mosaik secret generate`), and pass the
//! `--bootstrap` option that the first program prints. With `--data-dir data/alice`, alice keeps her
//! identity and the history across restarts.

mod screen;

use std::{
    collections::{BTreeMap, HashSet},
    error::Error,
    io,
    path::PathBuf,
    time::Duration,
};

use clap::Parser;
use futures::StreamExt;
use mosaik::{
    Tag,
    collections::eventual::{self, Change, Map},
    discovery::{Catalog, Config, EndpointAddr},
    prelude::*,
};
use serde::{Deserialize, Serialize};

use crate::screen::{Color, Screen};

/// How long a member that leaves waits for another to receive its last message.
const LINGER: Duration = Duration::from_secs(3);

/// A serverless chat room.
#[derive(Parser)]
struct Args {
    /// Your name in the room
    #[arg(long, default_value = "guest")]
    nickname: String,
    /// The name of the room to join
    #[arg(long, default_value = "lobby")]
    room: String,
    /// The color of your name
    #[arg(long, value_enum, default_value_t = Color::Cyan)]
    color: Color,
    /// A seed peer; may be repeated. Not needed on the same host
    #[arg(long, value_name = "PEER[@ADDR]")]
    bootstrap: Vec<EndpointAddr>,
    /// Directory that keeps your key and the history
    #[arg(long, value_name = "PATH")]
    data_dir: Option<PathBuf>,
}

/// A member of the room or the author of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Person {
    name: String,
    color: Color,
}

/// A line of the chat.
#[derive(Clone, Serialize, Deserialize)]
struct Message {
    id: UniqueId,
    from: Person,
    text: String,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let logs = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(logs).with_writer(io::stderr).init();
    let args = Args::parse();
    let mut network = Network::builder("group-chat")
        .with_discovery(Config::builder().with_local_discovery(true))
        .with_bootstrap(args.bootstrap.clone());
    if let Some(dir) = &args.data_dir {
        network = network.with_data_dir(dir);
    }
    let network = network.build().await?;
    let EndpointAddr { id, addrs } = network.local().addr();
    addrs.iter().for_each(|addr| eprintln!("--bootstrap {id}@{addr}"));
    let result = tokio::select! {
        biased;
        result = interrupted() => result,
        result = talk(&network, &args) => result,
    };
    // A graceful shutdown tells the others at once that this member has left.
    network.shutdown().await;
    Ok(result?)
}

/// Resolves on SIGINT, SIGTERM, or the SIGHUP of a closed terminal.
#[cfg(unix)]
async fn interrupted() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        result = mosaik::stop_signal() => result,
        _ = hangup.recv() => Ok(()),
    }
}

#[cfg(not(unix))]
async fn interrupted() -> io::Result<()> {
    mosaik::stop_signal().await
}

/// Prints the room's messages and sends each line of standard input, until that is closed.
async fn talk(network: &Network, args: &Args) -> io::Result<()> {
    // One collection names everybody who has ever joined, and one holds the messages.
    let people = Map::<PeerId, Person>::new(network, format!("{}/people", args.room));
    let messages = eventual::Vec::<Message>::open(network, format!("{}/messages", args.room));
    let messages = messages.await.map_err(io::Error::other)?;
    let me = Person { name: args.nickname.clone(), color: args.color };
    people.insert(network.local().id(), me.clone()).await.map_err(io::Error::other)?;
    // Discovery knows who is here now: the peers whose entry has the room's tag.
    let tag = Tag::from(format!("group-chat/{}", args.room));
    network.discovery().add_tags(tag).map_err(io::Error::other)?;

    let mut room = Room { screen: Screen::new(), shown: HashSet::new(), here: BTreeMap::new() };
    let (mut said, mut named) = (messages.changes(), people.changes());
    // This leaves out the messages of a newer program that do not decode.
    messages.try_iter().flatten().try_for_each(|message| room.show(&message))?;
    let (mut typed, mut last) = (screen::lines(), None);
    loop {
        let came_or_went = network.discovery().catalog_changed();
        room.update(present(&network.discovery().catalog(), &tag, &people))?;
        tokio::select! {
            _ = came_or_went => {}
            _ = named.next() => {}
            Some(change) = said.next() => match change {
                // A message from the other side of a partition is printed when it arrives.
                Change::Inserted { value, .. } => room.show(&value)?,
                Change::Reset { entries } => entries.iter().try_for_each(|it| room.show(&it.1))?,
                Change::Undecodable { error } => room.screen.note(&format!("not shown: {error}"))?,
                Change::Updated { .. } | Change::Removed { .. } => {}
            },
            line = typed.recv() => {
                let Some(text) = line else { break };
                if text.trim().is_empty() {
                    continue;
                }
                let message = Message { id: UniqueId::random(), from: me.clone(), text };
                match messages.push_back(message).await {
                    Ok(dot) => last = Some(dot),
                    Err(error) => room.screen.note(&format!("not confirmed: {error}"))?,
                }
            }
        }
    }
    messages.try_iter().flatten().try_for_each(|message| room.show(&message))?;
    if let Some(dot) = last
        && tokio::time::timeout(LINGER, messages.when().replicated(dot, 1)).await.is_err()
    {
        room.screen.note("no other member has confirmed your last message")?;
    }
    Ok(())
}

/// Returns the names of the known peers that have the room's tag, including this node.
fn present(catalog: &Catalog, tag: &Tag, people: &Map<PeerId, Person>) -> BTreeMap<PeerId, String> {
    let tagged = catalog.iter().filter(|peer| peer.tags().contains(tag));
    tagged.filter_map(|peer| Some((peer.id(), people.get(&peer.id())?.name))).collect()
}

/// What this member has printed.
struct Room {
    screen: Screen,
    /// The ids of the printed messages.
    shown: HashSet<UniqueId>,
    here: BTreeMap<PeerId, String>,
}

impl Room {
    /// Prints a message, unless it was printed before.
    fn show(&mut self, message: &Message) -> io::Result<()> {
        if self.shown.insert(message.id) { self.screen.message(message) } else { Ok(()) }
    }

    /// Prints who has left and who has come.
    fn update(&mut self, here: BTreeMap<PeerId, String>) -> io::Result<()> {
        let before = std::mem::replace(&mut self.here, here);
        for (from, to, verb) in [(&before, &self.here, "left"), (&self.here, &before, "is here")] {
            for (_, name) in from.iter().filter(|(id, name)| to.get(id) != Some(name)) {
                self.screen.note(&format!("{name} {verb}"))?;
            }
        }
        Ok(())
    }
}
