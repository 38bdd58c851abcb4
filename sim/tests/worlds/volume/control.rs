//! The CLI operates a node whose volume is full.

use mosaik_collections::Map;
use mosaik_operator::internal::{self as operator, Goal, Target};
use mosaik_sim::{Cluster, Failure, Role, level2::World};

use super::nodes::Terminal;
use crate::support::secs;

/// With so many groups, neither a response nor the request of a backup fits into its file.
const GROUPS: usize = 70;

#[test]
fn a_node_with_many_groups_answers_on_a_full_volume() -> Result<(), Failure> {
    for is_copy_on_write in [false, true] {
        let mut cluster = Cluster::with_world(World::new(1));
        let host = cluster.add_node(Role::Server, |builder| builder);
        let node = cluster.start(host);
        let open = |number| Map::<u32, u32>::new(&node, format!("map-{number}").as_str());
        let maps: Vec<_> = (0..GROUPS).map(open).collect();
        for write in maps.iter().map(|map| map.insert(1, 1)).collect::<Vec<_>>() {
            cluster.wait(write).unwrap();
        }
        cluster.run_for(secs(3))?;
        let volume = cluster.world().volume(host);
        volume.set_copy_on_write(is_copy_on_write);
        volume.set_capacity(Some(volume.used()));

        let terminal = Terminal(cluster.world().host(host));
        cluster.world().run_on(host, async move {
            let target = Target { dir: "/data".into(), group: None, timeout: secs(10) };
            let groups = operator::groups(&terminal, &target, Some(Goal::Online)).await.unwrap();
            assert_eq!(groups.len(), GROUPS);
            let file = "/backup/full".as_ref();
            operator::backup(&terminal, &target.dir, file, false, secs(10)).await.unwrap();
        })?;
        assert!(volume.read("/backup/full").is_ok());
    }
    Ok(())
}
