//! A chat without a server: everybody in a room has its history, and nobody has to stay.
//!
//! Start it in several terminals; programs on one host find each other:
//!
//! ```text
//! cargo run --example group-chat -- --nickname alice
//! cargo run --example group-chat -- --nickname bob --color green
//! ```
//!
//! On another host, add `--bootstrap` as the first one has printed it. With `--data-dir data/alice` alice is the same
//! person after each start, and keeps the history when all have left.

mod repair;
mod screen;

use std::{error::Error, io, path::PathBuf};

use clap::Parser;
use futures::{StreamExt, stream::FuturesOrdered};
use mosaik::{
    collections::{self, Change, Map, Version},
    discovery::{Config, EndpointAddr},
    *,
};
use serde::{Deserialize, Serialize};

use crate::screen::{Color, Screen};

/// Talks to everybody in the same room.
#[derive(Parser)]
struct Args {
    /// Your name in the room
    #[arg(long, default_value = "guest")]
    nickname: String,
    /// The room
    #[arg(long, default_value = "lobby")]
    room: String,
    /// The color of your name
    #[arg(long, value_enum, default_value_t = Color::Cyan)]
    color: Color,
    /// A peer to begin with; may be repeated. None is needed on the same host
    #[arg(long, value_name = "PEER[@ADDR]")]
    bootstrap: Vec<EndpointAddr>,
    /// Directory that keeps your key and the history
    #[arg(long, value_name = "PATH")]
    data_dir: Option<PathBuf>,
}

/// Somebody who is in the room, or was when a message was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Person {
    name: String,
    color: Color,
}

/// A line of the chat.
#[derive(Clone, Serialize, Deserialize)]
struct Message {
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
    // A graceful shutdown hands this member's vote over to those who stay.
    network.shutdown().await;
    Ok(result?)
}

/// Resolves on SIGINT, SIGTERM or SIGHUP.
#[cfg(unix)]
async fn interrupted() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        result = tokio::signal::ctrl_c() => result,
        _ = terminate.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
    }
}

#[cfg(not(unix))]
async fn interrupted() -> io::Result<()> {
    tokio::signal::ctrl_c().await
}

/// Shows the room and sends what is typed, until the input ends.
async fn talk(network: &Network, args: &Args) -> io::Result<()> {
    // Two collections: who is here, and what was said.
    let people = Map::<PeerId, Person>::new(network, format!("{}/people", args.room));
    let messages = collections::Vec::<Message>::new(network, format!("{}/messages", args.room));
    tokio::spawn(repair::run(people.admin()));
    tokio::spawn(repair::run(messages.admin()));
    let me = Person { name: args.nickname.clone(), color: args.color };
    let screen = Screen::new();
    screen.note(&format!("looking for others in {:?} …", args.room))?;
    people.when().online().await;
    messages.when().online().await;

    // From the very first version on, so this begins with the history.
    let mut said = messages.changes_since(Version::default());
    let mut came_and_went = people.changes_since(Version::default());
    // Goes when this program does, whatever ends it.
    let my_id = network.local().id();
    let enter = async || people.insert_ephemeral(my_id, me.clone()).await.map_err(io::Error::other);
    enter().await?;

    let (mut typed, mut sent) = (screen::lines(), FuturesOrdered::new());
    loop {
        tokio::select! {
            Some(change) = said.next() => match change {
                Change::Inserted { value, .. } => screen.message(&value)?,
                Change::Reset { entries, .. } => {
                    entries.iter().try_for_each(|(_, message)| screen.message(message))?;
                }
                _ => {}
            },
            Some(change) = came_and_went.next() => match change {
                Change::Inserted { value, .. } => screen.note(&format!("{} is here", value.name))?,
                // We were cut off for a while, and are back.
                Change::Expired { key, .. } if key == my_id => drop(enter().await?),
                Change::Removed { value, .. } | Change::Expired { value, .. } => {
                    screen.note(&format!("{} left", value.name))?;
                }
                Change::Reset { entries, .. } => {
                    let names: Vec<_> =
                        entries.iter().map(|(_, person)| person.name.as_str()).collect();
                    screen.note(&format!("here: {}", names.join(", ")))?;
                    if !entries.iter().any(|(id, _)| *id == my_id) {
                        enter().await?;
                    }
                }
                Change::Updated { .. } => {}
            },
            line = typed.recv() => {
                let Some(text) = line else { break };
                if !text.trim().is_empty() {
                    // The write is sent at once, and is committed when the future resolves.
                    sent.push_back(messages.push_back(Message { from: me.clone(), text }));
                }
            }
            Some(Err(error)) = sent.next() => screen.note(&format!("not confirmed: {error}"))?,
        }
    }
    while let Some(sent) = sent.next().await {
        if let Err(error) = sent {
            screen.note(&format!("not confirmed: {error}"))?;
        }
    }
    Ok(())
}
