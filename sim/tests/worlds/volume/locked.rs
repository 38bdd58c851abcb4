//! A node whose data directory is locked when it starts (STORE-97).

use std::{io::ErrorKind, time::Duration};

use mosaik_driver::{Error, Network};
use mosaik_proto::host::fs::File;
use mosaik_sim::{Cluster, HostId, Role, level2::World};

use crate::support::secs;

const HOST: HostId = HostId(0);
const HOLDER: &str = "/data/holder";
const EXITED: &str = "mosaik 1\nhost host-0\nmachine host-0\nkernel host-0 0\nprocess 4711\n";
const FAR_AWAY: &str = "mosaik 1\nhost far-away\nkernel another\nprocess 4711\n";
const FOREVER: Duration = secs(10_000);

/// Starts a node on a directory that stays locked for `time`, with this text in its file `holder`.
fn start(holder: &str, time: Duration) -> (Cluster, Network) {
    let mut cluster = Cluster::with_world(World::new(1));
    cluster.add_host(Role::Server, move |host, builder| async move {
        let theirs = File::create("/data/lock").unwrap();
        theirs.try_lock().unwrap();
        let _network = builder.build().await?;
        host.sleep(time).await;
        drop(theirs);
        host.stopping().await;
        Ok::<_, Error>(())
    });
    cluster.world().volume(HOST).write(HOLDER, holder).unwrap();
    let node = cluster.start(HOST);
    (cluster, node)
}

#[test]
fn store_97_the_wait_for_a_lock_without_a_live_holder_times_out() {
    for (holder, cause) in [(EXITED, "has exited"), ("", "names no process")] {
        let (mut cluster, node) = start(holder, FOREVER);
        assert!(cluster.within(secs(115), node.lock_timed_out()).is_none());
        let failure = cluster.within(secs(15), node.lock_timed_out()).unwrap();
        let Error::DataDir { error, .. } = &failure else { panic!("{failure}") };
        assert_eq!(error.kind(), ErrorKind::ResourceBusy);
        assert!(failure.to_string().contains(cause), "{failure}");
    }
}

#[test]
fn store_97_a_lock_from_before_a_reboot_has_time_to_expire() {
    let (mut cluster, node) = start(EXITED, secs(90));
    assert!(cluster.within(secs(200), node.lock_timed_out()).is_none());
    cluster.wait(node.online());
}

#[test]
fn store_97_the_time_behind_another_host_does_not_count() {
    let (mut cluster, node) = start(FAR_AWAY, FOREVER);
    assert!(cluster.within(secs(300), node.lock_timed_out()).is_none());
    cluster.world().volume(HOST).write(HOLDER, EXITED).unwrap();
    assert!(cluster.within(secs(115), node.lock_timed_out()).is_none());
    assert!(cluster.within(secs(15), node.lock_timed_out()).is_some());
}
