//! Tests of a store's state machine, including data that was stored without type declarations.

use std::time::Duration;

use futures_util::future::join_all;
use mosaik_driver::groups::{Group, GroupKey, LogReplaySync, SnapshotMachine};
use mosaik_driver_tokio::Network;
use mosaik_proto::{NetworkId, collections::table};
use mosaik_testkit::{eventually_async, soon};

use super::*;
use crate::{
    Step, Store,
    key::{encode_key, encode_value},
};

macro_rules! version {
    ($module:ident: $($variant:ident)*) => {
        mod $module {
            #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
            pub(super) enum Plan { $($variant),* }
        }
    };
}
version!(v1: Free Paid);
version!(v2: Free Paid Trial);
version!(reordered: Paid Free);

/// A store state machine that applies type declarations as plain writes.
struct Uncatalogued(StoreMachine);

impl StateMachine for Uncatalogued {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.0.signature()
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        let steps = match command {
            Command::Write(part, command) => vec![(part, command)],
            Command::Transact { when, then, .. } => {
                assert!(when.is_empty());
                then
            }
            Command::Delete { .. }
            | Command::Since(..)
            | Command::KeepIds(_)
            | Command::EnableSessions => {
                panic!("cannot decode {command:?}")
            }
        };
        for (part, command) in steps {
            self.0.write(part, &command, context);
        }
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Starts a member without a catalog that has written `1 => Paid` to the map "plans", and a second
/// node connected to it.
async fn uncatalogued() -> (Group<Uncatalogued>, Part, [Network; 2]) {
    let id = NetworkId::random();
    let nodes = [Network::new(id).await.unwrap(), Network::new(id).await.unwrap()];
    let groups = nodes[0].groups().with_key(GroupKey::from_secret("shop"));
    let group = groups.with_state_machine(Uncatalogued(StoreMachine::new(true, [0; 8]))).join();
    let types = Entries::<u32, v1::Plan>::types().signature();
    let part = Part::new(Kind::Entries, "plans".into(), types);
    let insert = table::Command::Insert(vec![(
        encode_key(&1_u32).unwrap(),
        encode_value(&v1::Plan::Paid).unwrap(),
    )]);
    soon(group.when().online()).await;
    soon(group.execute(Command::Write(part, insert.encode().unwrap()))).await.unwrap();
    nodes[1].discovery().sync_with(nodes[0].local().addr()).await.unwrap();
    (group, part, nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_84_a_member_without_a_catalog_keeps_the_same_state() {
    let (old, part, nodes) = uncatalogued().await;
    let store = <Store>::new(&nodes[1], "shop");
    let plans = store.map::<u32, v2::Plan>("plans");
    soon(plans.when().online()).await;
    assert_eq!(plans.get(&1), Some(v2::Plan::Paid));
    soon(plans.insert(2, v2::Plan::Trial)).await.unwrap();
    let sale = store.transact().then(&plans, Step::Remove(1)).then(&store.counter("sold"), 1);
    let version = soon(sale.commit()).await.unwrap().version();
    soon(old.when().committed().reaches(version.0)).await;
    assert_eq!(old.read(|it| it.0.digest()), store.group().read(StoreMachine::digest));
    assert!(old.read(|it| it.0.has_data(&part)));
    assert!(store.map::<u32, reordered::Plan>("plans").try_get(&2).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_84_a_write_before_the_store_is_loaded_finds_undeclared_data() {
    let (_old, _, nodes) = uncatalogued().await;
    let store = <Store>::new(&nodes[1], "shop");
    let plans = store.map::<u32, v2::Plan>("plans");
    eventually_async(async || plans.insert(2, v2::Plan::Trial).await.is_ok()).await;
    assert!(plans.iter().eq([(1, v2::Plan::Paid), (2, v2::Plan::Trial)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn undeclared_data_is_unclaimed_until_its_types_open_it() {
    let (old, _, nodes) = uncatalogued().await;
    let store = <Store>::new(&nodes[1], "shop");
    soon(store.when().reaches(crate::Version(old.committed()))).await;
    let unclaimed = |kind| store.group().read(|machine| machine.has_unclaimed_data(kind));
    assert!(store.map::<u32, reordered::Plan>("plans").is_empty());
    assert!(unclaimed(Kind::Entries) && !unclaimed(Kind::Row));
    assert_eq!(store.map::<u32, v1::Plan>("plans").len(), 1);
    assert!(!unclaimed(Kind::Entries));
}

/// GRP-106: each collection is a byte string after its id, and one that was never written is left out.
#[test]
fn a_snapshot_has_the_stored_format() {
    let part = |kind| Part::new(kind, "name".into(), UniqueId::zero());
    let row = wire::encode(&Bytes::from(vec![7; 100_000])).repeat(4);
    let mut bytes = Vec::new();
    wire::encode_into(&(part(Kind::Row), Bytes::from(row)), &mut bytes);
    wire::encode_into(&(part(Kind::Sum), wire::encode(&1_i64)), &mut bytes);
    let store = StoreMachine::new(true, [0; 8]).restore(&bytes).unwrap();
    assert_eq!(
        store.read::<VecContent<Bytes>, _>(&part(Kind::Row), |it| it.content().values.len()),
        4
    );
    store.read::<CellContent<u8, false>, _>(&part(Kind::Cell), |_| ());
    store.read::<Entries<u8, u8>, _>(&part(Kind::Entries), |_| ());
    assert!(store.pieces().flatten().eq(bytes.iter().copied()));
    assert!(store.pieces().all(|piece| piece.len() < 200_000));
    assert!(store.restore(&bytes[..bytes.len() / 2]).is_err());
}

#[test]
fn opening_a_collection_does_not_copy_its_values() {
    let part = Part::new(Kind::Row, "name".into(), UniqueId::zero());
    let bytes = wire::encode(&(part, wire::encode(&Bytes::from(vec![7; 100]))));
    let store = StoreMachine::new(true, [0; 8]).restore(&bytes).unwrap();
    let raw = store.read::<VecContent<Raw>, _>(&part, |it| it.content().values.clone());
    let typed = store.read::<VecContent<Bytes>, _>(&part, |it| it.content().values.clone());
    assert!(std::ptr::eq(&raw.get(0).unwrap()[..], &typed.get(0).unwrap()[..]));
}

/// The reserved log is part of the digest, so replicas would disagree without it.
#[tokio::test]
async fn que_20_the_snapshot_of_a_store_keeps_a_new_kind_after_its_deletion() {
    let node = Network::new(NetworkId::random()).await.expect("a node");
    let store = <Store>::new(&node, "store");
    let has_new_kind = || {
        let mut parts = store
            .group()
            .read(|machine| machine.parts.read().unwrap().keys().copied().collect::<Vec<_>>());
        parts.retain(|part| store.group().read(|machine| machine.has_data(part)));
        parts.iter().any(|part| part.kind.is_gated())
    };
    soon(store.counter("sent").add(1)).await.expect("added");
    assert!(!has_new_kind());
    let queue = soon(store.queue::<u8>("jobs")).await.expect("opened");
    soon(queue.delete()).await.expect("deleted");
    assert!(has_new_kind());
}

#[tokio::test(flavor = "multi_thread")]
async fn col_47_a_write_visits_no_other_collection() {
    const EACH: usize = 40;
    let node = Network::new(NetworkId::random()).await.unwrap();
    let store = <Store>::new(&node, "store");
    let busy = store.map::<u32, u32>("busy");
    soon(busy.insert(0, 0)).await.unwrap();
    let open = (0..EACH).map(async |number| {
        let map = |kind| store.map::<u32, u32>(format!("{kind}-{number}"));
        map("plain").insert(0, 0).await.unwrap();
        map("ttl").insert_for(0, 0, Duration::from_secs(3_600)).await.unwrap();
        map("ephemeral").insert_ephemeral(0, 0).await.unwrap();
        store.log(format!("log-{number}")).await.unwrap().append(0_u8).await.unwrap();
        let queue = store.queue::<u8>(format!("queue-{number}")).await.unwrap();
        queue.push(0).await.unwrap();
        let mut worker = queue.worker(1);
        (worker.next().await, worker, store.lock(format!("lock-{number}")).lock().await.unwrap())
    });
    let _held = soon(join_all(open)).await;
    let counts = || {
        let read = |it: &StoreMachine, at: Index| (it.parts.read().unwrap().untimed_visits, at.0);
        store.group().read_at(read)
    };

    let before = counts();
    for number in 0..50 {
        soon(busy.insert(0, number)).await.unwrap();
    }
    let after = counts();
    // The commands include the checkpoints of the TTLs. A snapshot may add one pass.
    let commands = (after.1 - before.1) as usize;
    assert!((50..=commands + 7 * EACH).contains(&(after.0 - before.0)), "{before:?}, {after:?}");
    store.group().read(|machine| machine.assert_invariants(&Check::default()));
}

#[tokio::test(flavor = "multi_thread")]
async fn col_47_the_total_size_follows_writes_expiry_deletions_and_restores() {
    let node = Network::new(NetworkId::random()).await.unwrap();
    let store = <Store>::new(&node, "store");
    let entries = |machine: &StoreMachine| {
        machine.assert_invariants(&Check::default());
        machine.live_entries()
    };
    let map = store.map::<u32, u32>("map");
    soon(map.insert(0, 0)).await.unwrap();
    let first = store.group().read(entries);
    soon(map.extend((1..10).map(|key| (key, 0)))).await.unwrap();
    soon(map.insert_for(10, 0, Duration::from_millis(1))).await.unwrap();
    eventually_async(async || store.group().read(entries) == first + 9).await;
    store.group().read(|machine| {
        let bytes: Vec<_> = machine.pieces().flatten().collect();
        assert_eq!(entries(&machine.restore(&bytes).unwrap()), first + 9);
        assert_eq!(entries(&machine.without_content().unwrap()), 0);
    });
    soon(map.delete()).await.unwrap();
    // A tombstone has replaced the entry in the catalog.
    assert_eq!(store.group().read(entries), first - 1);
}
