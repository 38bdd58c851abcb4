//! Checks that nodes on smol start no tokio runtime. This is a separate test binary because it
//! inspects the whole process.

#![cfg(target_os = "linux")]

use std::{
    fs,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use mosaik_driver::discovery::ConfigBuilder;
use mosaik_driver_smol::Network;
use mosaik_proto::NetworkId;
use tokio::runtime::Handle;

async fn node(network: NetworkId) -> Network {
    Network::builder(network)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(ConfigBuilder::default().no_auto_bootstrap())
        .build()
        .await
        .expect("a node")
}

/// Returns the names of all threads of this process, as truncated by the kernel.
fn threads() -> Vec<String> {
    let tasks = fs::read_dir("/proc/self/task").expect("a process has threads");
    let name = |task: fs::DirEntry| fs::read_to_string(task.path().join("comm"));
    let names = tasks.filter_map(|task| name(task.expect("a thread")).ok());
    names.map(|name| name.trim_end().to_owned()).collect()
}

/// Returns the number of epoll descriptors that this process has open.
fn reactors() -> usize {
    let files = fs::read_dir("/proc/self/fd").expect("a process has files");
    let target = |file: fs::DirEntry| fs::read_link(file.path());
    let targets = files.filter_map(|file| target(file.expect("a file")).ok());
    targets.filter(|target| target.as_os_str() == "anon_inode:[eventpoll]").count()
}

#[test]
fn no_tokio_runtime_or_reactor_is_started() {
    let checks = Arc::new(AtomicUsize::new(0));
    let check = {
        let checks = Arc::clone(&checks);
        move || {
            assert!(Handle::try_current().is_err(), "this code must not run in a tokio runtime");
            checks.fetch_add(1, Ordering::Relaxed);
        }
    };
    smol::block_on(async {
        let network = NetworkId::random();
        let (a, b) = (node(network).await, node(network).await);
        b.discovery().sync_with(a.local().addr()).await.expect("the nodes connect");
        let in_loop = check.clone();
        let producer = a
            .streams()
            .producer::<u64>()
            .require(move |_| {
                in_loop();
                true
            })
            .build()
            .expect("a producer");
        let mut consumer = b.streams().consume::<u64>();
        producer.when().subscribed().await;
        producer.send(1).await.expect("sent");
        assert_eq!(consumer.next().await, Some(1));
        check();

        let names = threads();
        let ours = |name: &String| name.starts_with("mosaik-smol");
        assert!(names.iter().any(ours), "{names:?}");
        assert!(!names.iter().any(|name| name.starts_with("tokio")), "{names:?}");
        assert_eq!(
            reactors(),
            3,
            "expected one epoll descriptor for async-io and two for the pool"
        );
        a.shutdown().await;
        b.shutdown().await;
    });
    assert!(
        checks.load(Ordering::Relaxed) >= 2,
        "the check must run in the event loop and in the test"
    );
}
