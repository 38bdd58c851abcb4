//! Prefix scans of maps with tuple keys, against a filter over all keys.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    ops::{
        Bound::{self, Excluded, Included, Unbounded},
        RangeBounds,
    },
};

use chrono::DateTime;
use mosaik::collections::{Map, eventual};

use crate::common::simulated_nodes::{Nodes, modelled};

const TENANTS: [&str; 5] = ["", "a", "a\0", "ab", "b"];

fn ranges<T: Clone>(values: &[T]) -> Vec<(Bound<T>, Bound<T>)> {
    let bounds = values.iter().flat_map(|it| [Included(it.clone()), Excluded(it.clone())]);
    let bounds = Vec::from_iter(bounds.chain([Unbounded]));
    let from =
        |start: &Bound<T>| Vec::from_iter(bounds.iter().map(|end| (start.clone(), end.clone())));
    bounds.iter().flat_map(from).collect()
}

/// Checks a Raft map and an eventual one whose keys have these second elements.
macro_rules! check_with {
    ($seconds:expr) => {{
        let mut keys = BTreeSet::new();
        for (tenant, second) in TENANTS.iter().flat_map(|it| $seconds.map(|second| (it, second))) {
            keys.extend([0, u8::MAX].map(|id| (String::from(*tenant), second, id)));
        }
        let mut nodes = modelled(1);
        let [node] = nodes.connected();
        check_with!($seconds, keys, nodes, Map::new(&node, "raft"));
        check_with!($seconds, keys, nodes, eventual::Map::new(&node, "eventual"));
    }};
    ($seconds:expr, $keys:ident, $nodes:ident, $map:expr) => {{
        let map = $map;
        $nodes.wait(map.extend($keys.iter().map(|key| (key.clone(), ())))).expect("written");
        for tenant in TENANTS.into_iter().chain(["aa", "c"]) {
            let own = || $keys.iter().filter(|key| key.0 == tenant).map(|key| (key.clone(), ()));
            assert!(map.prefix(tenant).eq(own()), "{tenant:?}");
            for range in ranges(&$seconds) {
                let expected = || own().filter(|(key, ())| range.contains(&key.1));
                assert!(map.prefix_range(tenant, range).eq(expected()), "{tenant:?} {range:?}");
                assert!(map.prefix_range(tenant, range).rev().eq(expected().rev()));
            }
            for second in $seconds {
                let prefix = (String::from(tenant), second);
                let expected = || own().filter(|(key, ())| key.1 == second);
                assert!(map.prefix(&prefix).eq(expected()), "{prefix:?}");
                assert!(map.prefix_range(&prefix, 1..).eq(expected().skip(1)), "{prefix:?}");
            }
        }
    }};
}

#[test]
fn col_57_a_prefix_of_plain_keys_has_exactly_its_entries() {
    check_with!([0, 255, 256, u16::MAX]);
}

#[test]
fn col_57_a_prefix_follows_ord_where_the_stored_order_differs() {
    let millis = [0, 250, 1_000, 1_001];
    check_with!(millis.map(|it| DateTime::from_timestamp_millis(it).expect("valid")));
    check_with!([0, 1, u8::MAX].map(Reverse));
}

#[test]
fn col_57_both_ends_of_a_scan_meet_without_a_gap_or_a_repetition() {
    let mut nodes = modelled(1);
    let [node] = nodes.connected();
    let map = Map::<(u8, u16), ()>::new(&node, "map");
    let keys = [254, 255].into_iter().flat_map(|first| (0..600).map(move |it| ((first, it), ())));
    nodes.wait(map.extend(keys)).expect("committed");
    for front in [0, 1, 2, 3, 300, 599, 600] {
        let mut entries = map.prefix(&255).map(|(key, ())| key.1);
        assert!(entries.by_ref().take(front.into()).eq(0..front));
        assert!(entries.rev().eq((front..600).rev()));
    }
}
