//! An `Api` and a client over real sockets, on each runtime.

use futures::{StreamExt, future::try_join_all};
use mosaik::{
    collections::Store,
    driver::Network,
    json::{Api, Audience, Client},
};
use mosaik_testkit::{size, soon};

/// Makes concurrent writes, and watches them.
async fn count(service: &Network, tool: &Network) {
    let store = <Store>::new(service, "store");
    // GRP-156: this write cannot be encoded. That is reported to the program, and not to a client.
    drop(store.vec::<serde_json::Value>("values").push_back(true.into()));
    let api = Api::new(service)
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .with("counter", store.counter("counter"));
    let serving = api.serve().unwrap();
    let requests = async {
        tool.discovery().dial(service.local().addr()).await;
        let client = Client::new(tool).with_timeout(mosaik_testkit::timeout());
        let watch = client.request("counter", "watch", "").await.unwrap();
        let counter = client.counter("counter");
        let mut sums = try_join_all((0..64).map(|_| counter.add(1))).await.unwrap();
        sums.sort_unstable();
        assert_eq!(sums, (1..=64).collect::<Vec<_>>());
        let last = watch.skip(63).next().await.unwrap().unwrap();
        assert!(last.ends_with(r#""value":64}]}"#), "{last}");
        assert!(store.counter("loads").add(1).await.is_err());
        tool.shutdown().await;
        service.shutdown().await;
    };
    futures::join!(serving, requests);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_tokio() {
    let name = mosaik_testkit::unique("json");
    let service = mosaik::Network::builder(&name).with_solo_bootstrap(true).build().await.unwrap();
    count(&service, &mosaik::Network::new(&name).await.unwrap()).await;
}

#[test]
fn on_smol() {
    use mosaik_driver_smol::{Network, block_on};
    block_on(async {
        let name = mosaik_testkit::unique("json");
        let service = Network::builder(&name).with_solo_bootstrap(true).build().await.unwrap();
        count(&service, &Network::new(&name).await.unwrap()).await;
    });
}

/// Gives each of many workers one job, beside a store with many rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_add_no_member_to_the_group() {
    let name = mosaik_testkit::unique("json");
    let service = mosaik::Network::builder(&name).with_solo_bootstrap(true).build().await.unwrap();
    let store = <Store>::new(&service, "store");
    let jobs = soon(store.queue::<u64>("jobs")).await.unwrap();
    for first in (0..size::pick(1_000, 300_000)).step_by(1_000) {
        let rows = (first..first + 1_000).map(|row| (row, "x".repeat(100)));
        soon(store.map::<u64, String>("history").extend(rows)).await.unwrap();
    }
    let api = Api::new(&service).writers(Audience::anybody()).with("jobs", jobs.clone());
    tokio::spawn(api.serve().unwrap());

    let mut held = Vec::new();
    let mut nodes = Vec::new();
    for number in 0..size::pick(5, 50) {
        soon(jobs.push(number)).await.unwrap();
        let node = mosaik::Network::builder(&name).with_bootstrap(service.local().addr());
        let node = node.build().await.unwrap();
        let worker = Client::new(&node).queue::<u64>("jobs").worker(1);
        let mut worker = worker.with_session_timeout(mosaik_testkit::long_timeout());
        held.push((soon(worker.next()).await.unwrap(), worker));
        nodes.push(node);
    }
    let status = store.admin().status();
    assert_eq!((status.voters.len(), status.bonds.len()), (1, 0));
    assert!(nodes.iter().all(|node| node.discovery().me().groups().is_empty()));
    soon(try_join_all(held.into_iter().map(|(job, _)| job.confirm()))).await.unwrap();
    assert!(jobs.is_empty());
}
