//! Level 1, the tests of the groups core and its fuzzer share a simulated driver. These tests compare
//! what its node advertises with what a node on the built-in driver does.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    Digest, NetworkId,
    crypto::SecretKey,
    discovery::{Abilities, EndpointAddr, LocalEntry, PeerEntryVersion, SignedPeerEntry},
    groups::{GroupConfig, GroupKey},
    ids::GroupId,
    internal::abilities,
    time::UnixMillis,
    wire,
};
use mosaik_sim::{
    Answer, Cluster, Fault, GroupSpec, HostId, NodeSpec, Op, Options, Role, World, level2,
    scenario::network,
};

/// Longer than any wait of a lone node, including that before it saves its peers' stores.
const SETTLE: Duration = Duration::from_secs(30);

/// What a record says about its node's driver and groups.
#[derive(Debug, PartialEq)]
struct Advertised {
    abilities: Abilities,
    groups: BTreeSet<GroupId>,
    /// All other extensions of the record, such as the stored groups and the tags of kept stores.
    extensions: BTreeSet<Digest>,
}

impl Advertised {
    fn by(entry: &SignedPeerEntry) -> Self {
        let mut bare = LocalEntry::new(network(), SecretKey::from([1; 32]), UnixMillis(0));
        bare.edit(UnixMillis(0), |draft| draft.set_abilities(entry.abilities()))
            .expect("the record is small");
        Self {
            // This one depends on a cargo feature.
            abilities: entry.abilities().without(Abilities::SPANS),
            groups: entry.groups().clone(),
            extensions: &extensions(entry) - &extensions(bare.signed()),
        }
    }
}

/// Reads the extensions from the signed bytes, so that new kinds are compared too.
fn extensions(entry: &SignedPeerEntry) -> BTreeSet<Digest> {
    type Head = (u16, NetworkId, PeerEntryVersion, UnixMillis, UnixMillis, EndpointAddr);
    type Ids = BTreeSet<Digest>;
    let (payload, _): (Vec<u8>, _) =
        wire::decode_first(&wire::encode(entry)).expect("a signed record");
    let ((_, _tags, _streams, functions), _): ((Head, Ids, Ids, Ids), _) =
        wire::decode_first(&Bytes::from(payload)).expect("the fields of a record");
    functions
}

/// Returns a level 1 node that has just started, and has joined a group of these ids.
fn simulated(
    id: GroupId,
    alias: Option<GroupId>,
    key: &GroupKey,
    durable: bool,
) -> (World, HostId) {
    let mut world = World::new(1, Options::default());
    let host = world.add_node(NodeSpec::new(network()));
    let config = GroupConfig { alias, durable, ..GroupConfig::new(id, *key.secret()) };
    world.add_group(host, GroupSpec { clients: 0, ..GroupSpec::new(config) });
    world.run_for(Duration::ZERO).expect("no checker fails");
    (world, host)
}

fn compare(role: Role) {
    let key = GroupKey::from_secret("group");
    // The modelled transport cannot traverse NATs, and neither can that of level 1.
    let mut cluster = Cluster::with_world(level2::World::new(1));
    let real = cluster.add_node(role, |builder| builder);
    let node = cluster.start(real);
    let group = node.groups().with_key(key).join();
    let id = *group.id();
    let alias = node.discovery().me().groups().iter().copied().find(|other| *other != id);
    let (mut world, host) = simulated(id, alias, &key, role == Role::Server);

    let check = |when: &str, cluster: &mut Cluster, world: &mut World, time| {
        cluster.run_for(time).expect("no checker fails");
        world.run_for(time).expect("no checker fails");
        let expected =
            Advertised::by(&cluster.network(real).expect("the node runs").discovery().me());
        assert_eq!(Advertised::by(world.entry(host).expect("the node runs")), expected, "{when}");
        expected.abilities
    };
    let first = check("at the start", &mut cluster, &mut world, Duration::ZERO);
    assert_eq!(first.has(abilities::DATA_DIR), role == Role::Server);
    check("before a write", &mut cluster, &mut world, SETTLE);

    cluster.wait(group.execute(())).expect("the write commits");
    let write = world.execute_command(host, id, 0, Op::Put(1)).expect("the member accepts it");
    let written = check("after a write", &mut cluster, &mut world, SETTLE);
    assert!(written.has(abilities::HAS_COMMANDS));
    assert!(matches!(world.answer(write), Some(Answer::Command(_))));

    // Without a disk, the only replica of a group outlasts its handles.
    if role == Role::Server {
        drop(group);
        world.inject(Fault::Leave(host));
        check("after leaving", &mut cluster, &mut world, SETTLE);
    }

    cluster.crash(real);
    let _group = cluster.start(real).groups().with_key(key).join();
    world.inject(Fault::Crash(host));
    world.inject(Fault::Start(host));
    check("after a restart", &mut cluster, &mut world, SETTLE);
}

#[test]
fn a_node_with_a_data_directory_advertises_the_same_as_a_real_one() {
    compare(Role::Server);
}

#[test]
fn a_diskless_node_advertises_the_same_as_a_real_one() {
    compare(Role::Client);
}
