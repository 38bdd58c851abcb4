//! The control channel works without tokio.
#![cfg(unix)]

use std::{
    net::SocketAddr,
    pin::Pin,
    time::{Duration, Instant},
};

use mosaik_driver::{
    book::Books,
    groups::control::Client,
    internal::control::{Clock, Request},
};
use mosaik_driver_smol::Network;
use mosaik_proto::{Digest, groups::GroupKey};
use mosaik_testkit::{TempDir, blocking::eventually, timeout};

struct RealClock(Instant);

impl Clock for RealClock {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move { std::thread::sleep(duration) })
    }

    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }
}

#[test]
fn a_node_with_a_data_directory_responds() {
    let dir = TempDir::absent_in(std::env::temp_dir());
    let builder =
        Network::builder("control").with_data_dir(dir.path()).with_books(Books::isolated());
    let builder = builder.with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)));
    let node = smol::block_on(builder.build()).unwrap();
    let group = node.groups().with_key(GroupKey::from_secret("group")).join();
    let client = eventually(|| Client::connect(dir.path()).unwrap());
    let clock = RealClock(Instant::now());
    let call = || {
        smol::block_on(client.send(&clock, Request { timeout: timeout(), ..Request::default() }))
    };
    assert_eq!(call().unwrap().groups[0].id, *group.id());
    smol::block_on(node.shutdown());
    assert!(call().unwrap_err().to_string().contains("has stopped"));
}
