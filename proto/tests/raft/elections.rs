//! Tests elections in which candidates overlap.

use std::time::Duration;

use mosaik_proto::{
    Core as _, Outbox,
    raft::{
        Action, Config, Input, LogIndex, Membership, Message, Position, RaftCore, Role, Snapshot,
        Stored, Term, Ticket, Voters,
    },
    rng::Rng,
    time::Instant,
};

use crate::cluster::replica_id;

const LAST: Position = Position { term: Term(0), index: LogIndex(0) };

/// The first voter of a cluster without a leader. The test plays the others.
struct Voter {
    raft: RaftCore,
    config: Config,
    now: Instant,
}

impl Voter {
    fn new(voters: usize, connected: usize) -> Self {
        Self::with(Config::new(replica_id(0, 0)), voters, connected)
    }

    fn with(config: Config, voters: usize, connected: usize) -> Self {
        let now = Instant::from_millis(1);
        let voters = Voters::new((0..voters).map(|host| replica_id(host, 0)).collect::<Vec<_>>());
        let membership = Membership { voters, ..Membership::default() };
        let base = Snapshot { lineage: config.lineage, membership, ..Snapshot::default() };
        let stored = Stored { base, ..Stored::default() };
        let raft = RaftCore::new(config.clone(), stored, Rng::new([1; 32]), now);
        let mut voter = Self { raft, config, now };
        (1..connected).for_each(|host| drop(voter.connect(host)));
        voter
    }

    fn candidate(voters: usize, connected: usize) -> Self {
        let mut voter = Self::new(voters, connected);
        voter.now = voter.raft.deadline().unwrap();
        voter.feed(Input::Timeout);
        for host in 1..connected {
            voter.hear(host, Message::PreVoteReply { term: Term(1), granted: true });
        }
        assert_eq!(voter.raft.role(), Role::Candidate);
        voter
    }

    fn feed(&mut self, event: Input) -> Vec<Message> {
        let mut out = Outbox::new();
        self.raft.handle(self.now, event, &mut out);
        let sent = |action| match action {
            Action::Send { message, .. } => Some(message),
            _ => None,
        };
        out.drain().filter_map(sent).collect()
    }

    fn connect(&mut self, host: usize) -> Vec<Message> {
        self.feed(Input::Linked { replica: replica_id(host, 0), can_vote: true })
    }

    fn hear(&mut self, host: usize, message: Message) -> Vec<Message> {
        self.feed(Input::Message { from: replica_id(host, 0), message })
    }

    fn asked_by(&mut self, host: usize) {
        self.hear(host, Message::Vote { term: Term(1), last: LAST, transfer: false });
    }

    fn answered_by(&mut self, host: usize, granted: bool) {
        self.hear(host, Message::VoteReply { term: Term(1), granted });
    }

    fn grants_pre_vote(&mut self, host: usize) -> bool {
        let replies = self.hear(host, Message::PreVote { term: Term(2), last: LAST });
        matches!(replies[..], [Message::PreVoteReply { granted: true, .. }])
    }

    fn retries_soon(&self) -> bool {
        self.raft.deadline().unwrap() <= self.now + self.config.election_jitter / 2
    }
}

#[test]
fn raft_01_a_member_whose_disk_is_stuck_does_not_keep_raising_its_term() {
    let mut config = Config::new(replica_id(0, 0));
    config.durable = true;
    let mut voter = Voter::with(config, 3, 3);
    let asks = |voter: &mut Voter| {
        voter.now = voter.raft.deadline().unwrap();
        voter.feed(Input::Timeout).iter().any(|it| matches!(it, Message::PreVote { .. }))
    };
    assert!(asks(&mut voter));
    voter.hear(1, Message::PreVoteReply { term: Term(1), granted: true });
    assert_eq!(voter.raft.role(), Role::Candidate);
    assert!(!asks(&mut voter) && !asks(&mut voter));
    assert!(voter.grants_pre_vote(1));
    voter.feed(Input::Persisted(Ticket(1)));
    assert!(asks(&mut voter));
}

#[test]
fn raft_30_a_late_voter_does_not_interrupt_an_election() {
    assert!(!Voter::candidate(3, 3).grants_pre_vote(2));
    let mut voter = Voter::new(3, 3);
    voter.asked_by(1);
    assert!(voter.grants_pre_vote(1), "its own candidate may try again");
    voter.now = voter.now + (voter.config.election_timeout - Duration::from_millis(1));
    assert!(!voter.grants_pre_vote(2));
    voter.now = voter.now + Duration::from_millis(1);
    assert!(voter.grants_pre_vote(2));
}

#[test]
fn raft_30_a_disconnected_candidate_is_not_awaited() {
    let mut voter = Voter::new(3, 3);
    voter.asked_by(1);
    voter.feed(Input::Unlinked(replica_id(1, 0)));
    assert!(voter.grants_pre_vote(2));
}

#[test]
fn raft_30_a_vote_ends_the_voters_own_pre_vote() {
    let mut voter = Voter::new(3, 3);
    voter.hear(1, Message::PreVoteReply { term: Term(1), granted: false });
    voter.now = voter.raft.deadline().unwrap();
    voter.feed(Input::Timeout);
    voter.asked_by(1);
    voter.hear(2, Message::PreVoteReply { term: Term(2), granted: true });
    assert_eq!((voter.raft.role(), voter.raft.term()), (Role::Follower, Term(1)));
}

#[test]
fn raft_03_a_leader_that_has_stepped_down_gets_a_pre_vote() {
    let mut voter = Voter::new(3, 3);
    voter.hear(1, Message::Behind { term: Term(1), round: 0, base: LAST });
    assert!(!voter.grants_pre_vote(2));
    assert!(voter.grants_pre_vote(1));
}

#[test]
fn raft_31_a_candidate_gives_way_to_a_longer_log_that_it_needs() {
    for connected in [2, 3] {
        let last = Position { term: Term(1), index: LogIndex(1) };
        let replies =
            Voter::candidate(3, connected).hear(1, Message::PreVote { term: Term(2), last });
        let granted = matches!(replies[..], [Message::PreVoteReply { granted: true, .. }]);
        assert_eq!(granted, connected == 2);
    }
}

#[test]
fn raft_31_a_voter_that_connects_during_an_election_is_asked() {
    let mut candidate = Voter::candidate(3, 2);
    assert!(matches!(candidate.connect(2)[..], [Message::Vote { term: Term(1), .. }]));
    assert!(candidate.connect(3).is_empty(), "it is no voter");
    candidate.answered_by(2, true);
    assert_eq!(candidate.raft.role(), Role::Leader);
}

#[test]
fn raft_31_a_split_vote_is_repeated_early() {
    for connected in [2, 3] {
        let mut candidate = Voter::candidate(3, connected);
        for rival in 1..connected {
            assert!(!candidate.retries_soon());
            candidate.asked_by(rival);
        }
        assert!(candidate.retries_soon() && candidate.grants_pre_vote(1));
    }
    // Two votes each, of five.
    let mut candidate = Voter::candidate(5, 4);
    candidate.asked_by(1);
    candidate.answered_by(2, true);
    assert!(!candidate.retries_soon());
    candidate.answered_by(3, false);
    assert!(candidate.retries_soon());
}

#[test]
fn raft_31_a_rival_that_can_win_gets_its_time() {
    let mut candidate = Voter::candidate(3, 3);
    candidate.asked_by(1);
    candidate.answered_by(2, false);
    assert!(!candidate.retries_soon());
}
