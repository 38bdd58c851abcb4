//! What each party can do, as `docs/internals/threat-model.md` states it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik::{
    collections::{Map, eventual},
    driver::transport::{ChunkRead as _, Link as _, Transport as _},
    network::RelayMode,
    proto::{internal::FrameReader, node, time::Now},
    tickets::{Hs256, Jwt, JwtTicketBuilder},
    *,
};
use mosaik_driver::conformance::Tap;
use mosaik_fixtures::bare_transport::bare_transport;
use mosaik_sim::{Cluster, level2::NetworkBuilder};
use mosaik_testkit::soon;

use super::{
    exchanges::{Exchange, NAME, Part, Probe},
    nodes::{Loss, NEW_SECRET, Node, OLD_SECRET, Rule, Trust, key},
};
use crate::common::{Pass, no_auto_bootstrap, simulated_nodes::modelled};

const SETTLE: Duration = Duration::from_secs(10);

/// How a network admits its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    Open,
    Secret,
    Tickets,
}

/// A network whose first node is the seed of all others.
struct Site {
    cluster: Cluster,
    seed: Node,
}

impl Site {
    fn new(setting: Setting) -> Self {
        let trust = Trust::new();
        let validator = trust.validator();
        Self::with(trust, move |builder| match setting {
            Setting::Open => builder,
            Setting::Secret => builder.with_secret(OLD_SECRET),
            Setting::Tickets => builder.require_ticket(validator.clone()),
        })
    }

    fn with(trust: Trust, configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static) -> Self {
        let mut cluster = modelled(1);
        let seed = Node::start(&mut cluster, 0, trust, configure);
        Self { cluster, seed }
    }

    /// Starts a node that dials the seed. From number 4 on, no node accepts its ticket.
    fn join(&mut self, number: u8, configure: fn(NetworkBuilder) -> NetworkBuilder) -> Node {
        let seed = self.seed.network.local().addr();
        let configure = move |builder| configure(builder).with_bootstrap(seed.clone());
        Node::start(&mut self.cluster, number, Trust::new(), configure)
    }

    fn settle(&mut self) {
        self.cluster.run_for(SETTLE).expect("no violation");
    }

    fn wait<T: Send + 'static>(&mut self, future: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.within(SETTLE, future).expect("the future resolves")
    }

    fn admits(&mut self, node: &Node) -> bool {
        self.settle();
        self.seed.network.discovery().catalog().rtt(&node.peer()).is_some()
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn the_name_gives_access_only_to_an_open_network() {
    use self::Exchange as E;
    let exchanges = [E::Stream, E::JobQueue, E::CachedResponse, E::Group];
    for exchange in exchanges.into_iter().chain([E::RaftCollection, E::EventualCollection]) {
        for setting in [Setting::Open, Setting::Secret, Setting::Tickets] {
            let (mut site, probe) = (Site::new(setting), Probe::default());
            let visitor = site.join(4, |builder| builder);
            Part::new(&site.seed, Rule::None, &probe).start_provider(exchange);
            Part::new(&visitor, Rule::None, &probe).start_user(exchange);
            site.settle();
            let record = visitor.network.discovery().catalog().get(&site.seed.peer()).cloned();
            let has_tickets = record.is_some_and(|record| !record.tickets().is_empty());
            let is_open = setting == Setting::Open;
            assert_eq!(
                [probe.activity() > 0, has_tickets],
                [is_open; 2],
                "{exchange:?} {setting:?}"
            );
        }
    }
}

#[test]
fn a_stranger_can_confirm_a_guess_of_the_name_unless_there_is_a_secret() {
    for setting in [Setting::Open, Setting::Secret, Setting::Tickets] {
        let mut site = Site::new(setting);
        // Nodes of one process would also find each other by the network's id.
        let right = site.join(4, |builder| builder.with_discovery(no_auto_bootstrap()));
        let wrong = site.join(5, |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_network_id("guess")
        });
        assert!(!site.admits(&wrong));
        let [right, wrong] = [right, wrong]
            .map(|Node { network, .. }| site.wait(async move { network.why(NAME).await.unheard }));
        assert!(!wrong.is_empty());
        assert_eq!(right == wrong, setting == Setting::Secret, "{setting:?}: {right:?} {wrong:?}");
    }
}

/// The stranger is a bare transport at the address of a seed.
#[tokio::test]
async fn a_stranger_that_is_dialled_gets_the_record_unless_there_is_a_secret() -> anyhow::Result<()>
{
    for setting in [Setting::Open, Setting::Secret, Setting::Tickets] {
        let id = NetworkId::random();
        let stranger = bare_transport(&key(4), [127, 0, 0, 1]);
        let builder = Network::builder(id).with_discovery(no_auto_bootstrap());
        let pass = Pass::new("parties");
        let builder = match setting {
            Setting::Open => builder.with_open_access(),
            Setting::Secret => builder.with_secret(OLD_SECRET),
            Setting::Tickets => builder.require_ticket(pass),
        };
        let node = soon(builder.build()).await?;
        pass.grant([&node]);
        let seed = discovery::EndpointAddr::new(key(4).public(), stranger.local_addrs());
        node.discovery().dial(seed).await;
        let link = soon(stranger.accept()).await.expect("the node dials");
        assert_eq!(link.peer(), node.local().id());
        let (mut read, _write) = soon(link.accept()).await.expect("the control channel");
        // The node sends one frame after the channel's first byte, and then waits.
        let has_frame = |bytes: Vec<u8>| {
            let mut bytes = Bytes::from(bytes.get(1..).unwrap_or_default().to_vec());
            matches!(FrameReader::new().read(&mut bytes, |_| Some(u32::MAX)), Ok(Some(_)))
        };
        let mut chunks = Vec::<Bytes>::new();
        while !has_frame(chunks.concat()) {
            assert!(soon(read.read(&mut chunks)).await.expect("data"));
        }
        let parts = [&id.as_bytes()[..], pass.class.as_bytes()];
        let learnt = parts.map(|part| contains(&chunks.concat(), part));
        assert_eq!(learnt, [setting != Setting::Secret; 2], "{setting:?}");
    }
    Ok(())
}

#[test]
fn a_holder_of_the_secret_returns_under_a_new_key_until_the_secret_is_rotated() {
    let mut site = Site::new(Setting::Secret);
    let denied = site.join(4, |builder| builder.with_secret(OLD_SECRET));
    assert!(site.admits(&denied));
    site.seed.take_access(Loss::Denied, &denied);
    let renamed = site.join(5, |builder| builder.with_secret(OLD_SECRET));
    assert!(site.admits(&renamed) && !site.admits(&denied));
    site.seed.take_access(Loss::RemovedSecret, &renamed);
    let member = site.join(6, |builder| builder.with_secret(NEW_SECRET));
    assert!(site.admits(&member) && !site.admits(&renamed));
}

#[test]
fn a_ticket_admits_only_the_key_that_it_names() {
    let mut site = Site::new(Setting::Tickets);
    let [holder, copier] = [1, 4].map(|number| site.join(number, |builder| builder));
    let copy = holder.network.discovery().me().tickets().values().next().cloned();
    copier.network.discovery().replace_ticket(copy.expect("a ticket")).expect("room");
    assert!(site.admits(&holder) && !site.admits(&copier));
}

#[test]
fn a_node_that_verifies_with_an_hmac_key_can_issue_tickets() {
    let mut site = Site::with(Trust::new(), |builder| {
        builder.require_ticket(Jwt::with_key(Hs256::new([9; 32])))
    });
    let friend = site.join(4, |builder| builder);
    assert!(!site.admits(&friend));
    let issuer = JwtTicketBuilder::new(Hs256::new([9; 32])).expires_in(100 * SETTLE);
    let ticket = issuer.build_at(&friend.peer(), friend.host.now().wall);
    friend.network.discovery().replace_ticket(ticket).expect("room");
    assert!((0..6).any(|_| site.admits(&friend)));
}

#[test]
fn a_member_can_write_to_a_collection_whose_name_it_knows() {
    let mut site = Site::new(Setting::Tickets);
    let member = site.join(1, |builder| builder);
    let [ours, theirs] = [&site.seed, &member].map(|it| Map::<u8, u8>::new(&it.network, NAME));
    site.settle();
    site.wait(theirs.insert(1, 2)).expect("committed");
    site.settle();
    assert_eq!(ours.get(&1), Some(2));
}

/// FUN-09
#[test]
fn a_member_cannot_read_the_cached_response_of_another() {
    let mut site = Site::new(Setting::Open);
    let handler = site.seed.network.functions().handler::<u8, u8, ()>().with_function_id("echo");
    let _handler = handler.serve(|number, _| async move { Ok(number) }).expect("served");
    for number in [1, 2] {
        let member = site.join(number, |builder| builder);
        let caller =
            member.network.functions().caller::<u8, u8, ()>().with_function_id("echo").build();
        let response = site.wait(async move { caller.call_once("key", number).await });
        assert_eq!(response.expect("a response"), number);
    }
}

#[test]
fn a_former_holder_keeps_its_data_and_the_nodes_that_have_not_revoked_it() {
    let mut site = Site::new(Setting::Open);
    let [other, former] = [1, 2].map(|number| site.join(number, |builder| builder));
    let [ours, _others, theirs] = [&site.seed, &other, &former].map(|node| {
        let config = CollectionConfig::default().require_ticket(node.trust.validator());
        eventual::Set::<u8>::new_with_config(&node.network, NAME, config)
    });
    let exchange = |site: &mut Site, number| {
        site.settle();
        site.wait(ours.insert(number)).expect("written");
        site.wait(theirs.insert(10 + number)).expect("written");
        (0..6).for_each(|_| site.settle());
    };
    site.seed.take_access(Loss::Revocation, &former);
    exchange(&mut site, 1);
    other.take_access(Loss::Revocation, &former);
    exchange(&mut site, 2);
    assert_eq!(ours.iter().collect::<Vec<_>>(), [1, 2, 11]);
    assert_eq!(theirs.iter().collect::<Vec<_>>(), [1, 11, 12]);
}

/// Records the bytes that arrive on a node's channels.
#[derive(Debug, Default)]
struct Recorder(Mutex<Vec<u8>>);

impl Tap for Recorder {
    fn event(&self, _: Now, event: &node::Event) {
        if let node::Event::Data { chunk, .. } = event {
            self.0.lock().expect("no panic").extend_from_slice(chunk);
        }
    }

    fn action(&self, _: Now, _: &node::Action) {}
}

#[tokio::test]
async fn a_relay_sees_the_size_of_what_it_forwards_but_not_the_content() -> anyhow::Result<()> {
    let (id, [at_relay, at_handler]) =
        (NetworkId::random(), [(); 2].map(|()| Arc::<Recorder>::default()));
    let builder = || Network::builder(id).with_discovery(no_auto_bootstrap());
    let relay = soon(builder().with_tap(at_relay.clone()).build()).await?;
    let hidden = || builder().with_relay_mode(RelayMode::Only).with_bootstrap(relay.local().addr());
    let server = soon(hidden().with_tap(at_handler.clone()).build()).await?;
    let client = soon(hidden().build()).await?;
    let _handler = server
        .functions()
        .handler::<String, (), ()>()
        .with_function_id("ignore")
        .serve(|_, _| async { Ok(()) })?;
    let caller = client.functions().caller::<String, (), ()>().with_function_id("ignore").build();
    soon(caller.when().online()).await;
    let text = "confidential ".repeat(10_000);
    soon(caller.call(text.clone())).await?;
    let [at_relay, at_handler] =
        [at_relay, at_handler].map(|it| it.0.lock().expect("no panic").clone());
    assert!(at_relay.len() > text.len() && !contains(&at_relay, b"confidential"));
    assert!(contains(&at_handler, b"confidential"));
    Ok(())
}

#[tokio::test]
async fn ins_02_a_member_receives_the_hash_of_a_tag_but_never_its_text() -> anyhow::Result<()> {
    let (id, received) = (NetworkId::random(), Arc::<Recorder>::default());
    let builder = || Network::builder(id).with_discovery(no_auto_bootstrap());
    let member = soon(builder().with_tap(received.clone()).build()).await?;
    let node = builder().with_tags("role from the start").with_bootstrap(member.local().addr());
    let node = soon(node.build()).await?;
    node.discovery().add_tags("role added later")?;
    let peer = node.local().id();
    mosaik_testkit::eventually_async(async || {
        member.discovery().catalog().get(&peer).is_some_and(|it| it.has_tag("role added later"))
    })
    .await;
    let frames = received.0.lock().expect("no panic").clone();
    let texts = soon(node.inspect()).await.expect("the node runs").tags;
    assert_eq!(texts.len(), 2);
    for text in texts {
        assert!(contains(&frames, Tag::from(&text).as_bytes()), "{text}");
        assert!(!contains(&frames, text.as_bytes()), "{text}");
    }
    Ok(())
}

/// ADM-01
#[test]
fn admission_to_the_network_is_not_enough_to_administer_it() {
    for setting in [Setting::Open, Setting::Secret, Setting::Tickets] {
        let mut site = Site::new(setting);
        let configure: fn(NetworkBuilder) -> NetworkBuilder = match setting {
            Setting::Secret => |builder| builder.with_secret(OLD_SECRET),
            Setting::Open | Setting::Tickets => |builder| builder,
        };
        Part::new(&site.seed, Rule::None, &Probe::default())
            .start_provider(Exchange::Administration);
        // Only the first has the key of an administrator.
        let probes = [1, 2].map(|number| {
            let node = site.join(number, configure);
            assert!(site.admits(&node), "{setting:?}");
            let probe = Probe::default();
            Part::new(&node, Rule::None, &probe).start_user(Exchange::Administration);
            probe
        });
        site.settle();
        assert_eq!(
            probes.each_ref().map(|probe| probe.activity() > 0),
            [true, false],
            "{setting:?}"
        );
        assert!(probes[1].error().is_some_and(|why| why.contains("not an administrator")));
    }
}
