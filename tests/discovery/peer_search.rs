//! Tests automatic peer discovery at startup.

use mosaik::{collections::Map, driver::book::Books, *};
use mosaik_sim::Role;
use mosaik_testkit::{TempDir, eventually, soon};

use crate::common::{simulated_nodes::modelled, when_online};

/// DISC-55: nodes that start together with default settings form one cluster.
#[tokio::test]
async fn concurrent_first_writes_both_survive() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let write = async |key: u8| {
        let network = Network::new(id).await?;
        let map = when_online!(Map::<u8, u8>::new(&network, "scores"));
        map.insert(key, 100).await?;
        anyhow::Ok((network, map))
    };
    let ((_a, a), (_b, b)) = tokio::try_join!(write(1), write(2))?;
    eventually(|| a.len() == 2 && b.len() == 2).await;
    Ok(())
}

/// DISC-59: a restarted member dials the addresses in its `peers` file, even if a line is corrupt.
#[tokio::test]
async fn a_restarted_member_finds_its_voters_without_a_seed() -> anyhow::Result<()> {
    let (id, dirs) = (NetworkId::random(), [(); 3].map(|()| TempDir::new()));
    let host = |n: usize| {
        let builder = Network::builder(id).with_books(Books::isolated()).with_founders(3);
        builder.with_addresses(([127, 0, 0, 1], 0)).with_data_dir(dirs[n].path())
    };
    let a = host(0).build().await?;
    let b = host(1).with_bootstrap(a.local().addr()).build().await?;
    let c = host(2).with_bootstrap(a.local().addr()).build().await?;
    let maps = [&a, &b, &c].map(|node| Map::<u8, u8>::new(node, "scores"));
    soon(maps[2].when().online()).await;
    maps[2].insert(1, 1).await?;
    let file = dirs[2].path().join("peers");
    eventually(|| std::fs::read_to_string(&file).is_ok_and(|it| it.lines().count() == 2)).await;
    c.shutdown().await;
    std::fs::write(&file, [b"\xff\n".to_vec(), std::fs::read(&file)?].concat())?;

    let c = host(2).build().await?;
    let map = when_online!(Map::<u8, u8>::new(&c, "scores"));
    assert_eq!(map.get(&1), Some(1));
    Ok(())
}

/// DISC-59: the `peers` file survives a power loss right after it was written.
#[test]
fn saved_members_survive_a_power_loss() {
    let saved = |text: Vec<u8>| String::from_utf8_lossy(&text).lines().count();
    for seed in 0..8 {
        let mut nodes = modelled(seed);
        let hosts =
            [(); 2].map(|()| nodes.add_node(Role::Server, |builder| builder.with_founders(2)));
        let _maps = hosts.map(|host| Map::<u8, u8>::new(&nodes.start(host), "scores"));
        let volume = nodes.world().volume(hosts[0]);
        nodes.wait_until(|| volume.read("/data/peers").is_ok_and(|text| saved(text) == 1));
        nodes.crash(hosts[0]);
        assert_eq!(volume.read("/data/peers").map(saved).ok(), Some(1), "seed {seed}");
    }
}
