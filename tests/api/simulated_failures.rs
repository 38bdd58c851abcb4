//! `Cluster` fails a broken service with the right reason, and passes a correct one.

use std::{future::pending, panic, time::Duration};

use mosaik::{collections::Map, driver::Network};
use mosaik_sim::{
    Action, CheckError, Cluster, Environment, Factor, Node, Outcome, Role, Workload, catch,
};
use mosaik_testkit::alone::in_own_process;
use serde::{Deserialize, Deserializer, Serialize};

use crate::common::simulated_nodes::{Nodes, modelled};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Place {
    Handler,
    Task,
    BlockingTask,
}

fn broken() -> bool {
    panic!("negative stock")
}

async fn panic_in(place: Place, [ours, theirs]: [Network; 2]) -> anyhow::Result<()> {
    match place {
        Place::Handler => {
            let function = |(): (), _| async { Ok::<_, ()>(broken()) };
            let _handler =
                theirs.functions().handler().with_function_id("broken").serve(function)?;
            drop(
                ours.functions()
                    .caller::<(), bool, ()>()
                    .with_function_id("broken")
                    .build()
                    .call(())
                    .await,
            );
        }
        Place::Task => drop(tokio::spawn(async { broken() })),
        Place::BlockingTask => drop(tokio::task::spawn_blocking(broken)),
    }
    Ok(())
}

#[test]
fn a_caught_panic_fails_the_run_unless_it_is_allowed() {
    for place in [Place::Handler, Place::Task, Place::BlockingTask] {
        let run = |allowed| {
            let mut sim = modelled(1);
            sim.allow_panics(allowed);
            let networks = sim.connected();
            let _task = sim.spawn(panic_in(place, networks));
            sim.run_for(SECOND)
        };
        assert_eq!(run("negative"), Ok(()), "{place:?}");
        let failure = run("another message").unwrap_err().to_string();
        assert!(failure.contains(file!()) && failure.contains("negative stock"), "{failure}");
    }
}

#[test]
fn a_panic_is_noticed_while_the_test_has_put_the_hook_aside() {
    if !in_own_process(module_path!(), "a_panic_is_noticed_while_the_test_has_put_the_hook_aside") {
        return;
    }
    let fails = || {
        let mut sim = modelled(1);
        let networks = sim.connected();
        let _task = sim.spawn(panic_in(Place::Handler, networks));
        sim.run_for(SECOND).is_err()
    };
    assert!(fails());
    let hook = panic::take_hook();
    assert!(fails());
    panic::set_hook(hook);
    assert!(fails());
}

#[test]
fn a_predicate_that_panics_fails_a_deployment() {
    let started = Cluster::builder(1).start(|host, builder| async move {
        let network = builder.build().await?;
        let _producer = network.streams().produce::<u8>();
        let _consumer = network.streams().consumer::<u8>().require(|_| broken()).build();
        host.stopping().await;
        anyhow::Ok(())
    });
    let failure = started.and_then(|mut cluster| cluster.run_for(5 * SECOND)).unwrap_err();
    assert!(failure.to_string().contains("negative stock"), "{failure}");
}

#[test]
fn a_type_may_panic_on_the_input_that_mosaik_makes_up() {
    #[derive(Clone, Serialize)]
    struct Sku(String);

    impl<'de> Deserialize<'de> for Sku {
        fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
            let text = String::deserialize(input).unwrap();
            assert!(text.starts_with("sku-"));
            Ok(Self(text))
        }
    }

    let mut sim = modelled(1);
    let [network] = sim.unconnected();
    let _map = sim.wait(async { Map::<u8, Sku>::new(&network, "skus") });
    sim.pass(SECOND);
}

#[derive(Clone, Copy)]
enum Ending {
    Hang,
    Error,
    LateTask,
}

/// Stops a broken program after `prepare`, and returns the failure.
fn stop(ending: Ending, prepare: impl FnOnce(&mut Cluster)) -> Option<String> {
    let mut sim = modelled(1);
    let host = sim.add_host(Role::Client, move |host, builder| async move {
        let _network = builder.build().await?;
        host.stopping().await;
        match ending {
            Ending::Hang => pending().await,
            Ending::Error => anyhow::bail!("not saved"),
            Ending::LateTask => drop(tokio::spawn(async {})),
        }
        Ok(())
    });
    sim.start(host);
    prepare(&mut sim);
    let result = catch(|| {
        sim.stop(host);
        Ok(())
    });
    result.err().map(|failure| failure.to_string())
}

#[test]
fn a_healthy_host_must_stop_cleanly() {
    for (ending, reason) in [
        (Ending::Hang, "was killed"),
        (Ending::Error, "returned an error: not saved"),
        (Ending::LateTask, "never ran"),
    ] {
        let failure = stop(ending, |_| {}).unwrap();
        assert!(failure.contains("CleanStop") && failure.contains(reason), "{failure}");
    }
}

#[test]
fn a_recent_fault_or_an_absent_host_excuses_a_failed_stop() {
    let after_partition = |is_healed, time| {
        stop(Ending::Error, |sim| {
            let other = sim.start_node(|builder| builder).host;
            let heal = sim.isolate(other);
            if is_healed {
                sim.world().inject(heal);
            }
            sim.pass(time);
        })
    };
    assert_eq!(after_partition(false, 31 * SECOND), None);
    assert_eq!(after_partition(true, SECOND), None);
    assert!(after_partition(true, 31 * SECOND).is_some());

    let stop_other = |sim: &mut Cluster| {
        let other = sim.start_node(|builder| builder).host;
        sim.stop(other);
    };
    assert_eq!(stop(Ending::Hang, stop_other), None);
}

#[test]
fn a_deployment_requires_clean_stops() {
    let firewalls = [Factor::BlockedUdp, Factor::ThrottledUdp, Factor::CutUdp];
    let with_firewalls = firewalls.map(|factor| Environment::default().with(factor));
    for environment in [Environment::default()].into_iter().chain(with_firewalls) {
        let builder = Cluster::builder(1).with_hosts(1).with_environment(environment);
        let cluster = builder.start(|host, builder| async move {
            let _network = builder.build().await?;
            host.stopping().await;
            Err(anyhow::anyhow!("not saved"))
        });
        let failure = cluster.unwrap().apply(Action::Deploy).unwrap_err().to_string();
        assert!(failure.starts_with("liveness: CleanStop"), "{failure}");
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Orders {
    MissesWrite,
    MissesRemoval,
    LosesWrite,
}

impl Workload for Orders {
    async fn run(&self, node: Node) {
        let orders = Map::<u64, ()>::new(node.network(), "orders");
        let write = node.begin_write();
        let id = write.id();
        if *self != Self::LosesWrite {
            orders.insert(id, ()).await.expect("committed");
        }
        write.finish(Outcome::Acknowledged);
        if *self == Self::MissesRemoval {
            node.begin_removal(id).finish(&orders.remove(&id).await);
        }
        node.begin_read().check_item(id, *self == Self::MissesRemoval);
        pending::<()>().await;
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let orders = Map::<u64, ()>::new(node.network(), "orders");
        let read = node.begin_read();
        orders.sync().await?;
        read.check_content(orders.keys());
        Ok(())
    }
}

#[test]
fn a_stale_read_is_told_from_lost_data() {
    for (orders, rule) in [
        (Orders::MissesWrite, "safety: StaleRead"),
        (Orders::MissesRemoval, "safety: StaleRead"),
        (Orders::LosesWrite, "safety: Durability"),
    ] {
        let cluster = Cluster::builder(1).with_hosts(1).with_workload(orders).start_nodes();
        let failure = cluster.and_then(|mut cluster| cluster.verify()).unwrap_err().to_string();
        assert!(failure.starts_with(rule), "{failure}");
    }
}

#[test]
fn a_replay_buffer_may_exceed_its_default_size() -> anyhow::Result<()> {
    for (items, bytes) in [(50, 64 << 20), (1 << 20, 1 << 20)] {
        let mut sim = modelled(1);
        let [source, sink] = sim.connected();
        let producer = source.streams().producer::<u8>().with_tail(items, bytes).build()?;
        let mut consumer = sink.streams().consume::<u8>();
        sim.wait(producer.send(1))?;
        assert_eq!(sim.wait(consumer.recv()), Some(1));
    }
    Ok(())
}
