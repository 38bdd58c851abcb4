//! LINK-51: a restart undoes neither `deny` nor `forgive`.

use std::{cell::Cell, path::PathBuf, rc::Rc, time::Duration};

use futures::FutureExt as _;
use mosaik::{
    PeerId,
    driver::{Error, Network},
};
use mosaik_proto::host::fs::File;
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    log,
    simulated_nodes::{Nodes, modelled},
};

const A_WHILE: Duration = Duration::from_secs(60);

/// A server and two clients.
struct Site {
    sim: Cluster,
    host: HostId,
    clients: [Network; 2],
}

impl Site {
    fn new() -> Self {
        let mut sim = modelled(1);
        let clients = sim.connected();
        let host = sim.add_node(Role::Server, |builder| builder);
        Self { sim, host, clients }
    }

    fn ids(&self) -> [PeerId; 2] {
        self.clients.each_ref().map(|it| it.local().id())
    }

    fn server(&mut self) -> Network {
        self.sim.start(self.host)
    }

    /// Returns which clients may consume a stream of the server.
    fn admitted(&mut self) -> [bool; 2] {
        let _producer = self.server().streams().produce::<u8>();
        let consumers = self.clients.each_ref().map(|it| it.streams().consume::<u8>());
        self.sim.pass(A_WHILE);
        consumers.each_ref().map(|it| it.when().subscribed().now_or_never().is_some())
    }

    fn file(&mut self) -> PathBuf {
        let files = self.sim.world().volume(self.host).files();
        files.into_iter().find(|it| it.ends_with("denied")).expect("the file exists")
    }
}

#[test]
fn a_deny_outlasts_a_crash_and_a_stop_until_the_peer_is_forgiven() {
    let mut site = Site::new();
    let [a, b] = site.ids();
    site.server().admission().deny(a);
    site.sim.pass(Duration::from_secs(1));
    site.sim.crash(site.host);
    assert_eq!(site.admitted(), [false, true]);

    site.server().admission().deny(b);
    site.sim.stop(site.host);
    assert_eq!(site.admitted(), [false; 2]);

    site.server().admission().forgive(a);
    site.sim.stop(site.host);
    assert_eq!(site.admitted(), [true, false]);
}

#[test]
fn the_setting_is_not_stored_and_applies_to_a_forgiven_peer_at_the_next_start() {
    let mut site = Site::new();
    let [a, b] = site.ids();
    let is_set = Rc::new(Cell::new(true));
    let setting = Rc::clone(&is_set);
    site.host = site.sim.add_node(Role::Server, move |builder| {
        if setting.get() { builder.with_denied(&[a]) } else { builder }
    });
    site.server().admission().forgive(a);
    assert_eq!(site.admitted(), [true; 2]);
    site.sim.stop(site.host);
    assert_eq!(site.admitted(), [false, true]);

    site.server().admission().deny(b);
    site.sim.stop(site.host);
    is_set.set(false);
    assert_eq!(site.admitted(), [true, false]);
}

#[test]
fn a_failing_write_is_logged_once_and_retried() {
    let mut site = Site::new();
    let [a, _] = site.ids();
    let server = site.server();
    let volume = site.sim.world().volume(site.host);
    volume.set_capacity(Some(0));
    server.admission().deny(a);
    assert_eq!(site.admitted(), [false, true]);
    assert_eq!(log::lines("cannot write the file `denied`"), 1);

    volume.set_capacity(None);
    site.sim.pass(Duration::from_secs(2));
    site.sim.crash(site.host);
    assert_eq!(site.admitted(), [false, true]);
}

#[test]
fn a_node_that_gets_its_lock_late_has_the_holders_list_and_its_own_changes() {
    let mut site = Site::new();
    let [a, b] = site.ids();
    site.server().admission().deny([a, b]);
    site.sim.stop(site.host);
    let file = site.file();
    let list = site.sim.world().volume(site.host).read(&file).unwrap();

    site.host = site.sim.add_host(Role::Server, |host, builder| async move {
        let theirs = File::create("/data/lock").unwrap();
        theirs.try_lock().unwrap();
        let _network = builder.build().await?;
        host.sleep(A_WHILE).await;
        drop(theirs);
        host.stopping().await;
        Ok::<_, Error>(())
    });
    let volume = site.sim.world().volume(site.host);
    volume.write("/data/holder", "").unwrap();
    site.server().admission().forgive(b);
    volume.write(&file, list).unwrap();
    site.sim.pass(A_WHILE);
    assert_eq!(site.admitted(), [false, true]);
}

#[test]
#[should_panic(expected = "cannot read `denied`")]
fn a_node_does_not_start_with_a_damaged_list() {
    let mut site = Site::new();
    let [a, _] = site.ids();
    site.server().admission().deny(a);
    site.sim.stop(site.host);
    let file = site.file();
    site.sim.world().volume(site.host).write(file, [7; 64]).unwrap();
    site.server();
}
