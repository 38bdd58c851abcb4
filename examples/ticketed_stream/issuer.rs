//! The ticket issuer, which grants, renews and revokes tickets on commands from stdin.

use std::{
    collections::BTreeMap,
    error::Error,
    io::{BufRead, stdin},
    thread,
    time::Duration,
};

use mosaik::{
    discovery::Event,
    prelude::*,
    tickets::{EdDsaSigningKey, JwtTicketBuilder, Revocation},
};
use tokio::{sync::mpsc, time::interval};

use crate::{GRANTS, Granted, READER, REVOCATIONS, Revoked};

/// Issues tickets to the peers named on stdin, and renews them until they are revoked or forgotten.
pub(crate) async fn issue(network: &Network, lifetime: Duration) -> Result<(), Box<dyn Error>> {
    let key = EdDsaSigningKey::random();
    println!("the key of this issuer is {}", key.verifying_key());
    let tickets = JwtTicketBuilder::new(key).expires_in(lifetime);
    // A lossy producer never blocks, and its replay buffer serves consumers that join later.
    let grants = network.streams().producer::<Granted>().with_stream_id(GRANTS);
    let grants = grants.lossy().with_tail(1_000, 1 << 20).build()?;
    let lists =
        network.streams().producer::<Revoked>().with_stream_id(REVOCATIONS).lossy().build()?;
    let (mut revoked, mut each_second) = (Revoked::default(), interval(Duration::from_secs(1)));

    // Renewals keep the token id, so one revocation covers all of a peer's tickets.
    let mut granted = BTreeMap::<PeerId, String>::new();
    let mut asking = BTreeMap::<String, PeerId>::new();
    let renewed = |peer: &PeerId, name: &str| {
        Granted(*peer, tickets.clone().token_id(name).claim("role", "reader").build(peer))
    };

    let (mut typed, mut peers) = (lines(), network.discovery().events());
    let (mut clock, mut count) = (interval(lifetime / 3), 0);
    loop {
        tokio::select! {
            _ = clock.tick() => {
                let me = network.local().id();
                network.discovery().replace_ticket(tickets.clone().claim("role", "issuer").build(&me))?;
                for (peer, name) in &granted {
                    grants.send(renewed(peer, name)).await?;
                }
            }
            _ = each_second.tick() => lists.send(revoked.clone()).await?,
            Ok(event) = peers.recv() => if let Event::PeerDiscovered(peer) | Event::PeerUpdated(peer) = event {
                let id = peer.id();
                if peer.tags().contains(&READER) && asking.insert(id.to_string(), id).is_none() {
                    println!("{id} asks for a ticket");
                }
            },
            line = typed.recv() => {
                let Some(line) = line else { return Ok(()) };
                let (word, begin) = line.trim().split_once(' ').unwrap_or_default();
                let Some((_, peer)) = asking.iter().find(|(id, _)| id.starts_with(begin)) else {
                    println!("no peer with that id has requested a ticket");
                    continue;
                };
                match word {
                    "grant" => {
                        count += 1;
                        let name = format!("grant {count}");
                        grants.send(renewed(peer, &name)).await?;
                        granted.insert(*peer, name);
                    }
                    "revoke" => if let Some(name) = granted.remove(peer) {
                        revoked.0.push(Revocation::TokenId(name));
                    },
                    "forget" => _ = granted.remove(peer),
                    _ => println!("usage: grant|revoke|forget <peer id prefix>"),
                }
            }
        }
    }
}

/// Returns the lines of standard input. A thread reads them, because reading a terminal blocks.
fn lines() -> mpsc::Receiver<String> {
    let (send, lines) = mpsc::channel(16);
    thread::spawn(move || {
        let lines = stdin().lock().lines().map_while(Result::ok);
        lines.map_while(|line| send.blocking_send(line).ok()).for_each(drop);
    });
    lines
}
