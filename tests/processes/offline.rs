//! Tests that mosaik works offline, on a host whose loopback interface is down.

use mosaik_testkit::{CommandOutput, alone::unshare_net, example};

/// Runs `quickstart` in a network namespace where no interface is up, `lo` included.
#[test]
fn quickstart_needs_no_network_at_all() {
    let Some(mut command) = unshare_net() else { return };
    let ran = CommandOutput::of(command.arg(example("quickstart")));
    assert_eq!((ran.code, ran.out.as_str()), (0, "21.5\n"), "{}", ran.err);
}
