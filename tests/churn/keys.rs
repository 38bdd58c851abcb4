//! Keys of a long-lived map.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map, Step, eventual},
    proto::limits::JOURNAL_CHANGES,
};

use super::{row::Operation, site::Site};

/// The keys of one operation. They make a leak per key stand out from the history per command.
const KEYS: u64 = 16;
const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

fn keys(number: u64) -> impl Iterator<Item = u64> {
    number * KEYS..(number + 1) * KEYS
}

/// Runs `operation` on a durable map of two voters, whose history for watchers is full.
fn on_map(site: &mut Site, operation: fn(&mut Site, &Map<u64, u8>, u64)) -> Operation {
    let members = [(); 2].map(|()| {
        let (node, config) = (site.durable_node(), CollectionConfig::default().with_founders(2));
        (Map::new_with_config(&node, "map", config), node)
    });
    let map = &members[0].0;
    let changes = (0..=JOURNAL_CHANGES).map(|change| (0, change as u8));
    site.cluster.wait(map.when().online());
    site.cluster.wait(map.extend(changes)).expect("committed");
    Box::new(move |site, number| operation(site, &members[number as usize % 2].0, number))
}

fn commit(site: &mut Site, map: &Map<u64, u8>, steps: impl Iterator<Item = Step<u64, u8>>) {
    let transaction = steps.fold(map.transact(), |transaction, step| transaction.then(step));
    _ = site.cluster.wait(transaction.commit()).expect("committed");
}

pub(super) fn plain(site: &mut Site) -> Operation {
    on_map(site, |site, map, number| {
        site.cluster.wait(map.extend(keys(number).map(|key| (key, 0)))).expect("committed");
        site.cluster.wait(map.remove_many(keys(number))).expect("committed");
    })
}

pub(super) fn expiring(site: &mut Site) -> Operation {
    on_map(site, |site, map, number| {
        let ttl = Duration::from_millis(50);
        commit(site, map, keys(number).map(|key| Step::InsertFor(key, 0, ttl)));
    })
}

/// A TTL that ends early leaves no timer behind, however it ends.
pub(super) fn long_ttls(site: &mut Site) -> Operation {
    on_map(site, |site, map, number| {
        commit(site, map, keys(number).map(|key| Step::InsertFor(key, 0, YEAR)));
        match number % 3 {
            0 => commit(site, map, keys(number).map(Step::Remove)),
            1 => _ = site.cluster.wait(map.remove_many(keys(number))).expect("committed"),
            _ => _ = site.cluster.wait(map.clear()).expect("committed"),
        }
    })
}

pub(super) fn ephemeral(site: &mut Site) -> Operation {
    on_map(site, |site, map, number| {
        let inserts = keys(number).map(|key| Step::InsertEphemeral(key, 0));
        commit(site, map, inserts.chain(keys(number - 1).map(Step::Remove)));
    })
}

/// Values that soon fill the history for watchers, and would soon fill a disk.
pub(super) fn large(site: &mut Site) -> Operation {
    let node = site.durable_node();
    let map = Map::new(&node, "map");
    Box::new(move |site, number| {
        let _node = &node;
        site.cluster.wait(map.insert(number, "x".repeat(64 << 10))).expect("committed");
        site.cluster.wait(map.remove(&(number - 1))).expect("committed");
    })
}

/// The values are large, so that the replicas' recent deltas soon reach their limit.
pub(super) fn eventual(site: &mut Site) -> Operation {
    let members = [(); 2].map(|()| {
        let node = site.durable_node();
        (eventual::Map::<u64, String>::new(&node, "map"), node)
    });
    Box::new(move |site, number| {
        let [writer, remover] = [number, number + 1].map(|at| &members[at as usize % 2].0);
        let entries = keys(number).map(|key| (key, "x".repeat(8 << 10)));
        site.cluster.wait(writer.extend(entries)).expect("written");
        site.cluster.wait_until(|| remover.try_len() == Ok(KEYS as usize));
        site.cluster.wait(remover.remove_many(keys(number))).expect("written");
        site.cluster.wait_until(|| writer.is_empty());
    })
}
