//! Two data directories with the marks that let a new group start: that of a founded network in
//! `known-stores` (DISC-82), and the file `reader` in a reader's copy (GRP-166).
//!
//! ```text
//! founded write          built at the released commit: writes them into this directory
//! founded check FILE     built now: unpacks them here, and uses their nodes as seeds
//! ```

mod timeout;

use std::{
    error::Error,
    fs,
    net::{SocketAddr, UdpSocket},
    process::Command,
    time::Duration,
};

use mosaik::{collections::Counter, discovery::Config, *};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const DIRS: [&str; 2] = ["first", "second"];
/// The collection of which the first directory has a reader's copy.
const COPIED: &str = "copied";

/// Configures a node that does not search for peers.
fn builder() -> NetworkBuilder {
    Network::builder("founded")
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// Configures a node that searches only at the seeds that it is given.
fn searching() -> NetworkBuilder {
    builder().with_discovery(Config::builder().with_local_discovery(false)).with_mdns(false)
}

async fn write() -> Result {
    // The writer has no disk, so that no node remembers a store of the counter.
    let seed = builder().build().await?;
    let counter = Counter::new(&seed, COPIED);
    counter.when().online().await;
    counter.add(7).await?;
    let start = |dir| searching().with_data_dir(dir).with_bootstrap(seed.local().addr()).build();
    let nodes = [start(DIRS[0]).await?, start(DIRS[1]).await?];
    let copy = <Counter>::reader(&nodes[0], COPIED);
    copy.when().loaded().await;
    let reader_mark = format!("{}/{}/reader", DIRS[0], copy.group_id());
    while copy.get() != 7 || !fs::exists(&reader_mark)? || !DIRS.into_iter().all(is_founded) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for node in nodes.iter().chain([&seed]) {
        node.shutdown().await;
    }
    Ok(())
}

/// The mark is the first tag, after a checksum and the length of the list.
fn is_founded(dir: &str) -> bool {
    fs::read(format!("{dir}/known-stores")).is_ok_and(|file| file.get(33..38) == Some(&[3; 5]))
}

async fn check() -> Result {
    let start = |dir| builder().with_data_dir(dir).build();
    let seeds = [start(DIRS[0]).await?, start(DIRS[1]).await?];
    let silent = UdpSocket::bind("127.0.0.1:0")?;
    let mut addresses = Vec::from_iter(seeds.iter().map(|seed| seed.local().addr().to_string()));
    addresses.push(silent.local_addr()?.to_string());
    let node = searching().with_bootstrap(addresses).build().await?;
    // Two of three seeds suffice only if they know of the founding. The second group also needs the
    // mark of the copy, or it would wait for that store.
    for name in ["new", COPIED] {
        let counter = Counter::new(&node, name);
        if tokio::time::timeout(*timeout::TIMEOUT, counter.when().online()).await.is_err() {
            let blocked = counter.admin().status().blocked.clone();
            return Err(format!("`{name}` does not start: {blocked:?}").into());
        }
        assert_eq!(counter.add(1).await?.1, 1);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            check().await?;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: founded write | founded check FILE".into()),
    }
}
