//! Tests of network secrets on whole nodes, in virtual time.

use core::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Outbox,
    ids::{ChannelId, LinkId, Side},
    limits,
    links::{DownReason, Policy},
    node::{Action, Event, Output},
    refusals::{By, Refusal},
    why::{Question, Reason},
    wire::{CloseCode, Protocol},
};
use mosaik_testkit::net::{Nodes, written};

use crate::common::{
    clock, id,
    links::{HELLO, frame},
};

const OLD: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d";
const NEW: &str = "Tz6yB3nJf8UaQ1xGk5Ve0MrC";
const BOTH: &str = "h4Kq0v9ZpX2mWc7tRb1LsE8d,Tz6yB3nJf8UaQ1xGk5Ve0MrC";
const OPEN: &str = "";
const PROOF: u8 = 3;
const DELAY: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);
/// How long a private node holds a proof that does not match.
const SECRET_REREAD: Duration = SECOND;

/// The nodes `a` and `b`, with every action that they have emitted.
struct Pair {
    nodes: Nodes,
    actions: Vec<(usize, Action)>,
}

impl Pair {
    fn new(secrets: [&str; 2]) -> Self {
        let nodes = Nodes::new(&["a", "b"], 1, DELAY, 2 * DELAY);
        let mut pair = Self { nodes, actions: Vec::new() };
        for (node, secrets) in secrets.into_iter().enumerate() {
            pair.step(node, Event::LocalEntry(pair.nodes.entries[node].signed().clone()));
            pair.set(node, secrets);
        }
        pair
    }

    /// Lets `a` dial `b` for a second.
    fn dialled(secrets: [&str; 2]) -> Self {
        let mut pair = Self::new(secrets);
        pair.step(0, pair.nodes.dial(1));
        pair.run_for(SECOND);
        pair
    }

    fn set(&mut self, node: usize, secrets: &str) {
        let mut policy = Policy::everybody();
        if secrets != OPEN {
            policy.require_secret(secrets.parse().unwrap());
        }
        self.step(node, Event::Admission(policy));
    }

    /// Gives a node the secrets of its runtime directories.
    fn set_private(&mut self, node: usize, secrets: &str) {
        let mut policy = Policy::everybody();
        policy.require_host_secrets(secrets.parse().unwrap());
        self.step(node, Event::Admission(policy));
    }

    /// Lets the private node `a` dial the private node `b`, until the first proof has arrived.
    fn private(secrets: [&str; 2]) -> Self {
        let mut pair = Self::new(secrets);
        pair.set_private(0, secrets[0]);
        pair.set_private(1, secrets[1]);
        pair.step(0, pair.nodes.dial(1));
        pair.run_for(10 * DELAY);
        pair
    }

    fn step(&mut self, node: usize, event: Event) {
        let mut out = Outbox::new();
        self.nodes.cores[node].handle(clock(self.nodes.now), event, &mut out);
        for output in out.drain() {
            let Output::Action(action) = output else { continue };
            self.nodes.execute(node, &action);
            self.actions.push((node, action));
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.nodes.now + time;
        while let Some((node, event)) = self.nodes.next_event(end) {
            self.step(node, event);
        }
    }

    /// Returns the frames that were written, without a channel's first byte, and their senders.
    fn frames(&self) -> Vec<(usize, Bytes)> {
        let frames = self.actions.iter().filter_map(|(node, action)| match action {
            Action::Write { head, body, .. } => {
                Some((*node, written(*head, body).slice(head.as_slice().len().checked_sub(5)?..)))
            }
            _ => None,
        });
        frames.collect()
    }

    fn kinds(&self) -> Vec<(usize, u8)> {
        self.frames().iter().map(|(node, frame)| (*node, frame[0])).collect()
    }

    /// Returns the code of each link that a node has closed.
    fn closed(&self) -> Vec<CloseCode> {
        let codes = self.actions.iter().filter_map(|(_, action)| match action {
            Action::CloseLink { code, .. } => Some(*code),
            _ => None,
        });
        codes.collect()
    }

    fn is_linked(&self) -> bool {
        self.nodes.cores.iter().all(|node| node.paths().len() == 1)
    }

    fn names(&self, node: usize, by: By, code: CloseCode) -> bool {
        let why = self.nodes.cores[node].why(clock(self.nodes.now), &Question::default());
        why.reasons().any(|reason| *reason == Reason::Refused(Refusal { by, code }))
    }

    /// Reports a connection from `peer` to `b`, on which `bytes` follow the control channel's first
    /// byte.
    fn accept(&mut self, peer: &str, binding: u8, bytes: &[u8]) {
        let (link, channel) = (LinkId(9), ChannelId::driver(9));
        let (peer, side, binding) = (id(peer), Side::Listener, [binding; 32]);
        self.step(1, Event::LinkUp { link, peer, side, rtt: DELAY, binding });
        self.step(1, Event::ChannelUp { link, channel });
        let chunk = [&[Protocol::Control as u8], bytes].concat().into();
        self.step(1, Event::Data { channel, chunk });
    }

    /// Returns `a` after it has sent its proof on link 1, and its control channel.
    fn awaiting_proof() -> (Self, ChannelId) {
        let mut pair = Self::new([OLD, OLD]);
        pair.step(0, pair.nodes.dial(1));
        pair.run_for(DELAY);
        assert_eq!(pair.kinds(), [(0, PROOF)]);
        let (_, control) = pair.nodes.net.ends(LinkId(1), 0)[0];
        (pair, control)
    }
}

#[test]
fn link_21_both_proofs_precede_the_hellos() {
    for secrets in [[OLD, OLD], [BOTH, NEW], [OLD, BOTH]] {
        let pair = Pair::dialled(secrets);
        assert!(pair.is_linked() && pair.closed().is_empty());
        assert_eq!(pair.kinds()[..4], [(0, PROOF), (1, PROOF), (0, HELLO), (1, HELLO)]);
    }
    let open = Pair::dialled([OPEN, OPEN]);
    assert!(open.is_linked() && open.kinds().iter().all(|(_, kind)| *kind != PROOF));
}

/// LINK-04 holds with the additional round trip.
#[test]
fn link_21_simultaneous_dials_leave_one_link() {
    for (first, lead) in [0, 1].into_iter().flat_map(|node| (0..12).map(move |it| (node, it))) {
        let mut pair = Pair::new([OLD, OLD]);
        pair.step(first, pair.nodes.dial(1 - first));
        pair.run_for(DELAY / 2 * lead);
        pair.step(1 - first, pair.nodes.dial(first));
        pair.run_for(limits::REDIAL_MIN / 2);
        assert!(pair.is_linked() && pair.nodes.net.links().len() == 1, "{first} {lead}");
    }
}

#[test]
fn link_22_a_mismatch_reveals_nothing_and_is_named_at_both_ends() {
    for (secrets, code) in [
        ([OLD, NEW], CloseCode::SECRET_MISMATCH),
        ([OPEN, NEW], CloseCode::SECRET_REQUIRED),
        ([OLD, OPEN], CloseCode::SECRET_UNEXPECTED),
    ] {
        let mut pair = Pair::dialled(secrets);
        pair.run_for(20 * SECOND);
        let first = if secrets[0] == OPEN { HELLO } else { PROOF };
        assert!(pair.closed().len() > 2, "the dial is repeated");
        assert!(pair.kinds().iter().all(|sent| *sent == (0, first)), "{:?}", pair.kinds());
        assert!(pair.nodes.cores.iter().all(|node| node.catalog().peers().count() == 0));
        assert!(pair.names(0, By::Them, code) && pair.names(1, By::Us, code), "{code}");
    }
}

#[test]
fn link_22_a_listener_that_calls_the_proof_a_violation_counts_as_open() {
    let (mut pair, _) = Pair::awaiting_proof();
    let reason = DownReason::Closed(CloseCode::PROTOCOL_VIOLATION);
    pair.step(0, Event::LinkDown { link: LinkId(1), reason });
    assert!(pair.names(0, By::Them, CloseCode::SECRET_UNEXPECTED));
}

#[test]
fn link_21_a_proof_is_valid_only_for_its_connection_peer_and_role() {
    let frames = Pair::dialled([OLD, OLD]).frames();
    let (of_dialler, of_listener) = (&frames[0].1, &frames[1].1);
    for (peer, binding, proof, valid) in [
        ("a", 1, of_dialler, true),
        ("a", 2, of_dialler, false),
        ("c", 1, of_dialler, false),
        ("a", 1, of_listener, false),
    ] {
        let mut pair = Pair::new([OLD, OLD]);
        pair.accept(peer, binding, proof);
        assert_eq!(pair.kinds(), Vec::from_iter(valid.then_some((1, PROOF))));
        assert_eq!(pair.closed(), Vec::from_iter((!valid).then_some(CloseCode::SECRET_MISMATCH)));
    }
    let hello = &frames[3].1;
    for (answer, code) in
        [(of_dialler, CloseCode::SECRET_MISMATCH), (hello, CloseCode::SECRET_REQUIRED)]
    {
        let (mut pair, channel) = Pair::awaiting_proof();
        pair.step(0, Event::Data { channel, chunk: answer.clone() });
        assert_eq!((pair.kinds(), pair.closed()), (vec![(0, PROOF)], vec![code]));
    }
}

#[test]
fn link_21_nothing_else_is_accepted_before_the_proof() {
    let malformed = [0, 31, 33, 32 * (limits::SECRETS + 1)].map(|it| frame(PROOF, &vec![0; it]));
    let others = (0..=255).filter(|kind| ![HELLO, PROOF].contains(kind));
    for bytes in malformed.into_iter().chain(others.step_by(4).map(|kind| frame(kind, &[]))) {
        let mut pair = Pair::new([OLD, OLD]);
        pair.accept("c", 1, &bytes);
        assert_eq!((pair.kinds(), pair.closed()), (vec![], vec![CloseCode::PROTOCOL_VIOLATION]));
    }
    let mut pair = Pair::new([OLD, OLD]);
    pair.accept("c", 1, &[]);
    pair.step(1, Event::ChannelUp { link: LinkId(9), channel: ChannelId::driver(10) });
    pair.accept("c", 1, &[]);
    pair.run_for(limits::HANDSHAKE_TIMEOUT);
    assert_eq!(pair.closed(), [CloseCode::PROTOCOL_VIOLATION, CloseCode::TIMEOUT]);
    assert_eq!(pair.kinds(), []);
}

/// The first step is made at every moment of the handshake, and after it.
#[test]
fn link_23_a_rotation_closes_no_link() {
    for moment in 0..10 {
        let mut pair = Pair::new([OLD, OLD]);
        pair.step(0, pair.nodes.dial(1));
        pair.run_for(DELAY * moment);
        for secrets in [BOTH, NEW] {
            for node in [0, 1] {
                pair.set(node, secrets);
                pair.run_for(if secrets == NEW { 2 * limits::SECRET_GRACE } else { DELAY });
            }
            pair.run_for(SECOND);
        }
        assert!(pair.is_linked() && pair.closed().is_empty(), "{moment}: {:?}", pair.closed());
    }
}

#[test]
fn link_23_a_link_outlives_its_secret_only_for_the_grace_period() {
    let mut pair = Pair::dialled([OLD, OLD]);
    pair.set(0, NEW);
    pair.run_for(limits::SECRET_GRACE - SECOND);
    pair.set(1, NEW);
    pair.run_for(2 * limits::SECRET_GRACE);
    assert!(pair.is_linked() && pair.closed().is_empty());

    pair.set(0, OLD);
    pair.run_for(limits::SECRET_GRACE - SECOND);
    // Further proofs do not extend the period.
    pair.set(1, "Ru5Dw8Hs2Ya7Pc4Lg9Nb1Xk6");
    pair.run_for(SECOND + DELAY);
    assert!(pair.closed().contains(&CloseCode::SECRET_MISMATCH));
    assert!(pair.nodes.cores.iter().all(|node| node.paths().is_empty()));
}

#[test]
fn link_23_the_first_secret_closes_open_links_at_once() {
    let mut pair = Pair::dialled([OPEN, OPEN]);
    pair.set(1, NEW);
    assert_eq!(pair.closed(), [CloseCode::SECRET_REQUIRED]);
    pair.run_for(SECOND);
    pair.set(0, NEW);
    pair.run_for(2 * limits::REDIAL_MAX);
    assert!(pair.is_linked());
}

#[test]
fn link_50_a_private_node_holds_a_proof_until_either_end_has_new_secrets() {
    for outdated in [0, 1] {
        let mut pair = Pair::private([OLD, NEW]);
        assert_eq!(pair.kinds(), [(0, PROOF)], "the listener has sent nothing");
        pair.set_private(outdated, BOTH);
        pair.run_for(2 * SECRET_REREAD);
        assert!(pair.is_linked() && pair.closed().is_empty(), "{outdated}: {:?}", pair.closed());
    }
}

#[test]
fn link_50_a_private_node_refuses_a_proof_that_stays_wrong() {
    let mut pair = Pair::private([OLD, NEW]);
    pair.run_for(SECRET_REREAD / 2);
    // Further proofs do not extend the wait.
    pair.set_private(0, "Ru5Dw8Hs2Ya7Pc4Lg9Nb1Xk6");
    pair.run_for(3 * DELAY);
    assert!(pair.closed().is_empty());
    pair.run_for(SECRET_REREAD / 2);
    assert!(pair.closed().contains(&CloseCode::SECRET_MISMATCH));
    assert!(pair.kinds().iter().all(|sent| *sent == (0, PROOF)));
}

#[test]
fn link_50_new_host_secrets_close_no_admitted_link() {
    let mut pair = Pair::private([OLD, OLD]);
    assert!(pair.is_linked());
    pair.set_private(1, NEW);
    pair.run_for(2 * limits::SECRET_GRACE);
    assert!(pair.is_linked() && pair.closed().is_empty());
}

#[test]
fn link_50_a_node_with_a_secret_of_its_own_refuses_at_once() {
    let mut pair = Pair::new([OLD, NEW]);
    pair.set_private(0, OLD);
    pair.step(0, pair.nodes.dial(1));
    pair.run_for(10 * DELAY);
    assert!(pair.closed().contains(&CloseCode::SECRET_MISMATCH));
}
