//! A backup that cannot keep the access of the file that it replaces.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, chown},
};

use mosaik_testkit::CommandOutput;

use crate::network::cluster::Cluster;

#[test]
fn store_25_the_command_warns_if_readers_may_be_locked_out() {
    let mut cluster = Cluster::new();
    let server = cluster.spawn("a", "lan", 1);
    cluster.serve("a", Some(server));
    cluster.check(|_| false);
    let host = &cluster.host;
    let warns = || {
        let ran = CommandOutput::of(&mut host.command("backup a public/file"));
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.err.contains("could not keep the owner")
    };
    fs::create_dir(host.0.join("public")).unwrap();
    fs::set_permissions(host.0.join("public"), fs::Permissions::from_mode(0o1777)).unwrap();
    assert!(!warns());
    // Only root can create a stranger's file.
    let is_strangers = chown(host.0.join("public/file"), Some(4400), Some(4401)).is_ok();
    assert_eq!(warns(), is_strangers);
}
