//! Tests declared names, initial members and the options of `collection!`.

use mosaik::{
    collections::{Set, Store},
    declare::collection,
    groups::Blocked,
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{discover_all, is_ready, no_auto_bootstrap, node, nodes};

const NAME: &str = "flags";
collection!(Flags = Set<u8>, "flags", founders: 2);
collection!(FlagsTool = Set<u8>, NAME, non_voting: true);
collection!(Secret = Set<u8>, "s3cret", name: "public");

#[tokio::test]
async fn strings_are_names_but_ids_and_keys_are_not() {
    fn name(node: &Network, id: impl Into<StoreId>) -> Option<String> {
        Set::<u8>::new(node, id).admin().name().map(str::to_owned)
    }
    let [node] = nodes().await;
    let [a, b, c] = ["a", "b", "c"].map(String::from);
    assert_eq!(name(&node, a.as_str()), Some(a));
    assert_eq!(name(&node, &b), Some(b));
    assert_eq!(name(&node, c.clone()), Some(c));
    assert_eq!(name(&node, StoreId::random()), None);
    assert_eq!(name(&node, StoreId::random().to_string()), None);
    assert_eq!(name(&node, &StoreId::random().to_string()[1..]), None);
    assert_eq!(node.groups().with_key(GroupKey::from_secret("key")).join().admin().name(), None);
    assert_eq!(Secret::reader(&node).admin().name(), Some("public"));
    assert_eq!(Flags::reader(&node).admin().name(), Some("flags"));
    let part = <Store>::new(&node, "two\nlines").counter("part");
    assert!(part.admin().to_string().starts_with(r#""two\nlines""#));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_write_waits_for_voting_founders() {
    let id = NetworkId::random();
    let builder = Network::builder(id).with_discovery(no_auto_bootstrap()).with_founders(2);
    let a = soon(builder.build()).await.expect("a node");
    let b = node(id, no_auto_bootstrap()).await;
    discover_all([&a, &b]).await;
    let (by_default, by_macro) = (Set::<u8>::new(&a, "default"), Flags::writer(&b));
    let tool = FlagsTool::writer(&a);
    for set in [&by_default, &by_macro] {
        eventually(|| set.admin().status().blocked == Some(Blocked::Founders)).await;
        assert!(!is_ready(set.when().loaded()));
    }
    assert!(!tool.admin().status().can_vote);
    assert_eq!(tool.admin().name(), Some("flags"));

    let config = CollectionConfig::default().with_founders(1);
    let overridden = Set::<u8>::new_with_config(&a, "alone", config);
    let _second = (Set::<u8>::new(&b, "default"), Flags::writer(&a));
    for set in [&by_default, &by_macro, &overridden] {
        soon(set.when().loaded()).await;
        soon(set.insert(1)).await.expect("committed");
    }
}
