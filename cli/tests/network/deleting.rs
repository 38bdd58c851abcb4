//! `mosaik delete`.

use mosaik::{
    Network, NetworkId,
    collections::{Map, Store},
};
use mosaik_testkit::soon;

use crate::host::Host;

#[tokio::test(flavor = "multi_thread")]
async fn only_a_confirmed_command_deletes_and_only_what_it_names() {
    let host = Host::new();
    let builder = Network::builder(NetworkId::random()).with_data_dir(host.0.join("a"));
    let node = builder.build().await.unwrap();
    let (job, app) = (Map::<u32, u32>::new(&node, "job"), <Store>::new(&node, "app"));
    let (rows, kept) = (app.map::<u32, u32>("rows"), app.map::<u32, u32>("kept"));
    for map in [&job, &rows, &kept] {
        soon(map.when().online()).await;
        soon(map.insert(1, 1)).await.unwrap();
    }
    for (words, text) in [
        ("delete a --yes", "--group"),
        ("delete a -g job", "--yes"),
        ("delete a -g app --collection rows", "--yes"),
        ("delete a -g jbo --yes", "no group matches"),
    ] {
        host.assert_refused(words, text).await;
    }
    host.expect_output("delete a -g job --collection rows --yes", 1, &["not a store"]).await;
    host.expect_output("delete a -g app --collection rwos --yes", 1, &["no collection"]).await;
    assert_eq!([&job, &rows, &kept].map(Map::len), [1, 1, 1]);

    host.expect_output("delete a -g app --collection rows --yes", 0, &["deleted"]).await;
    host.expect_output("delete a -g job --yes", 0, &["deleted"]).await;
    for map in [&job, &rows] {
        soon(map.when().deleted()).await;
    }
    assert!(!host.0.join("a").join(job.group_id().to_string()).exists());
    assert_eq!(kept.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn restoring_one_group_undoes_its_deletion() {
    let (host, id) = (Host::new(), NetworkId::random());
    let start = async || {
        let node = Network::builder(id).with_data_dir(host.0.join("a")).build().await.unwrap();
        let maps = ["job", "kept"].map(|name| Map::<u32, u32>::new(&node, name));
        for map in &maps {
            soon(map.when().online()).await;
        }
        (node, maps)
    };
    let (node, [job, kept]) = start().await;
    soon(job.insert(1, 1)).await.unwrap();
    host.expect_output("backup a file", 0, &["Saved"]).await;
    soon(kept.insert(2, 2)).await.unwrap();
    host.assert_refused("restore file a -g job --yes", "Stop the node").await;
    node.shutdown().await;
    host.assert_refused("restore file a -g job --yes", "mosaik delete").await;
    host.assert_refused("restore --check file -g jbo", "no group matches").await;

    let (node, _maps) = start().await;
    host.expect_output("delete a -g job --yes", 0, &["deleted"]).await;
    node.shutdown().await;
    host.expect_output("restore file a -g job --yes", 0, &["Restored", "open it again"]).await;
    let (_node, [job, kept]) = start().await;
    assert_eq!((job.get(&1), kept.get(&2)), (Some(1), Some(2)));
}
