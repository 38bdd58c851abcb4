//! A stream that requires a JWT ticket. Tickets are renewed and revoked while it runs.
//!
//! In three terminals:
//!
//! ```text
//! cargo run --example ticketed-stream -- issuer
//! cargo run --example ticketed-stream -- producer --issuer <the key that the issuer prints>
//! cargo run --example ticketed-stream -- consumer
//! ```
//!
//! The consumer asks for a ticket. In the issuer's terminal, `grant 3f` issues one to the peer
//! whose id begins with `3f`, and keeps renewing it. `revoke 3f` revokes the ticket. `forget 3f`
//! stops renewing it, so the consumer is disconnected when it expires.

mod issuer;

use std::{error::Error, io, time::Duration};

use clap::Parser;
use mosaik::{
    Tag,
    discovery::Config,
    prelude::*,
    streams::{Replay, StreamEvent},
    tickets::{EdDsa, Jwt, Revocation, Revocations, Ticket},
};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval};

#[derive(Parser)]
enum Args {
    /// Issue tickets to the peers that you name on stdin
    Issuer {
        /// The lifetime of a ticket in seconds; it is renewed after a third of this time
        #[arg(long, default_value_t = 30)]
        lifetime: u64,
    },
    /// Send readings to consumers that have a valid ticket
    Producer {
        /// The public key that the issuer prints
        #[arg(long, value_name = "KEY")]
        issuer: EdDsa,
    },
    /// Request a ticket, and print the readings
    Consumer,
}

/// A ticket that the issuer broadcasts. Tickets need not be secret, since each is bound to one peer.
#[derive(Clone, Serialize, Deserialize)]
struct Granted(PeerId, Ticket);

/// All that the issuer has revoked, which it broadcasts every second.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Revoked(Vec<Revocation>);

/// An item of the protected stream.
#[derive(Clone, Serialize, Deserialize)]
struct Reading(u64);

const GRANTS: &str = "grants";
const REVOCATIONS: &str = "revocations";
const READINGS: &str = "readings";
/// The tag with which a peer requests a ticket.
const READER: Tag = id!("ticketed-stream.reader");

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let logs = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(logs).with_writer(io::stderr).init();
    let args = Args::parse();
    let discovery = Config::builder().with_local_discovery(true);
    let network = Network::builder("ticketed-stream").with_discovery(discovery).build().await?;
    let work = async {
        match args {
            Args::Issuer { lifetime } => {
                issuer::issue(&network, Duration::from_secs(lifetime)).await
            }
            Args::Producer { issuer } => produce(&network, issuer).await,
            Args::Consumer => consume(&network).await,
        }
    };
    tokio::select! {
        result = work => result?,
        result = mosaik::stop_signal() => result?,
    }
    network.shutdown().await;
    Ok(())
}

/// Sends ten numbers per second to the consumers that have a ticket from this issuer.
async fn produce(network: &Network, issuer: EdDsa) -> Result<(), Box<dyn Error>> {
    let revocations = Revocations::new();
    let issued = Jwt::with_key(issuer).revocations(&revocations);
    // Accept revocations only from a peer that presents an issuer ticket.
    let from_issuer = issued.clone().require_claim("role", "issuer");
    let lists = network.streams().consumer::<Revoked>().with_stream_id(REVOCATIONS);
    let mut lists = lists.require_ticket(from_issuer).build();
    let apply = |Revoked(all)| all.into_iter().try_for_each(|what| revocations.revoke(what));
    // This node has no data directory, so its list starts empty. It must serve nobody until it has
    // the current one, or a restart would admit revoked tickets.
    apply(lists.next().await.ok_or("the node has stopped")?)?;
    let readings = network
        .streams()
        .producer::<Reading>()
        .with_stream_id(READINGS)
        .require_ticket(issued.require_claim("role", "reader"))
        .build()?;
    let (mut events, mut clock) = (readings.events(), interval(Duration::from_millis(100)));
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut number = 0;
    loop {
        tokio::select! {
            Some(list) = lists.next() => apply(list)?,
            Ok(event) = events.recv() => match event {
                StreamEvent::Connected { peer, .. } => println!("{peer} subscribed"),
                StreamEvent::Disconnected { peer, reason } => println!("{peer} was disconnected:  {reason}"),
                _ => {}
            },
            _ = clock.tick() => if readings.is_online() {
                number += 1;
                _ = readings.try_send(Reading(number));
            },
        }
    }
}

/// Waits for a ticket from the issuer, and then prints the readings.
async fn consume(network: &Network) -> Result<(), Box<dyn Error>> {
    let me = network.local().id();
    network.discovery().add_tags(READER)?;
    println!("{me} asks for a ticket");
    let grants = network.streams().consumer::<Granted>().with_stream_id(GRANTS);
    let mut grants = grants.with_replay(Replay::Tail).build();
    let mut readings = network.streams().consumer::<Reading>().with_stream_id(READINGS).build();
    let mut events = readings.events();
    loop {
        tokio::select! {
            Some(Granted(peer, ticket)) = grants.next() => if peer == me {
                network.discovery().replace_ticket(ticket)?;
                println!("a ticket");
            },
            Some(Reading(number)) = readings.next() => println!("reading {number}"),
            Ok(event) = events.recv() => {
                if matches!(event, StreamEvent::Disconnected { .. } | StreamEvent::Refused { .. }) {
                    let why = network.why(READINGS).await;
                    why.reasons().for_each(|reason| println!("nothing to read: {reason}"));
                }
            }
        }
    }
}
