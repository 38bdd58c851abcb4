//! Tests the pace at which a node dials while its timers fire late (LINK-42).

use core::time::Duration;

use mosaik_proto::{
    Core as _, Outbox, PeerId,
    crypto::SecretKey,
    discovery::{Command, EndpointAddr},
    ids::{LinkId, RequestId, Side},
    links::DialError,
    node::{Action, Config, Event, NodeCore, Output},
    reach::race,
    time::Instant,
};

use crate::common::{clock, entry, id, network};

const LAG: Duration = Duration::from_millis(500);

/// A node whose dials get no answer.
struct Dialler {
    core: NodeCore,
    now: Instant,
    dials: Vec<(PeerId, Instant)>,
    closed: usize,
}

impl Dialler {
    fn wanting(peers: usize) -> Self {
        let now = Instant::ZERO;
        let core = NodeCore::new(Config::default(), network(), id("m"), [1; 32], clock(now));
        let mut node = Self { core, now, dials: Vec::new(), closed: 0 };
        node.step(Event::LocalEntry(entry("m")));
        let addrs = [([127, 0, 0, 1], 9).into()];
        for peer in 0..peers {
            node.want(EndpointAddr {
                id: SecretKey::from_bytes(&[128 + peer as u8; 32]).public(),
                addrs: addrs.into(),
            });
        }
        node
    }

    fn want(&mut self, peer: EndpointAddr) {
        self.step(Event::Discovery { request: RequestId(0), command: Command::Dial(vec![peer]) });
    }

    fn step(&mut self, event: Event) {
        let mut out = Outbox::new();
        self.core.handle(clock(self.now), event, &mut out);
        for output in out.drain() {
            self.closed += usize::from(matches!(output, Output::Action(Action::CloseLink { .. })));
            if let Output::Action(Action::Dial { peer, .. }) = output {
                self.dials.push((peer, self.now));
            }
        }
    }

    /// Completes the transport's handshake of a dial. The peer sends no hello.
    fn answer(&mut self, dial: usize) {
        let link = LinkId(dial as u64);
        let peer = self.dials[dial].0;
        self.step(Event::LinkUp { link, peer, side: Side::Dialer, rtt: LAG, binding: [0; 32] });
    }

    /// Runs the node once after it was kept from running for `LAG`.
    fn run_late(&mut self) {
        self.now = self.now + LAG;
        self.step(Event::Lag(LAG));
        self.step(Event::Timeout);
    }

    fn fire_timer(&mut self, lag: Duration) {
        self.now = self.core.deadline().unwrap().max(self.now) + lag;
        self.step(Event::Timeout);
    }

    /// Returns the time until this many dials have started, if every timer is late by `lag`.
    fn run_until(&mut self, dials: usize, lag: Duration) -> Duration {
        let start = self.now;
        while self.dials.len() < dials {
            assert!(self.now.since(start) < Duration::from_secs(600), "the dials have stopped");
            self.fire_timer(lag);
        }
        self.now.since(start)
    }
}

#[test]
fn link_42_a_lagging_node_starts_few_dials_within_their_timeout() {
    let mut node = Dialler::wanting(31);
    node.run_until(31, LAG);
    for dials in node.dials.windows(5) {
        assert!(dials[4].1.since(dials[0].1) > race::TIMEOUT, "{dials:?}");
    }
}

#[test]
fn link_42_little_lag_or_few_peers_need_no_pause() {
    for (peers, lag) in [(31, Duration::from_millis(100)), (8, LAG)] {
        assert_eq!(Dialler::wanting(peers).run_until(peers, lag), lag);
    }
}

#[test]
fn link_42_the_pauses_end_soon_after_a_single_stall() {
    let mut node = Dialler::wanting(31);
    node.fire_timer(Duration::from_secs(60));
    assert_eq!(node.dials.len(), 1);
    assert!(node.run_until(31, Duration::ZERO) <= Duration::from_secs(2));
}

#[test]
fn link_42_the_pauses_have_a_bounded_sum() {
    let mut node = Dialler::wanting(120);
    assert!(node.run_until(120, LAG) <= Duration::from_secs(120) + 120 * LAG);
}

#[test]
fn link_42_redials_do_not_starve_peers_of_low_priority() {
    let mut node = Dialler::wanting(31);
    node.run_until(1, LAG);
    node.want(id("x").into());
    for dial in 0..2 {
        node.step(Event::DialFailed { peer: node.dials[dial].0, reason: DialError::Timeout });
        node.run_until(dial + 2, LAG);
    }
    assert!(node.dials.iter().any(|(peer, _)| *peer == id("x")));
}

#[test]
fn link_48_a_lagging_node_runs_two_handshakes_and_gives_them_their_time() {
    let mut node = Dialler::wanting(31);
    node.run_until(2, LAG);
    node.answer(0);
    node.answer(1);
    // Each lag counts for 100 ms of the 5 s, until one outlasts the rest.
    for _ in 0..45 {
        node.run_late();
    }
    assert_eq!((node.dials.len(), node.closed), (2, 0));
    node.run_late();
    node.run_late();
    assert_eq!((node.dials.len(), node.closed), (3, 2));
}
