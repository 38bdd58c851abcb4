//! Tests the oracles of group signals: each must reject a false signal and accept a true one.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use mosaik_proto::{
    Digest, PeerId,
    crypto::SecretKey,
    discovery::LocalEntry,
    groups::{Blocked, Cursor, GroupConfig, Index, Input, Member, Output, Status, StoreFault},
    ids::RequestId,
    node::{Action, Event},
    raft::{Lag, Lineage, LogIndex, ReplicaId, Role, StorageId, Term, Ticket},
    time::Instant,
};
use mosaik_sim::{
    Clock, HostId,
    checkers::signals::{FALSE_SIGNAL, MemberId, Signals},
    scenario::{groups::group, network},
};

const L: Lineage = Lineage([1; 16]);
type Checked = Result<(), String>;

const fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

fn key(host: usize) -> SecretKey {
    SecretKey::from([host as u8 + 1; 32])
}

fn peer(host: usize) -> PeerId {
    key(host).public()
}

fn replica_id(host: usize) -> ReplicaId {
    ReplicaId { peer: peer(host), id: StorageId([host as u8 + 1; 16]) }
}

fn id(host: usize) -> MemberId {
    (HostId(host), group())
}

/// The status of a member of a healthy group of three, which host 0 leads.
fn status(host: usize) -> Status {
    Status {
        role: if host == 0 { Role::Leader } else { Role::Follower },
        can_vote: true,
        term: Term(1),
        leader: Some(peer(0)),
        replica: Some(replica_id(host)),
        lineage: Some(L),
        forked_from: None,
        voters: [0, 1, 2]
            .map(|host| Member { replica: replica_id(host), linked: true, lag: None })
            .to_vec(),
        learners: Vec::new(),
        bonds: (0..3).filter(|other| *other != host).map(peer).collect(),
        log: Cursor::default(),
        committed: Index::ZERO,
        durable: Index::ZERO,
        online: true,
        blocked: None,
        tolerates: 1,
    }
}

/// The oracles of a durable group of three, which has been healthy since second 1.
struct Cluster(Signals);

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(Signals::default());
        for host in 0..3 {
            let wall = Clock::default().read(Instant::ZERO).wall;
            let entry = LocalEntry::new(network(), key(host), wall);
            cluster.0.event(at(1), HostId(host), &Event::LocalEntry(entry.signed().clone()));
            cluster.join(1, host);
        }
        cluster
    }

    fn join(&mut self, second: u64, host: usize) {
        let config = GroupConfig::new(group(), Digest::hash(b"a secret"));
        self.input(second, host, Input::Join(Box::new(GroupConfig { durable: true, ..config })));
        self.publish(second, host, status(host));
    }

    fn input(&mut self, second: u64, host: usize, input: Input) {
        self.0.event(at(second), HostId(host), &Event::Group { group: group(), input });
    }

    fn output(&mut self, second: u64, host: usize, output: Output) {
        self.0.action(at(second), HostId(host), &Action::Group { group: group(), output });
    }

    fn publish(&mut self, second: u64, host: usize, status: Status) {
        self.output(second, host, Output::Status(Box::new(status)));
    }

    /// Issues a write after which the log ends at `index`.
    fn begin_write(&mut self, second: u64, host: usize, index: u64) {
        self.output(
            second,
            host,
            Output::Persist { ticket: Ticket(second), write: Box::default() },
        );
        self.output(second, host, Output::LogPosition(Cursor::new(Term(1), Index(index))));
    }

    fn write(&mut self, second: u64, host: usize, index: u64) {
        self.begin_write(second, host, index);
        self.input(second, host, Input::Persisted(Ticket(second)));
    }

    fn fill_disk(&mut self, second: u64, host: usize) {
        self.input(second, host, Input::StoreFailed(StoreFault::Failed("no space".into())));
    }

    fn shows(&self, second: u64, host: usize, status: &Status) -> Checked {
        self.0.status(at(second), id(host), status, Index::ZERO, &|_, _| None)
    }
}

#[track_caller]
fn is_false(signal: &str, checked: Checked) {
    let what = checked.unwrap_err();
    assert!(what.starts_with(&format!("{FALSE_SIGNAL} `{signal}`")), "{what}");
}

#[test]
fn online_needs_the_writes_from_before_the_member_was_opened() {
    let mut cluster = Cluster::new();
    cluster.0.ended(at(2), HostId(1));
    cluster.0.acknowledged(at(3), L, Index(400));
    cluster.join(4, 1);
    is_false("online", cluster.0.online(at(5), id(1), Index(160)));
    assert_eq!(cluster.0.online(at(5), id(1), Index(400)), Ok(()));
    assert_eq!(cluster.0.online(at(5), id(2), Index(160)), Ok(()), "it was open by then");
}

#[test]
fn online_needs_the_writes_that_are_older_than_ten_seconds() {
    let mut cluster = Cluster::new();
    cluster.0.acknowledged(at(3), L, Index(7));
    cluster.0.acknowledged(at(3), Lineage([2; 16]), Index(9));
    assert_eq!(cluster.0.online(at(13), id(1), Index(6)), Ok(()));
    is_false("online", cluster.0.online(at(14), id(1), Index(6)));
    is_false("online", cluster.shows(14, 1, &status(1)));
    assert_eq!(cluster.0.online(at(14), id(1), Index(7)), Ok(()));
}

#[test]
fn online_needs_a_leader_and_a_working_disk() {
    let mut cluster = Cluster::new();
    cluster.begin_write(2, 1, 0);
    assert_eq!(cluster.0.online(at(7), id(1), Index::ZERO), Ok(()));
    is_false("online", cluster.0.online(at(8), id(1), Index::ZERO));
    cluster.fill_disk(2, 0);
    is_false("online", cluster.0.online(at(3), id(0), Index::ZERO));
    cluster.write(4, 0, 0);
    assert_eq!(cluster.0.online(at(5), id(0), Index::ZERO), Ok(()));
    cluster.publish(2, 2, Status { leader: None, ..status(2) });
    is_false("online", cluster.0.online(at(3), id(2), Index::ZERO));
}

#[test]
fn redundant_needs_a_recent_write_of_every_voter_that_it_counts() {
    let after = |third: fn(&mut Cluster)| {
        let mut cluster = Cluster::new();
        cluster.0.acknowledged(at(2), L, Index(5));
        third(&mut cluster);
        (0..2).for_each(|host| cluster.write(11, host, 5));
        cluster.0.redundant(at(10), id(0))
    };
    assert_eq!(after(|cluster| cluster.write(11, 2, 5)), Ok(()));
    is_false("redundant", after(|cluster| cluster.write(9, 2, 5)));
    is_false("redundant", after(|cluster| cluster.begin_write(11, 2, 5)));
    is_false("redundant", after(|cluster| cluster.write(11, 2, 4)));
    let offline = |cluster: &mut Cluster| {
        cluster.publish(9, 2, Status { online: false, ..status(2) });
        cluster.write(11, 2, 5);
    };
    is_false("redundant", after(offline));
    let stopped = |cluster: &mut Cluster| cluster.0.ended(at(9), HostId(2));
    is_false("redundant", after(stopped));
}

#[test]
fn sync_needs_every_earlier_write_and_a_cluster_that_has_not_lost() {
    let mut cluster = Cluster::new();
    cluster.0.acknowledged(at(3), L, Index(7));
    assert_eq!(cluster.0.synced(at(2), L, Index(6)), Ok(()));
    is_false("in sync", cluster.0.synced(at(4), L, Index(6)));
    let blocked = Some(Blocked::Stopped(Lineage([2; 16])));
    cluster.publish(5, 0, Status { online: false, blocked, ..status(0) });
    assert_eq!(cluster.0.synced(at(4), L, Index(7)), Ok(()));
    is_false("in sync", cluster.0.synced(at(6), L, Index(7)));
    cluster.input(7, 0, Input::Recover { request: RequestId(1), gone: [].into() });
    assert_eq!(cluster.0.synced(at(8), L, Index(7)), Ok(()), "an operator has resumed it");
}

#[test]
fn tolerates_stops_counting_a_voter_after_ten_seconds() {
    let faults: [fn(&mut Cluster); 3] = [
        |cluster| cluster.0.ended(at(2), HostId(2)),
        |cluster| cluster.fill_disk(2, 2),
        |cluster| cluster.begin_write(2, 2, 0),
    ];
    let mut unlinked = Status { bonds: [peer(1)].into(), ..status(0) };
    unlinked.voters[2].linked = false;
    for fault in faults {
        let mut cluster = Cluster::new();
        fault(&mut cluster);
        assert_eq!(cluster.shows(12, 0, &status(0)), Ok(()));
        is_false("tolerates", cluster.shows(13, 0, &unlinked));
        assert_eq!(cluster.shows(13, 0, &Status { tolerates: 0, ..unlinked.clone() }), Ok(()));
    }
    let cut = |_, other| (other == HostId(2)).then_some(at(2));
    let shows = |status| Cluster::new().0.status(at(13), id(0), &status, Index::ZERO, &cut);
    is_false("tolerates", shows(unlinked));
    is_false("bonds", shows(status(0)));
}

#[test]
fn a_leader_was_elected_and_is_not_long_gone() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.0.leader(id(1), peer(0)), Ok(()));
    is_false("leader", cluster.0.leader(id(1), peer(2)));
    is_false("leader", cluster.shows(2, 1, &Status { leader: Some(peer(2)), ..status(1) }));
    is_false("leader", cluster.shows(2, 1, &Status { term: Term(2), ..status(1) }));
    is_false("leader", cluster.shows(2, 1, &Status { role: Role::Leader, ..status(1) }));
    cluster.0.ended(at(2), HostId(0));
    is_false("leader", cluster.shows(13, 1, &status(1)));
}

#[test]
fn positions_are_in_the_log_and_on_the_disk() {
    let mut cluster = Cluster::new();
    cluster.begin_write(2, 1, 5);
    let stored = Status { log: Cursor::new(Term(1), Index(5)), durable: Index(5), ..status(1) };
    is_false("durable", cluster.shows(2, 1, &stored));
    cluster.input(3, 1, Input::Persisted(Ticket(2)));
    assert_eq!(cluster.shows(3, 1, &stored), Ok(()));
    is_false("durable", cluster.shows(3, 1, &Status { committed: Index(6), ..stored }));
    assert_eq!(cluster.0.logged(id(1), Index(5)), Ok(()));
    is_false("log", cluster.0.logged(id(1), Index(6)));
    let (received, durable) = (LogIndex(9), LogIndex(9));
    let mut ahead = status(0);
    ahead.voters[1].lag =
        Some(Lag { replica: replica_id(1), voter: true, linked: true, received, durable });
    is_false("lag", cluster.shows(3, 0, &ahead));
}

#[test]
fn loaded_needs_the_first_commit_index() {
    let mut cluster = Cluster::new();
    cluster.output(2, 1, Output::Reset);
    is_false("loaded", cluster.0.loaded(id(1), Index::ZERO));
    cluster.publish(3, 1, Status { committed: Index(5), ..status(1) });
    is_false("loaded", cluster.0.loaded(id(1), Index(4)));
    assert_eq!(cluster.0.loaded(id(1), Index(5)), Ok(()));
}

#[test]
fn reasons_and_members_are_not_invented() {
    let cluster = Cluster::new();
    let other = Lineage([2; 16]);
    let shows = |status| cluster.shows(2, 1, &status);
    is_false("blocked", shows(Status { online: false, ..status(1) }));
    is_false("blocked", shows(Status { blocked: Some(Blocked::Conflict(other)), ..status(1) }));
    is_false("voters", shows(Status { replica: Some(replica_id(2)), ..status(1) }));
    is_false("voters", shows(Status { forked_from: Some((other, Index(1))), ..status(1) }));
    let mut invented = status(1);
    invented.voters[2].replica.id = StorageId([9; 16]);
    is_false("voters", shows(invented));
}
