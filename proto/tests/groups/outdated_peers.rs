//! The refusal of nodes before release 0.2.0, inside whole nodes.

use std::time::Duration;

use mosaik_proto::{
    Core as _, Outbox,
    discovery::{Abilities, Command},
    groups::{self, Blocked, Input, Status},
    ids::RequestId,
    links::Counter,
    node::{Action, Event, Output},
    refusals::{By, Refusal},
    why::Question,
    wire::CloseCode,
};
use mosaik_testkit::{net::Nodes, peers::clock};

use crate::{
    SECOND,
    cluster::{config, group},
};

const UPGRADE_PATH: &str =
    "upgrade that node to 0.2.0 first, or stop all nodes and upgrade them together";

/// Two nodes, and what the first has reported.
struct Pair {
    nodes: Nodes,
    status: Option<Status>,
    refusals: usize,
}

impl Pair {
    fn with_outdated(outdated: usize) -> Self {
        let delay = Duration::from_millis(1);
        let nodes = Nodes::new(&["a", "b"], 1, delay, 2 * delay);
        let mut pair = Self { nodes, status: None, refusals: 0 };
        for at in 0..2 {
            pair.advertise(at, if at == outdated { Abilities::NONE } else { Abilities::OURS });
        }
        pair
    }

    fn advertise(&mut self, at: usize, abilities: Abilities) {
        let entry = self.nodes.edit(at, |draft| draft.set_abilities(abilities));
        self.feed(at, entry);
    }

    fn join_with_autopilot(&mut self) {
        let mut config = Box::new(config());
        config.options.autopilot = true;
        self.feed(0, Event::Group { group: group(), input: Input::Join(config) });
    }

    fn dial_from(&mut self, dialler: usize) {
        self.feed(dialler, self.nodes.dial(1 - dialler));
    }

    /// Gives the first node the record of the second, as a neighbour would.
    fn gossip(&mut self) {
        let command = Command::Feed(self.nodes.entries[1].signed().clone());
        self.feed(0, Event::Discovery { request: RequestId(9), command });
    }

    fn feed(&mut self, at: usize, event: Event) {
        let mut out = Outbox::new();
        self.nodes.cores[at].handle(clock(self.nodes.now), event, &mut out);
        for output in out.drain() {
            let Output::Action(action) = output else { continue };
            self.nodes.execute(at, &action);
            match action {
                _ if at != 0 => {}
                Action::Group { output: groups::Output::Status(status), .. } => {
                    self.status = Some(*status);
                }
                Action::CountLinks(Counter::Refused(CloseCode::VERSION_MISMATCH)) => {
                    self.refusals += 1;
                }
                _ => {}
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.nodes.now + time;
        while let Some((at, event)) = self.nodes.next_event(end) {
            self.feed(at, event);
        }
    }

    fn status(&self) -> &Status {
        self.status.as_ref().unwrap()
    }

    fn refused_by(&self, by: By) -> Option<Blocked> {
        let refusal = Refusal { by, code: CloseCode::VERSION_MISMATCH };
        Some(Blocked::Refused { peer: self.nodes.entries[1].id(), refusal })
    }
}

#[test]
fn link_49_an_outdated_peer_is_refused_with_the_upgrade_path_until_it_is_upgraded() {
    for dialler in 0..2 {
        let mut pair = Pair::with_outdated(1);
        pair.dial_from(dialler);
        pair.run(SECOND);
        assert!(pair.refusals > 0 && pair.nodes.cores[0].paths().is_empty());
        let why = pair.nodes.cores[0].why(clock(pair.nodes.now), &Question::default());
        assert!(why.to_string().contains(UPGRADE_PATH), "{why}");
        pair.advertise(1, Abilities::OURS);
        pair.run(10 * SECOND);
        assert_eq!(pair.nodes.cores[0].paths().len(), 1);
    }
}

#[test]
fn link_49_gossip_of_an_outdated_peer_is_accepted_and_causes_few_dials() {
    let mut pair = Pair::with_outdated(1);
    pair.gossip();
    assert!(pair.nodes.cores[0].catalog().get(&pair.nodes.entries[1].id()).is_some());
    for _ in 0..600 {
        pair.run(SECOND);
        pair.gossip();
    }
    assert!((1..100).contains(&pair.refusals), "{} dials in ten minutes", pair.refusals);
}

/// GRP-162
#[test]
fn disc_69_a_version_refusal_by_either_side_delays_a_bootstrap_for_a_limited_time() {
    for (outdated, by) in [(1, By::Us), (0, By::Them)] {
        for dialler in 0..2 {
            let mut pair = Pair::with_outdated(outdated);
            pair.join_with_autopilot();
            pair.dial_from(dialler);
            pair.run(config().timing.dead_voter_timeout - SECOND);
            let Status { blocked, lineage, .. } = pair.status();
            assert_eq!((blocked, lineage), (&pair.refused_by(by), &None), "dialler {dialler}");
            let text = blocked.as_ref().unwrap().to_string();
            assert_eq!(text.contains(UPGRADE_PATH), by == By::Us, "{text}");
            pair.run(10 * SECOND);
            assert!(pair.status().lineage.is_some(), "{:?}", pair.status());
        }
    }
}

/// GRP-162
#[test]
fn disc_69_the_upgrade_of_a_refused_peer_ends_the_wait() {
    let mut pair = Pair::with_outdated(1);
    pair.join_with_autopilot();
    pair.dial_from(1);
    pair.run(10 * SECOND);
    assert_eq!(pair.status().blocked, pair.refused_by(By::Us));
    pair.advertise(1, Abilities::OURS);
    pair.run(30 * SECOND);
    assert!(pair.status().lineage.is_some(), "{:?}", pair.status());
}
