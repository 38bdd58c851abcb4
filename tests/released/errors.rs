//! The error variants that changed between 0.1.2 and 0.1.3. Retry loops match on them, so they
//! must not change again.

use std::{future::pending, sync::mpsc, time::Duration};

use mosaik::{
    collections::{Error, Map},
    functions::CallError,
    groups::Rejection,
};
use mosaik_sim::level2::{Network, NetworkBuilder, World};

const SECRET: &str = "f3a1c09b7e6d4258a0b1c2d3e4f59687";
/// The virtual time after which a wait fails.
const LIMIT: Duration = Duration::from_secs(60);

fn start(
    world: &mut World,
    name: &str,
    configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
) -> Network {
    let (sender, started) = mpsc::channel();
    world.spawn_node(name, move |host| {
        let builder = configure(host.network("errors"));
        let sender = sender.clone();
        async move {
            sender.send(builder.build().await.expect("a node")).expect("the test waits");
            pending::<()>().await;
        }
    });
    world.run_for(Duration::from_millis(10)).expect("no violation");
    started.try_recv().expect("started")
}

fn failed_call(world: &mut World, node: &Network) -> CallError<()> {
    let caller = node.functions().caller::<u32, u32, ()>().build();
    let result = world.block_on(world.now() + LIMIT, async move { caller.call(1).await });
    result.expect("the call ends").expect_err("no handler")
}

#[test]
fn a_call_without_a_handler_is_unavailable() {
    let mut world = World::new(1);
    let node = start(&mut world, "node", |builder| builder);
    let error = failed_call(&mut world, &node);
    assert!(matches!(error, CallError::Unavailable), "{error:?}");
}

#[test]
fn calls_and_writes_of_a_node_that_is_not_admitted_are_rejected() {
    let mut world = World::new(1);
    let seed = start(&mut world, "seed", |builder| builder.with_secret(SECRET));
    let address = seed.local().addr();
    let node = start(&mut world, "node", move |builder| builder.with_bootstrap(address.clone()));

    let error = failed_call(&mut world, &node);
    assert!(matches!(error, CallError::Rejected(_)) && !error.may_have_run(), "{error:?}");

    let map = Map::<u32, u32>::new(&node, "map");
    let result = world.block_on(world.now() + LIMIT, map.insert(1, 1)).expect("the write ends");
    assert!(matches!(result, Err(Error::Refused(_, Rejection::NotAdmitted(_)))), "{result:?}");
}
