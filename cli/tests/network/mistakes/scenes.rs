//! The programs that make the mistakes, one function for each row.

use std::{sync::mpsc, time::Duration};

use mosaik::{
    Group, GroupKey, Network, PeerId, SecretKey, Tag, UniqueId,
    collections::{Map, Queue},
    functions::{CallError, Caller, Handler},
    groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
    streams::{Consumer, Producer},
    tickets::{Hs256, Jwt, JwtTicketBuilder, Ticket, WatchedFile},
};
use mosaik_testkit::{Process, eventually, eventually_async, soon};
use serde::{Deserialize, Serialize};

use super::{Scene, WAITING, lines, start};
use crate::{
    host::{Host, next_json},
    network::diagnosis,
};

/// A start, two changes of tags and a rolling restart, each slower than a handle's patience.
pub(super) async fn no_mistake(host: &Host) -> Scene {
    let stock = host.node("stock", &[]).await;
    stock.discovery().add_tags(Tag::from("on")).expect("the record has room");
    let consumer = stock.streams().consumer::<u64>().with_stream_id("shard-1");
    let consumer = consumer.require(|peer| peer.tags().contains(&Tag::from("on"))).build();
    // Two groups have one key, and the other node opens only one of them.
    let _groups = (ledger(&stock, 1), ledger(&stock, 2));
    for restarts in 0..2 {
        let till = host.node("till", &[&stock]).await;
        let _others = (produce(&till, "shard-2"), ledger(&till, 1));
        outlast_reviews(&[&till, &stock]).await;
        till.discovery().add_tags(Tag::from("on")).expect("the record has room");
        let producer = till.streams().producer::<u64>().with_stream_id("shard-1");
        let _producer = producer
            .require(|peer| peer.tags().contains(&Tag::from("on")))
            .build()
            .expect("a producer");
        soon(consumer.when().subscribed()).await;
        for node in [&till, &stock].into_iter().filter(|_| restarts == 0) {
            node.discovery().remove_tags(Tag::from("on")).expect("the record has room");
            soon(consumer.when().unsubscribed()).await;
            outlast_reviews(&[&till, &stock]).await;
            node.discovery().add_tags(Tag::from("on")).expect("the record has room");
            soon(consumer.when().subscribed()).await;
        }
        soon(till.shutdown()).await;
    }
    assert_eq!(lines(&["INFO", "unsubscribed from a producer", "shard-1"]), 2);
    assert_eq!(lines(&["WARN", "mosaik_driver::streams"]), 0);
    Scene::empty()
}

/// Returns when the nodes have logged a new wait, and with it every older verdict.
async fn outlast_reviews(nodes: &[&Network]) {
    let probe = format!("probe-{}", lines(&[WAITING, "`probe-"]));
    let _probes: Vec<_> = nodes.iter().map(|node| consume(node, &probe)).collect();
    eventually(|| lines(&[WAITING, &format!("`{probe}`")]) == nodes.len()).await;
}

pub(super) async fn added_field(host: &Host) -> Scene {
    #[derive(Serialize, Deserialize)]
    struct Order(u64, String);
    let (till, stock) = pair(host).await;
    let ends = (till.streams().produce::<diagnosis::Order>(), stock.streams().consume::<Order>());
    Scene::new(&stock, (till, ends))
}

pub(super) async fn swapped_fields(host: &Host) -> Scene {
    #[derive(Serialize, Deserialize)]
    struct Sent {
        price: u64,
        quantity: u64,
    }
    #[derive(Serialize, Deserialize)]
    struct Read {
        quantity: u64,
        price: u64,
    }
    let (till, stock) = pair(host).await;
    let producer = till.streams().producer::<Sent>().with_stream_id("readings").build();
    let consumer = stock.streams().consumer::<Read>().with_stream_id("readings").build();
    Scene::new(&stock, (producer.expect("a producer"), consumer, till))
}

pub(super) async fn other_integer_type(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    let handler = serve(&till, Ok);
    let caller = stock.functions().caller::<i64, u64, ()>().with_function_id("price").build();
    assert!(matches!(soon(caller.call(-4)).await, Err(CallError::Rejected(_))));
    Scene::new(&stock, (handler, caller, till))
}

pub(super) async fn variant_inserted_into_command(host: &Host) -> Scene {
    macro_rules! ledger {
        ($node:expr, $($variant:ident)*) => {{
            #[derive(Clone, Serialize, Deserialize)]
            enum Command { $($variant),* }
            struct Ledger;
            impl StateMachine for Ledger {
                type Command = Command;
                type Query = ();
                type QueryResult = ();
                type StateSync = LogReplaySync<Self>;
                fn signature(&self) -> UniqueId { UniqueId::from_u8(1) }
                fn apply(&mut self, _: Command, _: &dyn ApplyContext) {}
                fn query(&self, (): ()) {}
                fn state_sync(&self) -> Self::StateSync { LogReplaySync::default() }
            }
            let group = $node.groups().with_key(GroupKey::from_secret("secret of the ledger"));
            (group.with_state_machine(Ledger).join(), Command::Deposit)
        }};
    }
    let start = async || -> Network {
        host.builder("till").with_data_dir(host.0.join("data")).build().await.expect("a node")
    };
    let till = start().await;
    let (group, deposit) = ledger!(till, Deposit);
    assert!(soon(group.execute(deposit)).await.is_ok());
    soon(till.shutdown()).await;

    let till = start().await;
    let (group, deposit) = ledger!(till, Charge Deposit);
    assert!(soon(group.execute(deposit)).await.is_err());
    Scene::new(&till, group)
}

pub(super) async fn mistyped_stream(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    Scene::new(&stock, (produce(&till, "readings"), consume(&stock, "reading"), till))
}

pub(super) async fn mistyped_function(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    Scene::new(&stock, (serve(&till, Ok), caller(&stock, "prise"), till))
}

pub(super) async fn mistyped_network(host: &Host) -> Scene {
    let till = host.node("till", &[]).await;
    let stock: Network =
        host.builder("stock").with_network_id("Shop").build().await.expect("a node");
    Scene::new(&stock, (produce(&till, "readings"), consume(&stock, "readings"), till))
}

pub(super) async fn secret_on_one_side(host: &Host) -> Scene {
    let till = host.builder("till").with_secret("a long secret that only the till has");
    let till: Network = till.build().await.expect("a node");
    let stock = host.node("stock", &[&till]).await;
    Scene::new(&stock, (produce(&till, "readings"), consume(&stock, "readings"), till))
}

pub(super) async fn mistyped_tag(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    till.discovery().add_tags(Tag::from("sensor")).expect("the record has room");
    let consumer = stock.streams().consumer::<u64>().with_stream_id("readings");
    let consumer = consumer.require(|peer| peer.tags().contains(&Tag::from("senser"))).build();
    Scene::new(&stock, (produce(&till, "readings"), consumer, till))
}

pub(super) async fn json_value(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    let _consumer = stock.streams().consume::<serde_json::Value>();
    let producer = till.streams().produce();
    let error = soon(producer.send(serde_json::json!({"price": 1}))).await.expect_err("refused");
    assert!(error.to_string().contains("wrap the type in `Cbor<T>`"), "{error}");
    Scene::empty()
}

pub(super) async fn both_ends_on_one_node(host: &Host) -> Scene {
    let till = host.node("till", &[]).await;
    Scene::new(&till, (produce(&till, "readings"), consume(&till, "readings")))
}

pub(super) async fn no_confirm(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    let producer = produce(&till, "readings");
    let worker = stock.streams().consumer::<u64>().with_stream_id("readings");
    let mut worker = worker.shared("packers").build();
    tokio::spawn(async move { while worker.next().await.is_some() {} });
    soon(producer.send(1)).await.expect("accepted");
    Scene::new(&stock, (producer, till))
}

pub(super) async fn no_confirm_in_a_queue(host: &Host) -> Scene {
    let till = host.node("till", &[]).await;
    let queue = Queue::<u8>::new(&till, "mails");
    soon(queue.when().online()).await;
    let mut worker = queue.worker(1);
    for job in 0..8 {
        soon(queue.push(job)).await.expect("accepted");
        drop(soon(worker.next()).await);
    }
    Scene::empty()
}

/// The program ends with its consumer, before the node has stopped.
pub(super) async fn network_dropped(host: &Host) -> Scene {
    let mut consumer = consume(&host.node("stock", &[]).await, "readings");
    assert_eq!(soon(consumer.next()).await, None);
    assert_eq!(lines(&["its last `Network` was dropped"]), 1);
    Scene::empty()
}

pub(super) async fn handler_dropped(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    drop(serve(&till, Ok));
    Scene::new(&stock, (caller(&stock, "price"), till))
}

pub(super) async fn blocking_handler(host: &Host) -> Scene {
    let stock = host.node("stock", &[]).await;
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime");
    let builder = host.builder("till").with_bootstrap(stock.local().addr());
    let till: Network = runtime
        .spawn(async move { builder.build().await })
        .await
        .expect("no panic")
        .expect("a node");
    let (release, blocked) = mpsc::channel::<()>();
    let blocked = std::sync::Mutex::new(blocked);
    let handler =
        serve(&till, move |n| blocked.lock().expect("not poisoned").recv().map_or(Ok(n), Err));
    let top = host.start("top --json");
    next_json(&top, |line| line["calls"][0]["state"] == "ok");
    let price = caller(&stock, "price");
    let call = tokio::spawn(async move { price.call(1).await });
    let names_blocking = |it: &serde_json::Value| {
        it["cause"] == "silent" && it["advice"].as_str().expect("text").contains("blocking call")
    };
    let is_explained = move |line: &serde_json::Value| {
        line["troubles"].as_array().expect("a list").iter().any(names_blocking)
    };
    next_json(&top, is_explained);
    // A handle that is used during the stall logs it.
    let consumer = consume(&till, "readings");
    eventually(|| !consumer.is_online() && lines(&["event loop"]) > 0).await;
    drop((release, call, handler));
    runtime.shutdown_background();
    Scene::empty()
}

pub(super) async fn application_errors(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    let handler = serve(&till, |_| Err(()));
    let price = caller(&stock, "price");
    for n in 0..3 {
        assert!(matches!(soon(price.call(n)).await, Err(CallError::Application(()))));
    }
    Scene::new(&till, (handler, price, stock))
}

pub(super) async fn other_value_type(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    let maps = (Map::<String, u64>::new(&till, "stock"), Map::<String, i64>::new(&stock, "stock"));
    Scene::new(&stock, (maps, till))
}

pub(super) async fn other_signature(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    Scene::new(&stock, (ledger(&till, 1), ledger(&stock, 2), till))
}

pub(super) async fn apply_panics(host: &Host) -> Scene {
    let till = host.node("till", &[]).await;
    let group = ledger(&till, 1);
    soon(group.when().online()).await;
    assert!(soon(group.execute(false)).await.is_err());
    Scene::new(&till, group)
}

pub(super) async fn jobs_exit_without_shutdown(host: &Host) -> Scene {
    // Each job has a runtime directory of its own, as on another host.
    let till: Network = host.builder("till").with_open_access().build().await.expect("a node");
    let map = Map::<u64, u64>::new(&till, "stock");
    soon(map.when().online()).await;
    soon(map.insert(0, 0)).await.expect("accepted");
    let seed = *till.local().addr().addrs.first().expect("an address");
    for _ in 0..2 {
        let mut job = start(&format!("job {seed}"));
        assert!(
            tokio::task::spawn_blocking(move || job.exited()).await.expect("no panic").success()
        );
    }
    // The node keeps dialling the jobs, because it has no other peer.
    eventually_async(async || {
        let why = till.why("stock").await;
        why.known == 0 && !why.unheard.is_empty()
    })
    .await;
    assert_eq!(till.inspect().await.expect("a report").obstacles, []);
    Scene::new(&till, map)
}

/// Writes to the map, and exits without `shutdown`.
pub(super) async fn short_job(host: Host, seed: &str) {
    let builder = host.builder("job").with_open_access();
    let job: Network = builder.with_bootstrap(seed).build().await.expect("a node");
    let map = Map::<u64, u64>::new(&job, "stock");
    soon(map.when().online()).await;
    soon(map.insert(1, 1)).await.expect("accepted");
    drop(host);
    std::process::exit(0);
}

pub(super) async fn wrong_claim_of_consumer(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    stock.discovery().add_ticket(ticket("other", stock.local().id())).expect("the record has room");
    Scene::new(&stock, (guarded_producer(&till), consume(&stock, "readings"), till))
}

pub(super) async fn wrong_claim_of_producer(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    till.discovery().add_ticket(ticket("other", till.local().id())).expect("the record has room");
    let consumer = stock.streams().consumer::<u64>().with_stream_id("readings");
    let consumer = consumer.require_ticket(validator()).build();
    Scene::new(&till, (produce(&till, "readings"), consumer, stock))
}

pub(super) async fn ticket_of_another_node(host: &Host) -> Scene {
    let (till, stock) = pair(host).await;
    stock.discovery().add_ticket(ticket("shop", till.local().id())).expect("the record has room");
    Scene::new(&stock, (guarded_producer(&till), consume(&stock, "readings"), till))
}

pub(super) async fn ticket_file_missing(host: &Host) -> Scene {
    let till = host.node("till", &[]).await;
    let error = WatchedFile::ticket(host.0.join("till.jwt"), &till).expect_err("no file");
    assert!(error.to_string().contains("till.jwt"), "{error}");
    Scene::empty()
}

pub(super) async fn diskless_majority_restarted(host: &Host) -> Scene {
    majority_restarted(host, |node| ledger(node, 1)).await
}

pub(super) async fn majority_of_a_cache_restarted(host: &Host) -> Scene {
    majority_restarted(host, |node| ledger_builder(node, 1).lossy_cache().join()).await
}

async fn majority_restarted(host: &Host, open: fn(&Network) -> Group<Ledger>) -> Scene {
    let builder = host.builder("till").with_open_access();
    let till: Network = builder.with_founders(3).build().await.expect("a node");
    let seed = till.local().addr().addrs.first().expect("an address").to_string();
    let group = open(&till);
    let start_others = || [1, 2].map(|number| start(&format!("member {seed} {number}")));
    let mut others = start_others();
    soon(group.when().online()).await;
    soon(group.execute(true)).await.expect("accepted");
    soon(group.when().redundant()).await;
    others.iter_mut().for_each(Process::kill);
    Scene::new(&till, (group, start_others()))
}

/// Starts a member without a data directory, which has the same key after a restart.
pub(super) async fn member(host: &Host, seed: &str, number: u8) -> (Group<Ledger>, Network) {
    let builder = host.builder(&format!("stock-{number}")).with_founders(3).with_bootstrap(seed);
    let builder = builder.with_open_access().with_secret_key(SecretKey::from([number; 32]));
    let node = builder.build().await.expect("a node");
    (ledger(&node, 1), node)
}

async fn pair(host: &Host) -> (Network, Network) {
    let till = host.node("till", &[]).await;
    let stock = host.node("stock", &[&till]).await;
    (till, stock)
}

fn produce(node: &Network, name: &str) -> Producer<u64> {
    node.streams().producer().with_stream_id(name).build().expect("a producer")
}

fn consume(node: &Network, name: &str) -> Consumer<u64> {
    node.streams().consumer().with_stream_id(name).build()
}

fn serve(
    node: &Network,
    price: impl Fn(u64) -> Result<u64, ()> + Send + Sync + 'static,
) -> Handler<u64, u64, ()> {
    let handler = node.functions().handler().with_function_id("price");
    handler.serve(move |n, _| std::future::ready(price(n))).expect("a handler")
}

fn caller(node: &Network, name: &str) -> Caller<u64, u64, ()> {
    node.functions().caller().with_function_id(name).build()
}

fn guarded_producer(node: &Network) -> Producer<u64> {
    let producer = node.streams().producer().with_stream_id("readings");
    producer.require_ticket(validator()).build().expect("a producer")
}

fn validator() -> Jwt {
    Jwt::with_key(Hs256::new([7; 32])).allow_issuer("shop")
}

fn ticket(issuer: &str, holder: PeerId) -> Ticket {
    let tickets = JwtTicketBuilder::new(Hs256::new([7; 32])).issuer(issuer);
    tickets.expires_in(Duration::from_secs(3_600)).build(&holder)
}

fn ledger(node: &Network, signature: u8) -> Group<Ledger> {
    ledger_builder(node, signature).join()
}

fn ledger_builder(node: &Network, signature: u8) -> mosaik::groups::GroupBuilder<'_, Ledger> {
    // The automatic recovery must not end the wait that a row examines.
    let timing =
        ConsensusConfig { dead_voter_timeout: Duration::from_secs(3_600), ..Default::default() };
    let group = node.groups().with_key(GroupKey::from_secret("secret of the ledger"));
    group.with_consensus_config(timing).with_state_machine(Ledger(signature))
}

/// A state machine with this signature, which panics at the command `false`.
#[derive(Clone, Copy)]
pub(crate) struct Ledger(pub(crate) u8);

impl StateMachine for Ledger {
    type Command = bool;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from_u8(self.0)
    }

    fn apply(&mut self, is_valid: bool, _: &dyn ApplyContext) {
        assert!(is_valid);
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }
}
