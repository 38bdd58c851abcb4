//! The diagnosis: troubles that nodes report, and those that show only when reports are compared.

use std::collections::{BTreeMap, BTreeSet};

use mosaik::{
    PeerId,
    inspect::{Cause, Obstacle, Role},
};

use super::{
    scene::{End, Ends, Key, Scene},
    subject::Subject,
    trouble::Trouble,
};
use crate::{
    watch::{LASTING_MS, State},
    words,
};

/// The difference from which on a clock is wrong, as nodes warn of it themselves (DISC-47).
const CLOCK_MS: u64 = 10_000;
/// How long the refusal of a stranger is shown. One that still wants in tries again sooner.
const REFUSAL_MS: u64 = 45_000;

/// The troubles found so far in one network or topic.
struct Diagnosis<'a> {
    scene: &'a Scene<'a>,
    /// All watched networks.
    scenes: &'a [Scene<'a>],
    found: Vec<Trouble>,
    /// Both ends report an obstacle, which is one trouble.
    pairs: BTreeSet<(Cause, PeerId, PeerId)>,
}

/// The troubles of whole nodes.
pub(super) fn of_nodes(scene: &Scene<'_>, scenes: &[Scene<'_>]) -> Vec<Trouble> {
    let mut diagnosis = Diagnosis { scene, scenes, found: Vec::new(), pairs: BTreeSet::new() };
    diagnosis.silence();
    diagnosis.clocks();
    diagnosis.links();
    diagnosis.guest();
    diagnosis.found
}

/// The troubles of one topic.
pub(super) fn of_topic(
    scene: &Scene<'_>,
    scenes: &[Scene<'_>],
    key: &Key<'_>,
    subject: &Subject,
) -> Vec<Trouble> {
    let mut diagnosis = Diagnosis { scene, scenes, found: Vec::new(), pairs: BTreeSet::new() };
    let ends = &scene.topics[key];
    diagnosis.refusals(ends);
    diagnosis.stuck_consumers(ends);
    diagnosis.histories(ends);
    diagnosis.quorum(ends, subject);
    diagnosis.blocked_members(ends);
    diagnosis.lonely_ends(key, ends);
    for trouble in &mut diagnosis.found {
        trouble.subject = Some(subject.id);
        trouble.text = format!("{} {}: {}", subject.kind.word(), subject.name, trouble.text);
    }
    diagnosis.found
}

impl Diagnosis<'_> {
    fn add(&mut self, cause: Cause, nodes: impl IntoIterator<Item = PeerId>, text: String) {
        self.found.push(Trouble::new(
            &self.scene.network,
            cause,
            nodes.into_iter().collect(),
            text,
        ));
    }

    fn has(&self, cause: Cause) -> bool {
        self.found.iter().any(|trouble| trouble.cause == cause)
    }

    /// The name of a node, with its network if that is another one.
    fn name(&self, peer: &PeerId) -> String {
        let home = self.scenes.iter().find(|scene| scene.nodes.contains_key(peer));
        match home.filter(|_| !self.scene.nodes.contains_key(peer)) {
            Some(home) => format!("{} of the network {}", home.name(peer), home.network),
            None => self.scene.name(peer),
        }
    }

    fn names<'p>(&self, peers: impl IntoIterator<Item = &'p PeerId>) -> String {
        words::list(peers.into_iter().map(|peer| self.name(peer)).collect::<BTreeSet<_>>())
    }

    fn silence(&mut self) {
        let scene = self.scene;
        for node in
            scene.nodes.values().filter(|it| matches!(it.state, State::Silent | State::Lost))
        {
            let shut = node.seen.heard.is_none() && node.seen.entry.access().closed;
            let text = match node.seen.heard {
                None if shut => {
                    format!("{} is behind a NAT or firewall, and no relay led to it", node.name)
                }
                Some((_, last)) => {
                    let time = words::millis(scene.survey.now.since(last).as_secs() as f64 * 1e3);
                    format!("{} has been silent for {time}", node.name)
                }
                None => {
                    format!("{} is known to others, and cannot be reached from here", node.name)
                }
            };
            self.add(if shut { Cause::Unreachable } else { Cause::Silent }, [node.peer], text);
        }
    }

    /// Finds clocks that are far from the middle one. The guest's own clock decides between two.
    fn clocks(&mut self) {
        let present = self.scene.nodes.values().filter(|node| node.state.is_present());
        let clocks: Vec<_> = present.filter_map(|node| Some((node, node.seen.clock_ms?))).collect();
        let mut sorted: Vec<_> = clocks.iter().map(|(_, clock)| *clock).chain([0]).collect();
        sorted.sort_unstable();
        let (low, high) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
        let middle = 0.clamp(low, high);
        for (node, clock) in clocks.into_iter().filter(|(_, it)| it.abs_diff(middle) >= CLOCK_MS) {
            let by = words::millis(clock.abs_diff(middle) as f64);
            let way = if clock > middle { "ahead of" } else { "behind" };
            self.add(Cause::Clock, [node.peer], format!("{} is {by} {way} the others", node.name));
        }
    }

    /// Finds links that fail. Nodes remember failures with peers that are long gone.
    fn links(&mut self) {
        let scene = self.scene;
        for node in scene.nodes.values().filter(|node| node.state == State::Up) {
            let Some(report) = &node.seen.report else { continue };
            for obstacle in &report.obstacles {
                let state = self.scenes.iter().find_map(|scene| scene.state(&obstacle.peer));
                let recent = obstacle.age_ms < REFUSAL_MS;
                let matters = match (obstacle.cause, state) {
                    (Cause::Unreachable, None) => report.known == 0,
                    (Cause::Unreachable | Cause::Busy, Some(state)) => {
                        // A node that has just come back is not dialled again at once.
                        let peer =
                            scene.nodes.get(&obstacle.peer).and_then(|it| it.seen.report.as_ref());
                        let settled = peer.is_none_or(|peer| peer.uptime_ms > 6_000);
                        recent && settled && state.is_present()
                    }
                    (_, Some(state)) => state.is_present(),
                    (_, None) => recent || report.known == 0,
                };
                if matters {
                    self.obstacle(node.peer, obstacle);
                }
            }
        }
    }

    /// Finds who refuses the guest itself, one trouble for each reason.
    fn guest(&mut self) {
        let scene = self.scene;
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for obstacle in &scene.survey.own.obstacles {
            if obstacle.cause != Cause::Unreachable && obstacle.age_ms < REFUSAL_MS {
                reasons.entry((obstacle.cause, &obstacle.text)).or_default().push(obstacle.peer);
            }
        }
        for node in scene.nodes.values().filter(|node| node.state == State::Refuses) {
            let Some(text) = &node.seen.refusal else { continue };
            let cause = if text.contains("ticket") { Cause::Ticket } else { Cause::Other };
            reasons.entry((cause, text)).or_default().push(node.peer);
        }
        for ((cause, reason), peers) in reasons {
            let text = format!("this guest is refused by {}: {reason}", self.names(&peers));
            let mut trouble = Trouble::new(&scene.network, cause, peers, text);
            if matches!(cause, Cause::Ticket | Cause::Denied | Cause::Other) {
                trouble.advice = format!(
                    "This guest is {}. --key FILE keeps its id, and --ticket shows a ticket that was issued for it.",
                    scene.survey.guest
                );
            }
            self.found.push(trouble);
        }
    }

    fn obstacle(&mut self, reporter: PeerId, obstacle: &Obstacle) {
        let Obstacle { peer, cause, ref text, .. } = *obstacle;
        if !self.pairs.insert((cause, reporter.min(peer), reporter.max(peer))) {
            return;
        }
        let (here, there) = (self.name(&reporter), self.name(&peer));
        let text = match cause {
            Cause::Unreachable => {
                let believes = |peer: &PeerId| {
                    let node =
                        self.scene.nodes.get(peer).filter(|it| it.seen.entry.access().closed)?;
                    Some(format!(". {} is {}", node.name, node.seen.report.as_ref()?.reachability))
                };
                let beliefs: String = [reporter, peer].iter().filter_map(believes).collect();
                format!("{here} cannot reach {there}: {text}{beliefs}")
            }
            Cause::OtherType | Cause::Undecodable => format!("{here} does not fit {there}: {text}"),
            _ if obstacle.by_peer => format!("{there} refuses {here}: {text}"),
            _ => format!("{here} refuses {there}: {text}"),
        };
        self.add(cause, [reporter, peer], text);
    }

    fn refusals(&mut self, ends: &Ends<'_>) {
        for end in ends.live() {
            for obstacle in &end.topic.obstacles {
                let peer = obstacle.peer;
                let report = self.scene.nodes[&end.peer].seen.report.as_deref();
                let of_link =
                    report.is_some_and(|it| it.obstacles.iter().any(|it| it.peer == peer));
                // A producer or handler remembers whom it refused, also when that one has given up.
                let given_up = matches!(end.topic.role, Role::Producer | Role::Handler)
                    && self.scene.state(&peer) == Some(State::Up)
                    && !ends.live().any(|other| other.peer == peer && other.is_user());
                let over = obstacle.cause == Cause::Undecodable && !end.trend.failed_recently();
                if self.scene.is_present(&peer) && !(of_link || given_up || over) {
                    self.obstacle(end.peer, obstacle);
                }
            }
        }
    }

    /// Finds consumers that take nothing, by their own reports or by those of their producers.
    fn stuck_consumers(&mut self, ends: &Ends<'_>) {
        #[derive(Default)]
        struct Stuck {
            ms: u64,
            items: u64,
            holds: Vec<PeerId>,
        }
        let (mut stuck, mut moving) = (BTreeMap::<_, Stuck>::new(), BTreeSet::new());
        for end in ends.live().filter(|end| end.topic.role == Role::Consumer) {
            if let Some(ms) = end.trend.stuck_ms() {
                stuck.insert(end.peer, Stuck { ms, items: end.topic.backlog, holds: vec![] });
            } else if end.trend.idle_ms().is_none() {
                moving.insert(end.peer);
            }
        }
        for end in ends.live().filter(|end| end.topic.role == Role::Producer) {
            for partner in end.topic.partners.iter().filter(|partner| partner.lag > 0) {
                // Workers have no place in the stream, so their stall shows only in the producer that they hold.
                let held_ms = end.trend.idle_ms().filter(|_| partner.holds);
                let stall_ms = held_ms.unwrap_or(0).max(partner.wait_us / 1_000);
                let stalled = stall_ms >= LASTING_MS && !moving.contains(&partner.peer);
                if stuck.contains_key(&partner.peer)
                    || stalled && self.scene.is_present(&partner.peer)
                {
                    let stuck = stuck.entry(partner.peer).or_default();
                    stuck.ms = stuck.ms.max(stall_ms);
                    stuck.items = stuck.items.saturating_add(partner.lag);
                    stuck.holds.extend(partner.holds.then_some(end.peer));
                }
            }
        }
        for (peer, Stuck { ms, items, holds }) in stuck {
            let (name, time) = (self.name(&peer), words::millis((ms as f64 / 1e3).round() * 1e3));
            let items = words::count(items as usize, "item");
            let mut text =
                format!("{name} has taken nothing for {time} or more, with {items} waiting");
            if !holds.is_empty() {
                text = format!("{text}; it holds {}", self.names(&holds));
            }
            self.add(Cause::StuckConsumer, holds.into_iter().chain([peer]), text);
        }
    }

    /// Finds histories that both have commands, also while their members do not know of each other.
    fn histories(&mut self, ends: &Ends<'_>) {
        let mut histories = BTreeMap::<_, (u64, Vec<_>)>::new();
        for end in ends.live().filter(|end| end.topic.count > 0) {
            if let Some(lineage) = end.topic.membership.as_ref().and_then(|it| it.lineage.as_ref())
            {
                let (commands, members) = histories.entry(lineage).or_default();
                *commands = end.topic.count.max(*commands);
                members.push(end.peer);
            }
        }
        if histories.len() > 1 {
            let each = histories.iter().map(|(lineage, (commands, members))| {
                let commands = words::count(*commands as usize, "command");
                format!("{lineage} with {commands} at {}", self.names(members))
            });
            let text = each.collect::<Vec<_>>().join("; ");
            self.add(Cause::TwoHistories, ends.providers(), text);
        }
    }

    /// Finds missing voters and lost quorum, which members notice only when their links end.
    fn quorum(&mut self, ends: &Ends<'_>, subject: &Subject) {
        let Some(group) = subject.group.as_ref().filter(|_| subject.providers > 0) else { return };
        let (there, needed) = (group.voters - group.missing.len(), group.voters / 2 + 1);
        // A group that goes on has its voters, even if the guest cannot reach them.
        let goes_on = group.leader.is_some() && subject.rate > Some(0.0);
        // Full ids, because the API calls that remove voters take no prefixes.
        let missing = group.missing.iter().map(|peer| match self.name(peer) {
            name if name == words::short(peer) => peer.to_string(),
            name => format!("{name} ({peer})"),
        });
        let (all, missing) = (group.voters, missing.collect::<Vec<_>>().join(", "));
        if missing.is_empty() {
            return;
        }
        let nodes = ends.providers().chain(group.missing.iter().copied());
        if there < needed && !goes_on {
            let text =
                format!("{there} of {all} voters there, {needed} needed; missing: {missing}");
            self.add(Cause::NoQuorum, nodes, text);
        } else {
            self.add(Cause::VoterMissing, nodes, format!("cannot reach {missing}"));
        }
    }

    fn blocked_members(&mut self, ends: &Ends<'_>) {
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for end in ends.live() {
            let blocked = end.topic.membership.as_ref().and_then(|member| member.blocked.as_ref());
            let Some((cause, text)) = blocked else { continue };
            let news = match cause {
                Cause::Blocked => end.trend.stays_blocked() && !self.has(Cause::NoQuorum),
                _ => !self.has(*cause),
            };
            if news {
                reasons.entry((*cause, text)).or_default().push(end.peer);
            }
        }
        for ((cause, text), members) in reasons {
            let text = format!("at {}: {text}", self.names(&members));
            self.add(cause, members, text);
        }
    }

    /// Finds ends that wait for a peer which the guest sees and they do not, and calls that nobody serves.
    fn lonely_ends(&mut self, key: &Key<'_>, ends: &Ends<'_>) {
        let lonely = ends.live().filter(|end| {
            (end.is_user() || end.topic.membership.is_some())
                && end.trend.stays_alone()
                && end.topic.obstacles.is_empty()
        });
        for end in lonely {
            let node = &self.scene.nodes[&end.peer];
            let (name, report) = (&node.name, node.seen.report.as_deref());
            let other = |peer: &PeerId| *peer != end.peer;
            let abroad = self.scenes.iter().filter_map(|scene| scene.topics.get(key));
            let abroad = abroad.flat_map(Ends::providers).find(other);
            let knows_nobody = report.is_some_and(|report| report.known == 0);
            let explained = report
                .is_some_and(|it| it.obstacles.iter().any(|it| it.cause != Cause::Unreachable));
            // A provider that has just begun had no time to be met.
            let settled = |it: &&End<'_>| !it.is_user() && it.trend.is_settled();
            let here = ends.live().filter(settled).map(|it| it.peer);
            let here = here.chain(ends.unreported.iter().copied()).find(other);
            match (here, abroad) {
                (None, _) if ends.providers().any(|peer| other(&peer)) => {}
                _ if explained && knows_nobody => {}
                (Some(peer), _) if !self.found.iter().any(|it| it.nodes.contains(&end.peer)) => {
                    let text = format!("{name} has not met {}, which has it", self.name(&peer));
                    self.add(Cause::Nobody, [end.peer, peer], text);
                }
                (None, Some(peer)) if knows_nobody => {
                    let (network, there) = (&self.scene.network, self.name(&peer));
                    let text =
                        format!("{name} is alone in the network {network}, while {there} has it");
                    self.add(Cause::WrongNetwork, [end.peer, peer], text);
                }
                (None, _) if end.topic.role == Role::Caller && end.topic.backlog > 0 => {
                    self.add(
                        Cause::Nobody,
                        [end.peer],
                        format!("calls of {name} wait, and nobody serves them"),
                    );
                }
                _ => {}
            }
        }
    }
}
