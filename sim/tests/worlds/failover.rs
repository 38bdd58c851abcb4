//! How soon calls avoid a dead node, and a restarted node is connected again.

use std::{
    iter::repeat,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::discovery::ConfigBuilder;
use mosaik_proto::{inspect::GUEST, time::Instant};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Bottleneck, Carrier, Host, Network, Paths, World},
};

const CALLER: HostId = HostId(0);
const PREFERRED: HostId = HostId(1);
const SPARE: HostId = HostId(2);
const SECOND: Duration = Duration::from_secs(1);
/// When the call is made.
const CALL_AT: Duration = Duration::from_secs(5);

async fn join(host: &Host) -> Network {
    let seed = (host.id() != CALLER).then(|| host.endpoint_of(CALLER));
    let discovery = ConfigBuilder::default().with_bootstrap(Vec::from_iter(seed));
    host.network("failover").with_discovery(discovery).build().await.expect("a node")
}

/// The hosts on which the call ran, and whether it was answered.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    ran: Vec<HostId>,
    answered: bool,
}

/// Runs a world with two handlers until just before it makes one call with these sizes. Without
/// a carrier, the transport is modelled.
fn one_call(
    carrier: Option<Carrier>,
    request: usize,
    response: usize,
) -> (World, Arc<Mutex<Outcome>>) {
    let (mut world, outcome) = (World::new(1), Arc::new(Mutex::new(Outcome::default())));
    if let Some(carrier) = carrier {
        world.speak_quic_on_ethernet(Paths::default());
        world.use_carrier(carrier);
    }
    for id in [CALLER, PREFERRED, SPARE] {
        let outcome = Arc::clone(&outcome);
        world.spawn_node(&id.to_string(), move |host| {
            let outcome = Arc::clone(&outcome);
            async move {
                let network = join(&host).await;
                if id != CALLER {
                    let _handler = network.functions().handler().with_function_id("run").serve(
                        move |_: String, _| {
                            outcome.lock().expect("no panic").ran.push(id);
                            async move { Ok::<_, ()>("x".repeat(response)) }
                        },
                    );
                    return host.stopping().await;
                }
                let preferred = host.endpoint_of(PREFERRED).id;
                let caller = network
                    .functions()
                    .caller::<String, String, ()>()
                    .with_function_id("run")
                    .with_idempotent(true);
                let caller = caller.prefer(move |peer| u32::from(peer.id() != preferred)).build();
                host.sleep(CALL_AT).await;
                let answered = caller.call("x".repeat(request)).await.is_ok();
                outcome.lock().expect("no panic").answered = answered;
                host.stopping().await;
            }
        });
    }
    world.run_for(CALL_AT - SECOND / 100).expect("no fault yet");
    (world, outcome)
}

#[test]
fn fun_15_an_idempotent_call_to_a_dead_paused_or_cut_off_node_fails_over() -> Result<(), Failure> {
    let faults = [
        Fault::Crash(PREFERRED),
        Fault::Freeze(PREFERRED, 10 * SECOND),
        Fault::Cut(vec![(CALLER, PREFERRED), (PREFERRED, CALLER)]),
    ];
    let carriers = || Carrier::ALL.map(Some).into_iter().chain([None]);
    for (fault, carrier) in faults.iter().flat_map(|fault| repeat(fault).zip(carriers())) {
        for request in [1, 300_000] {
            let (mut world, outcome) = one_call(carrier, request, 1);
            world.inject(fault.clone());
            world.run_for(SECOND * 3 / 4)?;
            let expected = Outcome { ran: vec![SPARE], answered: true };
            assert_eq!(*outcome.lock().expect("no panic"), expected, "{fault:?}, {carrier:?}");
        }
    }
    Ok(())
}

/// The link's queue holds seconds of data, so a probe's response takes that long too.
#[test]
fn fun_15_a_large_message_on_a_slow_link_is_not_mistaken_for_silence() -> Result<(), Failure> {
    for (request, response) in [(150_000, 1), (1, 150_000)] {
        for (bits_per_second, queue) in [(128_000, 3 * SECOND), (1_000_000, SECOND / 20)] {
            let (mut world, outcome) = one_call(Some(Carrier::Udp), request, response);
            world.limit_link(CALLER, PREFERRED, Bottleneck { bits_per_second, queue });
            world.run_for(25 * SECOND)?;
            let expected = Outcome { ran: vec![PREFERRED], answered: true };
            assert_eq!(*outcome.lock().expect("no panic"), expected, "{bits_per_second} bit/s");
        }
    }
    Ok(())
}

/// The node returns at another address, so nothing resets its old connection.
#[test]
fn link_05_a_node_that_restarts_with_its_clock_set_back_is_soon_connected() -> Result<(), Failure> {
    Carrier::ALL.into_iter().try_for_each(restart_with_clock_set_back)
}

fn restart_with_clock_set_back(carrier: Carrier) -> Result<(), Failure> {
    let mut world = World::new(1);
    world.speak_quic_on_ethernet(Paths::default());
    world.use_carrier(carrier);
    let answered = Arc::new(Mutex::new(Instant::ZERO));
    world.spawn_node("seed", |host| async move {
        let network = join(&host).await;
        let _handler = network
            .functions()
            .handler()
            .with_function_id("echo")
            .serve(|n: u8, _| async move { Ok::<_, ()>(n) });
        host.stopping().await;
    });
    let shared = Arc::clone(&answered);
    let node = world.spawn_node("node", move |host| {
        let answered = Arc::clone(&shared);
        async move {
            let network = join(&host).await;
            network
                .functions()
                .caller::<u8, u8, ()>()
                .with_function_id("echo")
                .build()
                .call(1)
                .await
                .expect("a response");
            *answered.lock().expect("no panic") = host.world_now();
            host.stopping().await;
        }
    });
    for (round, back_ms) in [(1, 30_000), (2, 3_600_000)] {
        world.run_for(5 * SECOND)?;
        world.inject(Fault::Crash(node));
        world.inject(Fault::Jump(node, -back_ms));
        world.place(node, [198, 51, 100, round].into(), None);
        world.inject(Fault::Start(node));
        let restarted = world.now();
        world.run_for(SECOND * 5 / 4)?;
        assert!(*answered.lock().expect("no panic") > restarted, "{back_ms} ms back, {carrier:?}");
    }
    Ok(())
}

/// No node dials a guest, so only gossip tells it that its connection is dead.
#[test]
fn link_05_a_guest_is_soon_connected_to_a_node_that_has_restarted() -> Result<(), Failure> {
    let mut world = World::new(1);
    world.speak_quic_on_ethernet(Paths::default());
    let seed = world.spawn_node("seed", |host| async move {
        let _network = join(&host).await;
        host.stopping().await;
    });
    let node = world.spawn_node("node", |host| async move {
        let network = join(&host).await;
        let _handler = network
            .functions()
            .handler()
            .with_function_id("echo")
            .serve(|n: u8, _| async move { Ok::<_, ()>(n) });
        host.stopping().await;
    });
    let answered = Arc::new(Mutex::new(false));
    let shared = Arc::clone(&answered);
    world.spawn_node("guest", move |host| {
        let answered = Arc::clone(&shared);
        async move {
            let builder = host.network("failover").with_bootstrap(host.endpoint_of(seed));
            let network = builder.with_tags(GUEST).build().await.expect("a node");
            let caller =
                network.functions().caller::<u8, u8, ()>().with_function_id("echo").build();
            caller.call(1).await.expect("a response");
            host.sleep(CALL_AT).await;
            caller.call(2).await.expect("a response");
            *answered.lock().expect("no panic") = true;
            host.stopping().await;
        }
    });
    world.run_for(CALL_AT - SECOND / 100)?;
    world.inject(Fault::Crash(node));
    world.place(node, [198, 51, 100, 1].into(), None);
    world.inject(Fault::Start(node));
    world.run_for(2 * SECOND)?;
    assert!(*answered.lock().expect("no panic"), "the guest still uses the old connection");
    Ok(())
}
