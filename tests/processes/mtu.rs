//! Tests calls between two network namespaces, after the MTU of the caller's interface has fallen.

use std::{process::Command, time::Duration};

use mosaik::{discovery::EndpointAddr, driver::Network};
use mosaik_testkit::{Process, soon};
use tokio::time::{sleep, timeout};

use crate::support::{
    self,
    child_role::{self, answer, say},
};

/// A stalled call takes at least 14 s, and any other a few round trips.
const STALL: Duration = Duration::from_secs(10);
/// Lets the link become idle, so that each request is one batch of a full and a short packet.
const PAUSE: Duration = Duration::from_millis(200);

#[test]
fn a_lower_mtu_stalls_no_call_on_tokio() {
    call_while_the_mtu_falls("tokio");
}

#[test]
fn a_lower_mtu_stalls_no_call_on_smol() {
    call_while_the_mtu_falls("smol");
}

fn call_while_the_mtu_falls(runtime: &str) {
    let Some(hosts) = support::hosts(2) else {
        return;
    };
    let start = |host, role: &str| -> Process {
        child_role::start(module_path!(), Some((&hosts, host)), role)
    };
    let server = start(0, "serve");
    let EndpointAddr { id, addrs } = answer(&server, "address");
    let addr = addrs.into_iter().find(|addr| addr.ip() == hosts.addr(0)).expect("its address");
    let caller = start(1, &format!("{runtime} {id}@{addr}"));
    assert_eq!(answer::<Result<(), String>>(&caller, "calls"), Ok(()));
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, told| match *words {
        ["tokio", server] => runtime.block_on(async {
            let node = mosaik::Network::builder("mtu").with_bootstrap(server).build().await;
            say("calls", call(&node.expect("a node")).await);
        }),
        ["smol", server] => runtime.block_on(async {
            let builder = mosaik_driver_smol::Network::builder("mtu").with_bootstrap(server);
            say("calls", call(&builder.build().await.expect("a node")).await);
        }),
        _ => {
            let node = runtime.block_on(mosaik::Network::builder("mtu").build()).expect("a node");
            let handler =
                node.functions().handler::<String, usize, ()>().with_function_id("length");
            let _handler = handler.serve(|text, _| async move { Ok(text.len()) }).expect("served");
            say("address", node.local().addr());
            told.iter().for_each(drop);
        }
    });
}

async fn call(node: &Network) -> Result<(), String> {
    let caller = node.functions().caller::<String, usize, ()>().with_function_id("length").build();
    soon(caller.when().available()).await;
    for mtu in ["1500", "1400"] {
        let status = Command::new("ip").args(["link", "set", "eth0", "mtu", mtu]).status();
        assert!(status.expect("`ip` is installed").success());
        for _ in 0..10 {
            let length = timeout(STALL, caller.call("x".repeat(2_000))).await;
            if !matches!(length, Ok(Ok(2_000))) {
                return Err(format!("{length:?} with an MTU of {mtu}"));
            }
            sleep(PAUSE).await;
        }
    }
    Ok(())
}
