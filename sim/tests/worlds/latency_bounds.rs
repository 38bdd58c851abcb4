//! Time bounds of the real event loop and handles, in virtual time. The tests in `tests/` run the
//! same steps over real sockets, where only the outcome is checked.

use std::time::Duration;

use mosaik_driver::{
    NetworkOn,
    discovery::ConfigBuilder,
    internal::quic::{DIAL_STAGGER, IDLE_MAX, KEEP_ALIVE},
};
use mosaik_proto::{
    crypto::SecretKey,
    discovery::PeerEntry,
    ids::UniqueId,
    limits::SYNC_TIMEOUT,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    time::{Instant, UnixMillis},
};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Host, Paths, Sim, World},
};

type Network = NetworkOn<Sim>;

const FIRST: HostId = HostId(0);
const SECOND: HostId = HostId(1);
/// The time at which the second node ends.
const END: Instant = Instant::from_millis(5_000);
/// Time for a few round trips.
const MARGIN: Duration = Duration::from_millis(250);

/// A node that looks for peers on its host at once.
async fn node(host: &Host, network: &str) -> Network {
    let discovery = ConfigBuilder::default().with_local_discovery(true);
    host.network(network).with_discovery(discovery).build().await.expect("a node")
}

async fn sleep_until(host: &Host, time: Instant) {
    host.sleep(time.since(host.world_now())).await;
}

/// A world whose first node must find the second one within 3 s, and must notice its end within
/// `limit`.
fn observed(limit: Duration) -> World {
    let mut world = World::new(1);
    world.spawn_node("observer", move |host| async move {
        let network = node(&host, "prompt").await;
        let mut consumer = network.streams().consume::<u64>();
        let seen = || network.discovery().catalog().get(&host.endpoint_of(SECOND).id).is_some();
        sleep_until(&host, Instant::from_millis(3_000)).await;
        assert!(seen(), "local discovery did not start at once");
        assert_eq!(consumer.next().await, Some(7));
        sleep_until(&host, END + limit).await;
        assert!(!seen() && consumer.producers().count() == 0, "still known after {limit:?}");
    });
    world
}

/// Starts the second node, which sends one item and runs `end` at [`END`].
fn producer<F: Future<Output = ()> + Send + 'static>(world: &mut World, end: fn(Network) -> F) {
    world.spawn_node("producer", move |host| async move {
        let network = node(&host, "prompt").await;
        let producer = network.streams().produce::<u64>();
        let _handles = (network.discovery().clone(), network.local().clone());
        producer.send(7).await.expect("sent");
        sleep_until(&host, END).await;
        end(network).await;
        host.stopping().await;
    });
}

fn finish(mut world: World) -> Result<(), Failure> {
    world.run_for(Duration::from_secs(30))?;
    assert!(!world.is_running(FIRST), "the first program did not finish");
    Ok(())
}

#[test]
fn dropping_a_node_tells_its_peers_at_once_although_handles_remain() -> Result<(), Failure> {
    let mut world = observed(Duration::from_secs(2));
    producer(&mut world, |network| async move { drop(network) });
    finish(world)
}

#[test]
fn shutdown_tells_the_peers_at_once() -> Result<(), Failure> {
    let mut world = observed(Duration::from_secs(2));
    producer(&mut world, |network| async move { network.shutdown().await });
    finish(world)
}

#[test]
fn a_crash_is_noticed_within_fifteen_seconds() -> Result<(), Failure> {
    let mut world = observed(Duration::from_secs(15));
    producer(&mut world, |network| async move { network.closed().await });
    world.schedule(END, Fault::Crash(SECOND));
    finish(world)
}

#[test]
fn calls_that_cannot_succeed_do_not_wait_for_a_timeout() -> Result<(), Failure> {
    let mut world = World::new(1);
    world.spawn_node("caller", |host| async move {
        let network = node(&host, "one").await;
        host.sleep(Duration::from_secs(1)).await;
        let start = host.world_now();
        network.discovery().dial(SecretKey::from_bytes(&[9; 32]).public()).await;
        network.discovery().sync_with(host.endpoint_of(SECOND)).await.expect("nothing is merged");
        assert!(host.world_now() < start + Duration::from_secs(2));
    });
    world.spawn_node("foreign", |host| async move {
        let _network = node(&host, "another").await;
        host.stopping().await;
    });
    finish(world)
}

/// Runs `first` over real QUIC beside an idle node, which crashes at [`END`].
fn beside_a_node_that_crashes<F: Future<Output = ()> + Send + 'static>(
    first: fn(Host, Network) -> F,
) -> Result<(), Failure> {
    let mut world = World::new(1);
    world.speak_quic(Paths::default());
    world.spawn_node("first", move |host| async move {
        let network = host.network("quic").build().await.expect("a node");
        first(host, network).await;
    });
    world.spawn_node("second", |host| async move {
        let _network = host.network("quic").build().await.expect("a node");
        host.stopping().await;
    });
    world.schedule(END, Fault::Crash(SECOND));
    finish(world)
}

#[test]
fn a_quic_link_to_a_crashed_node_ends_after_the_idle_timeout() -> Result<(), Failure> {
    beside_a_node_that_crashes(|host, network| async move {
        let peer = host.endpoint_of(SECOND);
        let linked = || network.discovery().catalog().rtt(&peer.id).is_some();
        network.discovery().sync_with(peer.clone()).await.expect("connected");
        sleep_until(&host, END + (IDLE_MAX - KEEP_ALIVE)).await;
        assert!(linked());
        // The first keep-alive after the crash restarts the idle timer (RFC 9000, section 10.1).
        sleep_until(&host, END + IDLE_MAX + KEEP_ALIVE + MARGIN).await;
        assert!(!linked());
    })
}

#[test]
fn a_silent_address_delays_a_quic_dial_by_the_stagger() -> Result<(), Failure> {
    beside_a_node_that_crashes(|host, network| async move {
        let mut peer = host.endpoint_of(SECOND);
        peer.addrs = [([10, 0, 0, 0], 9).into()].into_iter().chain(peer.addrs).collect();
        let start = host.world_now();
        network.discovery().sync_with(peer).await.expect("connected");
        let took = host.world_now().since(start);
        assert!((DIAL_STAGGER..DIAL_STAGGER + MARGIN).contains(&took), "{took:?}");
    })
}

#[test]
fn syncing_with_a_crashed_node_ends_at_the_sync_timeout() -> Result<(), Failure> {
    beside_a_node_that_crashes(|host, network| async move {
        let peer = host.endpoint_of(SECOND);
        sleep_until(&host, END + MARGIN).await;
        let start = host.world_now();
        network.discovery().sync_with(peer).await.expect_err("it is gone");
        let took = host.world_now().since(start);
        assert!((SYNC_TIMEOUT..SYNC_TIMEOUT + MARGIN).contains(&took), "{took:?}");
    })
}

/// Accepts every ticket of its class until the given time.
struct ValidUntil(UnixMillis);

impl TicketValidator for ValidUntil {
    fn class(&self) -> UniqueId {
        "expiring".into()
    }

    fn signature(&self) -> UniqueId {
        self.class()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::at(self.0))
    }
}

/// STR-11: the side that requires a ticket ends the subscription when the ticket expires.
#[test]
fn a_subscription_ends_when_its_ticket_expires() -> Result<(), Failure> {
    for producer_checks in [true, false] {
        let mut world = World::new(1);
        world.spawn_node("checker", move |host| async move {
            let network = node(&host, "tickets").await;
            let left = END.since(host.world_now());
            let valid = ValidUntil(UnixMillis(host.now().wall.0 + left.as_millis() as u64));
            if producer_checks {
                let producer = network.streams().producer::<u64>().require_ticket(valid).build();
                let producer = producer.expect("the only one");
                producer.when().subscribed().await;
                producer.when().unsubscribed().await;
            } else {
                let consumer = network.streams().consumer::<u64>().require_ticket(valid).build();
                consumer.when().subscribed().await;
                consumer.when().unsubscribed().await;
            }
            let now = host.world_now();
            assert!(now + MARGIN > END && now < END + MARGIN, "{now:?}");
        });
        world.spawn_node("holder", move |host| async move {
            let network = node(&host, "tickets").await;
            let ticket = Ticket::new("expiring".into(), b"pass".to_vec().into());
            network.discovery().add_ticket(ticket).expect("a small ticket");
            let _producer = (!producer_checks).then(|| network.streams().produce::<u64>());
            let _consumer = producer_checks.then(|| network.streams().consume::<u64>());
            host.stopping().await;
        });
        finish(world)?;
    }
    Ok(())
}

#[test]
fn two_hundred_nodes_start_without_waiting() -> Result<(), Failure> {
    let mut world = World::new(1);
    for n in 0..200 {
        world.spawn_node(&format!("n{n}"), move |host| async move {
            let start = host.world_now();
            node(&host, &format!("network {n}")).await.online().await;
            assert!(host.world_now() < start + MARGIN);
        });
    }
    finish(world)
}
