//! Local reads of collections, and the state machine of a map in isolation.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hint::black_box,
};

use mosaik::{
    NetworkId,
    collections::{Map, Set, Vec as ReplicatedVec},
    discovery::Config,
    proto::{
        collections::{Blob, Table, table::Command},
        groups::Index,
    },
};
use mosaik_bench_support::{
    options::Options,
    report::comparison,
    runtime::{Node, NodeRuntime},
    timing::Timer,
};

use crate::{FILL_BATCH, key, scattered};

const SMALL: usize = 1_000;
const LARGE: usize = 100_000;

/// Measures reads of collections whose only replica is this node.
pub(crate) async fn reads(options: &Options, runtime: &NodeRuntime) {
    let node = runtime.node(NetworkId::random(), Config::builder()).await;
    for (count, size) in [(SMALL, "1k"), (LARGE, "100k")] {
        string_keys(options, &node, count, size).await;
        integer_keys(options, &node, count, size).await;
    }
    node.shutdown().await;
}

async fn string_keys(options: &Options, node: &Node, count: usize, size: &str) {
    let names = ["map/get/", "map/get-str/", "map/iter/"].map(|name| format!("{name}{size}"));
    if !names.iter().any(|name| options.wants(name)) {
        return;
    }
    let map = Map::<String, u64>::new(node, size);
    let pairs = Vec::from_iter((0..count).map(|at| (key(at), at as u64)));
    for batch in pairs.chunks(FILL_BATCH) {
        map.extend(batch.iter().cloned()).await.expect("the write commits");
    }
    let (hashed, sorted) = (HashMap::<_, _>::from_iter(pairs.clone()), BTreeMap::from_iter(pairs));
    // The lookup keys are allocated in lookup order, so reading them causes few cache misses.
    let keys: Vec<_> = shuffled(count).map(key).collect();
    let texts: Vec<&str> = keys.iter().map(String::as_str).collect();
    let [get, get_str, iter] = names;
    let (ours, theirs) = (each(&keys, |key| map.get(key)), each(&keys, |key| hashed.get(key)));
    compare(options, &get, count, ours, "HashMap", theirs);
    let (ours, theirs) = (each(&texts, |key| map.get(*key)), each(&texts, |key| hashed.get(*key)));
    compare(options, &get_str, count, ours, "HashMap", theirs);
    let ours = || assert_eq!(map.iter().map(black_box).count(), count);
    let theirs = || assert_eq!(sorted.clone().into_iter().map(black_box).count(), count);
    compare(options, &iter, count, ours, "BTreeMap-clone", theirs);
}

async fn integer_keys(options: &Options, node: &Node, count: usize, size: &str) {
    let names = ["map/get-u64/", "set/contains/", "vec/get/"].map(|name| format!("{name}{size}"));
    if !names.iter().any(|name| options.wants(name)) {
        return;
    }
    let map = Map::<u64, u64>::new(node, size);
    let set = Set::<u64>::new(node, size);
    let vec = ReplicatedVec::<u64>::new(node, size);
    let numbers: Vec<_> = (0..count).map(scattered).collect();
    let indexes: Vec<_> = shuffled(count).collect();
    let keys: Vec<_> = indexes.iter().map(|at| numbers[*at]).collect();
    for batch in numbers.chunks(FILL_BATCH) {
        map.extend(batch.iter().map(|it| (*it, *it))).await.expect("the write commits");
        set.extend(batch.iter().copied()).await.expect("the write commits");
        vec.extend(batch.iter().copied()).await.expect("the write commits");
    }
    let [get, contains, at] = names;
    let std: HashMap<_, _> = numbers.iter().map(|it| (*it, *it)).collect();
    let (ours, theirs) = (each(&keys, |key| map.get(key)), each(&keys, |key| std.get(key)));
    compare(options, &get, count, ours, "HashMap", theirs);
    let std: HashSet<_> = numbers.iter().copied().collect();
    let ours = each(&keys, |key| set.contains(key).then_some(()));
    let theirs = each(&keys, |key| std.contains(key).then_some(()));
    compare(options, &contains, count, ours, "HashSet", theirs);
    let ours = each(&indexes, |at| vec.get(*at as u64));
    compare(options, &at, count, ours, "Vec", each(&indexes, |at| numbers.get(*at)));
}

/// Measures the state machine of a map, without a node.
pub(crate) fn table(options: &Options) {
    let [apply, freeze, restore] = ["table/apply", "table/freeze", "table/restore"];
    if ![apply, freeze, restore].iter().any(|name| options.wants(name)) {
        return;
    }
    let pair = |at| (Blob::from(key(at).as_str()), Blob::from(&scattered(at).to_be_bytes()[..]));
    let pairs: Vec<_> = (0..LARGE).map(pair).collect();
    let fill_table = || {
        let mut table = Table::default();
        for pair in &pairs {
            table.apply(Command::Insert(vec![pair.clone()]), Index(1), |change| {
                black_box(change);
            });
        }
        table
    };
    let fill_std = || {
        let mut std = BTreeMap::new();
        std.extend(pairs.iter().cloned().map(black_box));
        std
    };
    compare(options, apply, LARGE, fill_table, "BTreeMap", fill_std);

    let (table, std, mut snapshot) = (fill_table(), fill_std(), Vec::new());
    table.write(&mut snapshot);
    let write = || {
        snapshot.clear();
        table.write(&mut snapshot);
    };
    let encode = || postcard::to_stdvec(&std).expect("the map encodes");
    compare(options, freeze, LARGE, write, "BTreeMap-postcard", encode);

    let encoded = encode();
    let read = || assert_eq!(Table::read(&snapshot).map(|table| table.len()), Ok(LARGE));
    let decode =
        || postcard::from_bytes::<BTreeMap<Blob, Blob>>(&encoded).expect("the map decodes");
    compare(options, restore, LARGE, read, "BTreeMap-postcard", decode);
}

/// Times two routines that each perform `operations` operations, and prints the comparison.
fn compare<A, B>(
    options: &Options,
    name: &str,
    operations: usize,
    mut ours: impl FnMut() -> A,
    peer: &str,
    mut theirs: impl FnMut() -> B,
) {
    if !options.wants(name) {
        return;
    }
    let mut timer = Timer::new(10, options.time);
    let ours = timer.time(name, operations, |bencher| bencher.iter(&mut ours));
    let theirs = timer.time(&format!("{name}/{peer}"), operations, |it| it.iter(&mut theirs));
    if let (Some(ours), Some(theirs)) = (ours, theirs) {
        comparison(name, ours.median, peer, theirs.median, "ns");
    }
}

/// Returns a routine that looks up every key and checks that it is found.
fn each<'a, K, V>(keys: &'a [K], get: impl Fn(&'a K) -> Option<V>) -> impl Fn() {
    move || keys.iter().for_each(|key| assert!(black_box(get(key)).is_some()))
}

/// Returns the numbers below `count` in a pseudo-random order.
fn shuffled(count: usize) -> impl Iterator<Item = usize> {
    let mut numbers: Vec<_> = (0..count).collect();
    numbers.sort_unstable_by_key(|at| scattered(*at).reverse_bits());
    numbers.into_iter()
}
