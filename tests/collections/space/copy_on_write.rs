//! The reserve works on a file system on which a truncation frees nothing (STORE-52).

use mosaik::{Bytes, collections::Map};

use super::{KB, MB, is_disk_full, pass, start, value};
use crate::common::simulated_nodes::modelled;

#[test]
fn a_store_stays_online_when_another_program_fills_the_volume() {
    for is_from_older_version in [false, true] {
        let mut nodes = modelled(1);
        let (node, volume) = start(&mut nodes, 100 * MB);
        volume.files.set_copy_on_write(true);
        let mut map = Map::<u32, Bytes>::new(&node, "map");
        nodes.wait(map.extend((0..10).map(|key| (key, value(100 * KB))))).expect("there is room");
        pass(&mut nodes, 1);
        if is_from_older_version {
            drop(map);
            pass(&mut nodes, 8);
            for path in volume.files.files() {
                if path.ends_with("reserve") {
                    volume.files.write(&path, value(256 << 10)).expect("written");
                } else if path.ends_with("reserve.2") {
                    volume.files.write(&path, []).expect("emptied");
                }
            }
            volume.set_free(0);
            map = Map::new(&node, "map");
            nodes.wait(map.when().online());
        } else {
            volume.set_free(0);
        }
        // This write is refused, or is the one that finds the volume full.
        let result = nodes.wait(map.insert(10, value(KB)));
        assert!(result.is_ok() || is_disk_full(&result), "{result:?}");
        pass(&mut nodes, 10);
        assert!(map.is_online(), "{:?}", map.admin().status().blocked);

        nodes.wait(map.clear()).expect("cleared");
        pass(&mut nodes, 3);
        nodes.wait(map.insert(0, value(200 * KB))).expect("the space is back");
    }
}
