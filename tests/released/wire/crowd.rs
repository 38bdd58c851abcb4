//! A network too large for a full mesh, in which half the nodes run a released version.

use std::{
    io::BufRead,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use mosaik::{
    SecretKey,
    discovery::{Config, EndpointAddr},
};

use crate::{Failure, TIMEOUT, member::Member, setup::loopback};

/// The nodes of each of the two processes.
const NODES: usize = 24;

/// Joins the nodes of both programs through a seed of each version, and kills one half.
pub fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    for programs in [[old, new], [new, old]] {
        let mut first = Member::spawn(programs[0], &["nodes"])?;
        let port = first.ask("port")?;
        let mut both = [first, Member::spawn(programs[1], &["nodes", &port])?];
        Member::all(&mut both, &(2 * NODES - 1).to_string())?;
        let [first, second] = both;
        drop(second);
        // Noticing the failures takes long, and would otherwise test only the released code.
        if programs[0] == new {
            Member::all(&mut [first], &(NODES - 1).to_string())?;
        }
    }
    println!("all nodes know each other");
    Ok(())
}

/// Runs nodes until the input ends. A number on the input waits until each has that many peers.
#[tokio::main]
pub async fn nodes(mut port: Option<u16>) -> Result<(), Failure> {
    let (seed, mut nodes) = (SecretKey::from_bytes(&[1; 32]), Vec::new());
    let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
    for _ in 0..NODES {
        let (builder, discovery) = (loopback("crowd"), Config::builder().no_auto_bootstrap());
        let builder = match port {
            Some(port) => builder.with_discovery(
                discovery.with_bootstrap(EndpointAddr::new(seed.public(), [at(port)])),
            ),
            None => builder.with_discovery(discovery).with_secret_key(seed.clone()),
        };
        let node = builder.build().await?;
        port = port.or(node.local().addr().addrs.first().map(SocketAddr::port));
        nodes.push(node);
    }
    for line in std::io::stdin().lock().lines() {
        let Ok(peers) = line?.parse::<usize>() else {
            println!("{}", port.ok_or("the seed has no address")?);
            continue;
        };
        let counts = || nodes.iter().map(|node| node.discovery().catalog().peers_count());
        let deadline = Instant::now() + 3 * *TIMEOUT;
        while counts().any(|count| count != peers) {
            if Instant::now() > deadline {
                return Err(
                    format!("expected {peers} peers, got {:?}", Vec::from_iter(counts())).into()
                );
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        println!("ok");
    }
    Ok(())
}
