//! A program that links the simulator, and runs it, still has ordinary real nodes.

use std::{path::Path, time::Duration};

use mosaik::{Network, NetworkId, collections::Map};
use mosaik_sim::{Fault, level2};
use mosaik_testkit::{TempDir, soon};

use crate::common::no_auto_bootstrap;

async fn start_real(id: NetworkId, dir: &Path) -> (Network, Map<u32, String>) {
    let builder = Network::builder(id)
        .with_discovery(no_auto_bootstrap())
        .with_addresses(([127, 0, 0, 1], 0))
        .with_data_dir(dir);
    let network = soon(builder.build()).await.expect("the real directory is free");
    let map = Map::new(&network, "map");
    soon(map.when().online()).await;
    (network, map)
}

#[tokio::test]
async fn a_real_and_a_simulated_node_use_one_path_on_one_thread() {
    let id = NetworkId::random();
    let dir = TempDir::new();
    let path = dir.to_path_buf();
    let mut world = level2::World::new(1);
    let host = world.spawn_node("simulated", move |host| {
        let builder = level2::NetworkBuilder::new(id).with_data_dir(path.clone());
        async move {
            let network = builder.build().await.expect("the simulated directory is free");
            let map = Map::<u32, String>::new(&network, "map");
            map.when().online().await;
            map.insert(map.len() as u32 + 10, "simulated".into()).await.expect("committed");
            host.stopping().await;
        }
    });
    world.run_for(Duration::from_secs(30)).unwrap();
    assert_eq!(std::fs::read_dir(&*dir).unwrap().count(), 0);

    let (network, map) = start_real(id, &dir).await;
    world.inject(Fault::Crash(host));
    world.inject(Fault::Start(host));
    world.run_for(Duration::from_secs(30)).unwrap();
    soon(map.insert(1, "real".into())).await.expect("committed");
    let simulated_key = world.volume(host).read(dir.join("key.pub")).unwrap();
    assert_ne!(std::fs::read(dir.join("key.pub")).unwrap(), simulated_key);
    world.volume(host).wipe();
    drop(world);
    assert!(
        mosaik_driver::internal::backup::holder(&*dir).unwrap().is_some(),
        "the real lock is still held"
    );
    soon(network.shutdown()).await;

    let (_network, map) = start_real(id, &dir).await;
    assert!(map.keys().eq([1]));
}
