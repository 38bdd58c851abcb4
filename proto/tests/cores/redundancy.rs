//! The redundancy of closed stores.

use std::sync::Arc;

use mosaik_proto::{
    PeerId,
    discovery::{Abilities, PeerEntry, StoredGroup},
    ids::GroupId,
    internal::{
        abilities,
        closed_stores::{ClosedStore, Content, OpenGroup, Summary},
        redundancy::{Copies, Input, Output, RedundancyCore, Risk},
    },
    limits,
    rng::Rng,
};
use mosaik_testkit::{peers::id, seeds};

use super::harness::{assert_reached_all, record, step};

const ME: &str = "a";
const OTHERS: [&str; 4] = ["b", "c", "d", "e"];

fn group() -> GroupId {
    GroupId::from("group")
}

fn ids(names: &[&str]) -> Vec<PeerId> {
    names.iter().map(|name| id(name)).collect()
}

fn store(content: Content, voters: &[&str]) -> ClosedStore {
    let summary = Summary {
        name: None,
        key: GroupId::from("key"),
        is_zoned: false,
        is_in_data_dir: true,
        voters: ids(voters),
        is_changing: false,
    };
    ClosedStore { id: group(), summary: Arc::new(summary), content }
}

fn edit(store: &mut ClosedStore) -> &mut Summary {
    Arc::make_mut(&mut store.summary)
}

/// Returns the record of a peer that lists these stores.
fn listing(name: &str, stores: &[StoredGroup]) -> PeerEntry {
    let signed = record(name, |draft| {
        draft.set_abilities(Abilities::OURS.and(abilities::KNOWN_DATA));
        draft.set_stored_groups(stores.iter().copied());
    });
    signed.into_unsigned()
}

fn holder(name: &str) -> PeerEntry {
    listing(name, &[StoredGroup::Id(group())])
}

/// What a check finds on the disk and in the network.
#[derive(Clone)]
struct World {
    on_disk: Option<Vec<GroupId>>,
    damage: Option<String>,
    copies: Copies,
    /// The records before any probe, which may be outdated.
    catalog: Vec<PeerEntry>,
    /// The current records of the peers that run.
    running: Vec<PeerEntry>,
}

impl World {
    fn with(running: Vec<PeerEntry>) -> Self {
        let on_disk = Some(vec![group()]);
        let catalog = running.clone();
        Self { on_disk, damage: None, copies: Copies::Unrecorded, catalog, running }
    }

    fn check(&self, stores: &[ClosedStore]) -> Vec<Risk> {
        let mut core = RedundancyCore::new(id(ME), stores, self.on_disk.clone());
        let mut input = Input::Start;
        loop {
            let [output] = step(&mut core, (), input).try_into().unwrap();
            input = match output {
                Output::Probe { peers, .. } => {
                    assert!(!peers.contains(&id(ME)));
                    let responding = self.running.iter().filter(|it| peers.contains(&it.id()));
                    Input::Probed(responding.cloned().collect())
                }
                Output::Verify(_) => Input::Verified(self.damage.clone()),
                Output::ReadCopies(_) => Input::Copies(self.copies.clone()),
                Output::ListPeers => Input::Peers(self.catalog.clone()),
                Output::Done(risks) => return risks.into_iter().map(|(_, risk)| risk).collect(),
            };
        }
    }

    fn risk(&self, store: &ClosedStore) -> Option<Risk> {
        self.check(std::slice::from_ref(store)).pop()
    }
}

#[test]
fn grp_120_a_check_reports_each_store_that_needs_the_node() {
    let mut changing = store(Content::Raft, &[ME, "b", "c"]);
    edit(&mut changing).is_changing = true;
    let mut gone = store(Content::Raft, &[ME, "b", "c"]);
    gone.id = GroupId::from("gone");
    let stores = [
        store(Content::Eventual, &[]),
        store(Content::Raft, &[ME, "b", "c"]),
        store(Content::Raft, &["d"]),
        store(Content::Raft, &[ME, "b"]),
        store(Content::Raft, &[ME, "b", "d"]),
        store(Content::Raft, &[ME, "b", "d", "e"]),
        store(Content::Unreadable("torn".into()), &[]),
        changing,
        gone,
    ];
    let running = vec![holder("b"), holder("c"), listing("d", &[])];
    let world = World { copies: Copies::Complete(ids(&["d", "e"])), ..World::with(running) };
    let expected = [
        Risk::TooFewVoters(2),
        Risk::MissingVoters { peers: ids(&["d"]), lacks_quorum: false },
        Risk::MissingVoters { peers: ids(&["d", "e"]), lacks_quorum: true },
        Risk::Unreadable("torn".into()),
        Risk::ChangingVoters,
        Risk::Missing,
        Risk::NoCopy,
    ];
    assert_eq!(world.check(&stores), expected);
    assert_reached_all(include_str!("../../src/safety/redundancy.rs"), ["Input", "Output"]);
}

#[test]
fn grp_120_files_are_verified_only_in_a_data_directory_that_can_be_listed() {
    let mut store = store(Content::Raft, &[ME, "b", "c"]);
    let world =
        World { damage: Some("torn".into()), ..World::with(vec![holder("b"), holder("c")]) };
    let damaged = Some(Risk::Unreadable("torn".into()));
    assert_eq!(world.risk(&store), damaged);
    let by_key = World { on_disk: Some(vec![store.summary.key]), ..world.clone() };
    assert_eq!(by_key.risk(&store), damaged);
    assert_eq!(World { on_disk: None, ..world.clone() }.risk(&store), None);
    edit(&mut store).is_in_data_dir = false;
    assert_eq!(world.risk(&store), None);
}

/// GRP-90 defines the lists of stores.
#[test]
fn grp_120_a_voter_counts_unless_its_record_rules_the_store_out() {
    let mut store = store(Content::Raft, &[ME, "b", "c"]);
    let counts = |store: &ClosedStore, c| World::with(vec![holder("b"), c]).risk(store).is_none();
    assert!(counts(&store, listing("c", &[StoredGroup::Id(store.summary.key)])));
    assert!(counts(&store, listing("c", &[StoredGroup::Unlisted])));
    let without_list = record("c", |draft| draft.set_abilities(Abilities::NONE));
    assert!(counts(&store, without_list.into_unsigned()));
    let open = record("c", |draft| {
        draft.set_abilities(abilities::KNOWN_DATA);
        draft.add_group(group());
    });
    assert!(counts(&store, open.into_unsigned()));

    assert!(!counts(&store, listing("c", &[StoredGroup::InZone])));
    edit(&mut store).is_zoned = true;
    assert!(counts(&store, listing("c", &[StoredGroup::InZone])));
    assert!(!counts(&store, listing("c", &[])));
}

#[test]
fn grp_120_an_eventual_store_needs_a_holder_that_its_record_of_copies_allows() {
    let mut store = store(Content::Eventual, &[]);
    let risk = |store: &ClosedStore, copies, peer| {
        World { copies, ..World::with(vec![holder(ME), peer]) }.risk(store)
    };
    assert_eq!(risk(&store, Copies::Unrecorded, holder("b")), None);
    assert_eq!(risk(&store, Copies::Unrecorded, listing("b", &[])), Some(Risk::NoCopy));
    assert_eq!(risk(&store, Copies::Unreadable, holder("b")), Some(Risk::NoCopy));
    let other = |n: usize| StoredGroup::Id(GroupId::from(n.to_string().as_str()));
    let full: Vec<_> = (0..limits::STORED_GROUPS).map(other).collect();
    assert_eq!(risk(&store, Copies::Unrecorded, listing("b", &full)), None);

    edit(&mut store).is_zoned = true;
    assert_eq!(World::with(Vec::new()).risk(&store), None);
    assert_eq!(risk(&store, Copies::Complete(ids(&["b"])), listing("b", &[])), None);
    assert_eq!(risk(&store, Copies::Complete(ids(&["c"])), holder("b")), Some(Risk::NoCopy));
}

#[test]
fn grp_120_an_open_group_hides_a_store_while_blank_and_needs_a_copy_once_written() {
    let store = store(Content::Eventual, &[]);
    let open = |key, is_durable, is_blank| OpenGroup {
        id: GroupId::from("open"),
        name: None,
        key,
        is_durable,
        is_blank,
    };
    let key = store.summary.key;
    assert!(open(key, true, true).hides(&store) && !open(key, true, true).needs_copy());
    assert!(!open(key, true, false).hides(&store) && open(key, true, false).needs_copy());
    assert!(!open(group(), true, true).hides(&store));
    assert!(!open(key, false, false).needs_copy());
}

fn some_of(rng: &mut Rng) -> Vec<&'static str> {
    OTHERS.into_iter().filter(|_| rng.chance(750_000)).collect()
}

#[test]
fn grp_120_a_redundant_store_survives_the_loss_of_any_host() {
    let records = OTHERS.map(|name| (name, [listing(name, &[]), holder(name)]));
    let records_of = |peers: &[&str], holders: &[&str]| -> Vec<PeerEntry> {
        let of_peers = records.iter().filter(|(name, _)| peers.contains(name));
        of_peers.map(|(name, both)| both[usize::from(holders.contains(name))].clone()).collect()
    };
    for seed in seeds::sweep(0..300, 20_000) {
        let rng = &mut seeds::rng(seed);
        let running = some_of(rng);
        let holders = some_of(rng);
        let complete = some_of(rng);
        let voters = [vec![ME], some_of(rng)].concat();
        let world = World {
            on_disk: Some(Vec::from_iter(rng.chance(900_000).then(group))),
            damage: rng.chance(100_000).then(|| "torn".into()),
            copies: Copies::Complete(ids(&complete)),
            catalog: records_of(&OTHERS, &some_of(rng)),
            running: records_of(&running, &holders),
        };
        let is_intact = world.damage.is_none() && world.on_disk == Some(vec![group()]);
        let has_data = |name: &str| match name {
            ME => is_intact,
            _ => running.contains(&name) && holders.contains(&name),
        };

        let risk = world.risk(&store(Content::Raft, &voters));
        let keeps_quorum_without = |lost: &&str| {
            2 * voters.iter().filter(|it| *it != lost && has_data(it)).count() > voters.len()
        };
        assert!(risk.is_some() || voters.iter().all(keeps_quorum_without));
        let is_healthy = voters.len() >= 3 && voters.iter().all(|it| has_data(it));
        assert_eq!(risk.is_none(), is_healthy, "{risk:?}");

        let risk = world.risk(&store(Content::Eventual, &[]));
        assert!(risk.is_some() || is_intact && complete.iter().any(|it| has_data(it)));
    }
}
