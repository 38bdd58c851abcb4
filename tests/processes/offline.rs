//! Tests that mosaik works offline, on a host whose loopback interface is down.

use crate::support::{alone::unshare_net, example};

/// Runs `quickstart` in a network namespace where no interface is up, `lo` included.
#[test]
fn quickstart_needs_no_network_at_all() {
    let Some(mut command) = unshare_net() else { return };
    let output = command.arg(example("quickstart")).output().expect("unshare runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(String::from_utf8_lossy(&output.stdout), "21.5\n");
}
