//! Sets up common problems and checks that `mosaik why` or `mosaik top` diagnoses each one.

use std::{io, sync::Arc, time::Duration};

use mosaik::{
    Group, GroupKey, Network, Tag,
    driver::storage::StoreError,
    groups::{ConsensusConfig, GroupBuilder, NoOp},
    tickets::{Hs256, Jwt},
};
use mosaik_fixtures::{hooked_store::HookedStore, skewed_clock::ClockOffset};
use mosaik_testkit::soon;
use serde::{Deserialize, Serialize};

use super::mistakes::scenes::Ledger;
use crate::host::Host;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order(pub(crate) u64);

/// Starts two connected nodes, `till` and `stock`, on a new test host.
pub(crate) async fn shop() -> (Host, Network, Network) {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let stock = host.node("stock", &[&till]).await;
    (host, till, stock)
}

fn ledger(node: &Network) -> GroupBuilder<'_> {
    let timing =
        ConsensusConfig { bootstrap_delay: Duration::from_millis(200), ..Default::default() };
    node.groups().with_key(GroupKey::from_secret("ledger")).with_consensus_config(timing)
}

async fn write(group: &Group<NoOp>) {
    soon(group.when().online()).await;
    soon(group.execute(())).await.expect("committed");
}

#[tokio::test]
async fn mismatched_types() {
    #[derive(Serialize, Deserialize)]
    struct Order {
        article: String,
    }
    let (host, till, stock) = shop().await;
    let _ends = (till.streams().produce::<self::Order>(), stock.streams().consume::<Order>());
    let named = "type mismatch: stream Order: stock is incompatible with till";
    host.expect_output("why Order", 1, &[named]).await;
}

#[tokio::test]
async fn mismatched_types_under_one_id() {
    let (host, till, stock) = shop().await;
    let producer = till.streams().producer().with_stream_id("orders").build().unwrap();
    let mut consumer = stock.streams().consumer::<u16>().with_stream_id("orders").build();
    tokio::spawn(async move { consumer.next().await });
    soon(producer.send(Order(77_000))).await.unwrap();
    host.expect_output("why orders", 1, &["type mismatch", "cannot be decoded as `u16`"]).await;
}

#[tokio::test]
async fn an_unmet_requirement() {
    let (host, till, stock) = shop().await;
    let producer =
        till.streams().producer::<Order>().require(|it| it.tags().contains(&Tag::from("eu")));
    let _ends = (producer.build(), stock.streams().consume::<Order>());
    host.expect_output(
        "why Order --from stock",
        1,
        &["requirement not met: stream Order: till refuses stock"],
    )
    .await;

    stock.discovery().add_tags(Tag::from("eu")).unwrap();
    host.expect_output("why order", 0, &["works", "stock consumes 0 items/s from till"]).await;
}

#[tokio::test]
async fn a_missing_ticket() {
    let (host, till, stock) = shop().await;
    let producer =
        till.streams().producer::<Order>().require_ticket(Jwt::with_key(Hs256::new([7; 32])));
    let _ends = (producer.build(), stock.streams().consume::<Order>());
    host.expect_output("why Order", 1, &["ticket: stream Order: till refuses stock", "no ticket"])
        .await;
}

#[tokio::test]
async fn a_denied_key() {
    let (host, till, stock) = shop().await;
    till.admission().deny(stock.local().id());
    let _ends = (till.streams().produce::<Order>(), stock.streams().consume::<Order>());
    host.expect_output("why Order", 1, &["denied key: till refuses stock"]).await;
}

#[tokio::test]
async fn a_wrong_network() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let stock: Network = host.builder("stock").with_network_id("Shop").build().await.unwrap();
    let _ends = (till.streams().produce::<Order>(), stock.streams().consume::<Order>());
    host.expect_output(
        "why Order",
        1,
        &["wrong network", "stock is alone", "till of the network shop"],
    )
    .await;

    // A remote client sees only the refusal, as a warning beside the missing consumer. It is refused
    // itself if it has the wrong network name.
    stock.discovery().dial(till.local().addr()).await;
    let seed = *till.local().addr().addrs.first().unwrap();
    let [right, wrong] = ["shop", "shpo"].map(|name| format!("top --once -n {name} -b {seed}"));
    tokio::join!(
        host.expect_output(&right, 0, &["other network: till has refused"]),
        host.expect_output(&wrong, 3, &["wrong network: this client is refused"]),
    );
}

#[tokio::test]
async fn a_clock_an_hour_off() {
    let (host, till, _stock) = shop().await;
    let early = host.builder("early").with_runtime(ClockOffset::new(3_600));
    let early = early.with_bootstrap(till.local().addr());
    let _early = early.build().await.unwrap();
    let ran = host
        .expect_output("top --once", 1, &["clock: early is 1h ahead of the others", "+1h"])
        .await;
    assert_eq!(ran.out.matches("clock:").count(), 1, "only one clock is reported");
}

#[tokio::test]
async fn a_full_disk() {
    let host = Host::new();
    let till = host.node("till", &[]).await;
    let full = HookedStore::new(|_| {
        let error = Arc::new(io::ErrorKind::StorageFull.into());
        Err(StoreError::Full { doing: "writing", error })
    });
    let _group = ledger(&till).with_log_storage(full).join();
    host.expect_output(
        "why ledger",
        1,
        &["disk fault: group ledger", "at till", "no storage space"],
    )
    .await;
}

#[tokio::test]
async fn a_missing_voter_and_then_no_quorum() {
    let (host, till, stock) = shop().await;
    let office = host.node("office", &[&till]).await;
    let join = |node, dir| ledger(node).with_founders(3).with_data_dir(host.0.join(dir)).join();
    let (group, _second) = (join(&till, "till"), join(&stock, "stock"));
    let third = join(&office, "office");
    write(&group).await;
    soon(group.when().redundant()).await;
    let [stock_id, office_id] = [&stock, &office].map(|node| node.local().id().to_string());

    // The node keeps running, so only the group shows that something is wrong.
    soon(third.leave()).await;
    let named = ["voter missing", &office_id, "mosaik remove-member"];
    tokio::join!(
        host.expect_output("why ledger", 1, &named),
        host.expect_output("top --once", 1, &named)
    );

    soon(stock.shutdown()).await;
    let named = ["no quorum", "1 of 3 voters reachable, 2 required", &stock_id, "mosaik recover"];
    tokio::join!(
        host.expect_output("why ledger", 1, &named),
        host.expect_output("top --once", 1, &named)
    );
}

#[tokio::test]
async fn a_stuck_consumer() {
    let (host, till, stock) = shop().await;
    let producer = till.streams().producer().with_tail(16, 1 << 20).disconnect_lagging(false);
    let producer = producer.build().unwrap();
    let _never_read = stock.streams().consumer::<Order>().with_window(16, 1 << 20).build();
    tokio::spawn(async move { while producer.send(Order(1)).await.is_ok() {} });
    let named =
        ["stuck consumer: stream Order: stock has not consumed an item", "backpressure: stock"];
    host.expect_output("top --once", 1, &named).await;
}

#[tokio::test]
async fn a_stuck_consumer_and_worker_beside_a_healthy_consumer() {
    let (host, till, stock) = shop().await;
    let (orders, jobs) =
        (till.streams().produce(), till.streams().producer().with_tail(16, 1 << 20));
    let (jobs, _worker) = (
        jobs.build().unwrap(),
        stock.streams().consumer::<u8>().with_stream_id("u8").shared("w").build(),
    );
    let (mut read, _never_read) =
        (stock.streams().consume::<Order>(), stock.streams().consume::<Order>());
    tokio::spawn(async move { while jobs.send(1_u8).await.is_ok() {} });
    tokio::spawn(async move {
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        soon(orders.when().subscribed().minimum_of(2)).await;
        while orders.send(Order(1)).await.is_ok() && read.next().await.is_some() {
            pace.tick().await;
        }
    });
    host.expect_output(
        "top",
        1,
        &["stuck consumer: stream Order: stock", "stuck consumer: stream u8: stock"],
    )
    .await;
}

/// INS-04: the monitoring client knows both nodes but does not introduce them to each other.
#[tokio::test]
async fn split_brain() {
    let host = Host::new();
    let (till, stock) = (host.node("till", &[]).await, host.node("stock", &[]).await);
    // A group without a state machine would rejoin by itself.
    let join = async |node, dir| {
        let group =
            ledger(node).with_state_machine(Ledger(0)).with_data_dir(host.0.join(dir)).join();
        soon(group.when().online()).await;
        soon(group.execute(true)).await.expect("committed");
        group
    };
    let _groups = tokio::join!(join(&till, "till"), join(&stock, "stock"));
    let named = ["split brain", "1 command at till", "1 command at stock"];
    host.expect_output("why ledger", 1, &named).await;
    assert_eq!(till.discovery().catalog().peers_count(), 0);

    stock.discovery().dial(till.local().addr()).await;
    host.expect_output("why ledger", 1, &["(lost, read-only)", "blocked: split brain"]).await;
}
