//! Finds problems: those that nodes report, and those that appear only when reports are compared.

use std::collections::{BTreeMap, BTreeSet};

use mosaik::{
    PeerId,
    inspect::{Cause, Collection, Obstacle, Role},
};
use mosaik_proto::internal::sorted::sort;

use super::{
    near_names,
    network_index::{Key, Kind, NetworkIndex, Participant, Participants},
    problem::{self, CONTENT_ADVICE, FOUNDERS_ADVICE, MACHINE_ADVICE, Problem, Warning},
    stored,
    topic_summary::{Part, TopicSummary},
};
use crate::{
    format,
    monitor::{MIN_PROBLEM_MS, State},
};

/// The clock skew that counts as a problem. Nodes warn at the same threshold (DISC-47).
const CLOCK_MS: u64 = 10_000;
/// How long a refused connection is shown. A peer that keeps trying reconnects sooner than this.
const REFUSAL_MS: u64 = 45_000;

/// The problems found so far in one network or topic.
struct Diagnosis<'a> {
    index: &'a NetworkIndex<'a>,
    /// All monitored networks.
    indexes: &'a [NetworkIndex<'a>],
    found: Vec<Problem>,
    /// The pairs of nodes already covered. Both nodes report the same failure, which is shown once.
    pairs: BTreeSet<(Cause, PeerId, PeerId)>,
}

/// Returns the problems that concern whole nodes rather than one topic.
pub(super) fn of_nodes(index: &NetworkIndex<'_>, indexes: &[NetworkIndex<'_>]) -> Vec<Problem> {
    let mut diagnosis = Diagnosis { index, indexes, found: Vec::new(), pairs: BTreeSet::new() };
    diagnosis.unresponsive_nodes();
    diagnosis.clocks();
    diagnosis.links();
    diagnosis.refusals_of_client();
    diagnosis.found
}

/// Returns the problems and warnings of one stream, function, group or collection.
pub(super) fn of_topic(
    index: &NetworkIndex<'_>,
    indexes: &[NetworkIndex<'_>],
    key: &Key<'_>,
    subject: &TopicSummary,
) -> Vec<Problem> {
    let mut diagnosis = Diagnosis { index, indexes, found: Vec::new(), pairs: BTreeSet::new() };
    let participants = &index.topics[key];
    diagnosis.refusals(participants);
    if matches!(key.kind, Kind::Group | Kind::Collection) {
        diagnosis.name_other_types(participants);
    }
    diagnosis.stuck_consumers(participants);
    diagnosis.split_brain(participants);
    diagnosis.quorum(participants, subject);
    diagnosis.blocked_members(participants, subject);
    diagnosis.disconnected_participants(key, participants);
    // The functions of JSON access return errors in normal use, as for a condition that fails.
    if !subject.is_internal() {
        diagnosis.own_problems(participants);
    }
    if let Some(warning) = subject.missing_end().filter(|_| diagnosis.found.is_empty()) {
        let text = warning.reason().unwrap_or_default().into();
        diagnosis.warn(warning, subject.live().map(|part| part.id), text);
    }
    diagnosis.mismatched_contents(participants);
    for trouble in &mut diagnosis.found {
        trouble.subject = Some(subject.id);
        let label = trouble.content.clone().unwrap_or_else(|| subject.label());
        trouble.text = format!("{label}: {}", trouble.text);
    }
    diagnosis.found
}

impl Diagnosis<'_> {
    fn add(
        &mut self,
        cause: Cause,
        nodes: impl IntoIterator<Item = PeerId>,
        text: String,
    ) -> &mut Problem {
        let nodes = nodes.into_iter().collect();
        self.found.push(Problem::new(&self.index.network, cause, nodes, text));
        self.found.last_mut().expect("it was just added")
    }

    fn warn(&mut self, kind: Warning, nodes: impl IntoIterator<Item = PeerId>, text: String) {
        let nodes = nodes.into_iter().collect();
        self.found.push(Problem::warning(&self.index.network, kind, nodes, text));
    }

    fn has(&self, cause: Cause) -> bool {
        self.found.iter().any(|trouble| trouble.cause == cause)
    }

    /// Returns a node's name, followed by its network if that is not the one being diagnosed.
    fn name(&self, peer: &PeerId) -> String {
        let home = self.indexes.iter().find(|index| index.nodes.contains_key(peer));
        match home.filter(|_| !self.index.nodes.contains_key(peer)) {
            Some(home) => format!("{} of the network {}", home.name(peer), home.network),
            None => self.index.name(peer),
        }
    }

    fn names<'p>(&self, peers: impl IntoIterator<Item = &'p PeerId>) -> String {
        format::list(peers.into_iter().map(|peer| self.name(peer)).collect::<BTreeSet<_>>())
    }

    fn unresponsive_nodes(&mut self) {
        let index = self.index;
        for node in
            index.nodes.values().filter(|it| matches!(it.state, State::Silent | State::Lost))
        {
            let shut = node.seen.heard.is_none() && node.seen.entry.access().closed;
            if !shut && index.has_exited(&node.peer) {
                continue;
            }
            let text = match node.seen.heard {
                None if shut => {
                    format!("{} is behind a NAT or firewall, and no relay can reach it", node.name)
                }
                Some((_, last)) => {
                    let time = format::millis(index.survey.now.since(last).as_secs() as f64 * 1e3);
                    let report = node.seen.report.as_ref();
                    let process = report.and_then(|it| it.pid.zip(it.host.as_ref()));
                    let process = process.map(|(pid, host)| format!(" (process {pid} on {host})"));
                    format!(
                        "{} has not responded for {time}{}",
                        node.name,
                        process.unwrap_or_default()
                    )
                }
                None => {
                    format!("{} is known to its peers but is unreachable from this host", node.name)
                }
            };
            self.add(if shut { Cause::Unreachable } else { Cause::Silent }, [node.peer], text);
        }
    }

    /// Finds clocks that are far from the median. This client's own clock breaks ties.
    fn clocks(&mut self) {
        let present = self.index.nodes.values().filter(|node| node.state.is_present());
        let clocks: Vec<_> = present.filter_map(|node| Some((node, node.seen.clock_ms?))).collect();
        let mut sorted: Vec<_> = clocks.iter().map(|(_, clock)| *clock).chain([0]).collect();
        sort(&mut sorted);
        let (low, high) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
        let middle = 0.clamp(low, high);
        for (node, clock) in clocks.into_iter().filter(|(_, it)| it.abs_diff(middle) >= CLOCK_MS) {
            let by = format::millis(clock.abs_diff(middle) as f64);
            let way = if clock > middle { "ahead of" } else { "behind" };
            self.add(Cause::Clock, [node.peer], format!("{} is {by} {way} the others", node.name));
        }
    }

    /// Finds failing connections. Old failures with peers that have left are ignored.
    fn links(&mut self) {
        let index = self.index;
        let mut outsiders = BTreeMap::<_, Vec<_>>::new();
        for node in index.nodes.values().filter(|node| node.state == State::Up) {
            let Some(report) = &node.seen.report else { continue };
            for obstacle in &report.obstacles {
                let state = self.indexes.iter().find_map(|index| index.state(&obstacle.peer));
                let recent = obstacle.age_ms < REFUSAL_MS;
                let matters = match (obstacle.cause, state) {
                    // The mistake, if it is one, is that of the process that has dialled.
                    (Cause::WrongNetwork, _) if !obstacle.by_peer => {
                        let (here, there) = (&node.name, self.name(&obstacle.peer));
                        let text =
                            format!("{here} has refused {there}, which is in another network");
                        if recent {
                            self.warn(Warning::Stranger, [node.peer], text);
                        }
                        false
                    }
                    // Access control works as intended, unless it keeps out a voter.
                    (Cause::Secret | Cause::Ticket | Cause::Denied, None)
                        if !obstacle.by_peer && !index.is_voter(&obstacle.peer) =>
                    {
                        if recent {
                            let refusal = (obstacle.peer, obstacle.cause, &obstacle.text);
                            outsiders.entry(refusal).or_default().push(node.peer);
                        }
                        false
                    }
                    // A group reports a voter that nobody reaches, which is probably down.
                    (Cause::Unreachable, None) => {
                        report.known == 0
                            && !index.is_restarting(&obstacle.peer)
                            && !index.is_voter(&obstacle.peer)
                    }
                    // A node that is exiting refuses connections as if it were at its limit.
                    (Cause::Busy, _)
                        if obstacle.by_peer
                            && (index.has_left(&obstacle.peer)
                                || report.known > 0 && index.has_exited(&obstacle.peer)) =>
                    {
                        false
                    }
                    (Cause::Unreachable | Cause::Busy, Some(state)) => {
                        // Peers do not redial a node immediately after it restarts.
                        let is_settled = !index.is_restarting(&obstacle.peer)
                            && !index.is_restarting(&node.peer);
                        recent && state.is_present() && is_settled
                    }
                    (_, Some(state)) => state.is_present(),
                    (_, None) => recent || report.known == 0,
                };
                if matters {
                    self.obstacle(node.peer, obstacle);
                }
            }
        }
        for ((peer, cause, reason), nodes) in outsiders {
            let text =
                format!("{} is refused by {}: {reason}", self.name(&peer), self.names(&nodes));
            let refusal = self.add(cause, nodes.into_iter().chain([peer]), text);
            refusal.warning = Some(Warning::Refused);
            refusal.advice = format!("{} {}", Warning::Refused.advice(), refusal.advice);
        }
    }

    /// Finds the nodes that refuse this client, and adds one problem for each reason.
    fn refusals_of_client(&mut self) {
        let index = self.index;
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for obstacle in &index.survey.own.obstacles {
            let is_leaving =
                matches!(index.state(&obstacle.peer), Some(State::Stopping | State::Left));
            let has_exited =
                obstacle.cause == Cause::Busy && (is_leaving || index.has_exited(&obstacle.peer));
            if obstacle.cause != Cause::Unreachable && obstacle.age_ms < REFUSAL_MS && !has_exited {
                reasons.entry((obstacle.cause, &obstacle.text)).or_default().push(obstacle.peer);
            }
        }
        for node in index.nodes.values().filter(|node| node.state == State::Refuses) {
            let Some((cause, text)) = &node.seen.refusal else { continue };
            reasons.entry((*cause, text)).or_default().push(node.peer);
        }
        for ((cause, reason), peers) in reasons {
            let text = format!("this client is refused by {}: {reason}", self.names(&peers));
            let mut trouble = Problem::new(&index.network, cause, peers, text);
            if matches!(cause, Cause::Ticket | Cause::Denied | Cause::Other) {
                trouble.advice = format!(
                    "This client's peer id is {}. Pass --key FILE to keep that id, and --ticket to present a ticket issued for it.",
                    index.survey.guest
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
                        self.index.nodes.get(peer).filter(|it| it.seen.entry.access().closed)?;
                    Some(format!(". {} is {}", node.name, node.seen.report.as_ref()?.reachability))
                };
                let beliefs: String = [reporter, peer].iter().filter_map(believes).collect();
                format!("{here} cannot reach {there}: {text}{beliefs}")
            }
            Cause::OtherType | Cause::Undecodable => {
                format!("{here} is incompatible with {there}: {text}")
            }
            _ if obstacle.by_peer => format!("{there} refuses {here}: {text}"),
            _ => format!("{here} refuses {there}: {text}"),
        };
        let refused = if obstacle.by_peer { reporter } else { peer };
        let text = match (cause, self.index.tag_names(&refused)) {
            (Cause::Rule, tags) if self.index.nodes.contains_key(&refused) => {
                let tags = if tags.is_empty() { "none".into() } else { format::long_list(tags) };
                format!("{text}; the tags of {} are: {tags}", self.name(&refused))
            }
            _ => text,
        };
        self.add(cause, [reporter, peer], text);
    }

    fn refusals(&mut self, participants: &Participants<'_>) {
        for participant in participants.live() {
            for obstacle in &participant.topic.obstacles {
                let peer = obstacle.peer;
                let report = self.index.nodes[&participant.peer].seen.report.as_deref();
                let of_link =
                    report.is_some_and(|it| it.obstacles.iter().any(|it| it.peer == peer));
                // A producer or handler remembers a refused peer even after that peer stops trying.
                let given_up = matches!(participant.topic.role, Role::Producer | Role::Handler)
                    && self.index.state(&peer) == Some(State::Up)
                    && !participants.live().any(|other| other.peer == peer && other.is_user());
                let over =
                    obstacle.cause == Cause::Undecodable && !participant.trend.failed_recently();
                if self.index.is_present(&peer) && !(of_link || given_up || over) {
                    self.obstacle(participant.peer, obstacle);
                }
            }
        }
    }

    /// Adds the types to the refusals of members that have the same key for another state machine.
    fn name_other_types(&mut self, participants: &Participants<'_>) {
        let index = self.index;
        let Some(own) = participants.typical() else { return };
        let key = |it: &Participant<'_>| it.topic.membership.as_ref().map(|member| member.key);
        for trouble in self.found.iter_mut().filter(|it| it.cause == Cause::OtherType) {
            trouble.advice = MACHINE_ADVICE.into();
            let other = index.topics.values().flat_map(Participants::live).find(|it| {
                trouble.nodes.last() == Some(&it.peer)
                    && key(it) == key(own)
                    && it.topic.type_name != own.topic.type_name
            });
            if let Some(other) = other {
                let (name, theirs) = (index.name(&other.peer), &other.topic.type_name);
                trouble.text = format!(
                    "{}; {name} has a {theirs}, not a {}",
                    trouble.text, own.topic.type_name
                );
            }
        }
    }

    /// Finds the collections of a store that a node has opened with other types than its data has.
    fn mismatched_contents(&mut self, participants: &Participants<'_>) {
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for participant in participants.live() {
            let all = &participant.topic.collections;
            for opened in all.iter().filter(|it| it.name.is_some()) {
                let (kind, name) = (stored::kind(opened), stored::name(opened));
                let hides = |it: &&Collection| {
                    let is_table = |kind: &str| matches!(kind, "map" | "set");
                    it.key == opened.key
                        && (opened.entries, it.entries > Some(0)) == (Some(0), true)
                        && (stored::kind(it) == kind
                            || is_table(&stored::kind(it)) && is_table(&kind))
                };
                let twin = all.iter().find(hides).map(|stored| {
                    format!(
                        "it is opened as a {}, but its data is a {}",
                        opened.type_name, stored.type_name
                    )
                });
                if let Some(reason) = opened.mismatch.clone().or(twin) {
                    reasons
                        .entry((format!("{kind} {name}"), reason))
                        .or_default()
                        .push(participant.peer);
                }
            }
        }
        for ((label, reason), nodes) in reasons {
            let text = format!("at {}: {reason}", self.names(&nodes));
            let trouble = self.add(Cause::OtherType, nodes, text);
            (trouble.content, trouble.advice) = (Some(label), CONTENT_ADVICE.into());
        }
    }

    /// Finds consumers that have stopped reading, from their own reports or their producers'.
    fn stuck_consumers(&mut self, participants: &Participants<'_>) {
        #[derive(Default)]
        struct Stuck {
            ms: u64,
            items: u64,
            holds: Vec<PeerId>,
        }
        let (mut stuck, mut moving) = (BTreeMap::<_, Stuck>::new(), BTreeSet::new());
        for participant in
            participants.live().filter(|participant| participant.topic.role == Role::Consumer)
        {
            if let Some(ms) = participant.trend.stuck_ms() {
                stuck.insert(
                    participant.peer,
                    Stuck { ms, items: participant.topic.backlog, holds: vec![] },
                );
            } else if participant.trend.idle_ms().is_none() {
                moving.insert(participant.peer);
            }
        }
        for participant in
            participants.live().filter(|participant| participant.topic.role == Role::Producer)
        {
            for partner in participant.topic.partners.iter().filter(|partner| partner.lag > 0) {
                // Workers have no position in the stream, so a stall shows only as backpressure on
                // the producer.
                let held_ms = participant.trend.idle_ms().filter(|_| partner.holds);
                let stall_ms = held_ms.unwrap_or(0).max(partner.wait_us / 1_000);
                let stalled = stall_ms >= MIN_PROBLEM_MS && !moving.contains(&partner.peer);
                if stuck.contains_key(&partner.peer)
                    || stalled && self.index.is_present(&partner.peer)
                {
                    let stuck = stuck.entry(partner.peer).or_default();
                    stuck.ms = stuck.ms.max(stall_ms);
                    stuck.items = stuck.items.saturating_add(partner.lag);
                    stuck.holds.extend(partner.holds.then_some(participant.peer));
                }
            }
        }
        for (peer, Stuck { ms, items, holds }) in stuck {
            let (name, time) = (self.name(&peer), format::millis((ms as f64 / 1e3).round() * 1e3));
            let items = format::count(items as usize, "item");
            let mut text = format!(
                "{name} has not consumed an item for at least {time}, with {items} waiting"
            );
            if !holds.is_empty() {
                text = format!("{text}; its backpressure blocks {}", self.names(&holds));
            }
            self.add(Cause::StuckConsumer, holds.into_iter().chain([peer]), text);
        }
    }

    /// Detects a split brain: several lineages with writes, even if their members are not
    /// connected.
    fn split_brain(&mut self, participants: &Participants<'_>) {
        let mut lineages = BTreeMap::<_, (u64, Vec<_>)>::new();
        for participant in participants.live().filter(|participant| participant.topic.count > 0) {
            if let Some(lineage) =
                participant.topic.membership.as_ref().and_then(|it| it.lineage.as_ref())
            {
                let (commands, members) = lineages.entry(lineage).or_default();
                *commands = participant.topic.count.max(*commands);
                members.push(participant.peer);
            }
        }
        if lineages.len() > 1 {
            let each = lineages.iter().map(|(lineage, (commands, members))| {
                let commands = format::commands(*commands);
                let lost = |it: &Participant<'_>| {
                    members.contains(&it.peer)
                        && it.topic.membership.as_ref().is_some_and(|member| member.read_only)
                };
                let note = if participants.live().any(lost) { " (lost, read-only)" } else { "" };
                format!("{lineage} with {commands} at {}{note}", self.names(members))
            });
            let text = each.collect::<Vec<_>>().join("; ");
            self.add(Cause::TwoHistories, participants.providers(), text);
        }
    }

    /// Finds missing voters and lost quorum, which members notice only when their connections
    /// close.
    fn quorum(&mut self, participants: &Participants<'_>, subject: &TopicSummary) {
        let Some(group) = subject.group.as_ref().filter(|it| !it.missing.is_empty()) else {
            return;
        };
        let index = self.index;
        let (there, needed) = (group.voters - group.missing.len(), group.voters / 2 + 1);
        // A group that is committing has a quorum, even if this client cannot reach its voters.
        let has_quorum = there >= needed || group.leader.is_some() && subject.rate > Some(0.0);
        let has_left = |peer: &PeerId| index.has_left(peer);
        let missing = group.missing.iter().map(|peer| {
            index.name_and_id(peer) + if has_left(peer) { ", which has shut down" } else { "" }
        });
        let (all, missing) = (group.voters, missing.collect::<Vec<_>>().join("; "));
        let nodes = participants.providers().chain(group.missing.iter().copied());
        if subject.providers == 0
            && group.missing.iter().all(|it| has_left(it) || index.is_starting(it))
        {
            if group.missing.iter().all(has_left) {
                self.warn(
                    Warning::Stopped,
                    nodes,
                    format!("{} shut down", self.names(&group.missing)),
                );
            }
        } else if !has_quorum {
            let text =
                format!("{there} of {all} voters reachable, {needed} required; missing: {missing}");
            let trouble = self.add(Cause::NoQuorum, nodes, text);
            // Their data is intact, or else no member is left on which to recover.
            if there == 0 || group.missing.iter().all(|it| has_left(it) || index.is_starting(it)) {
                trouble.advice =
                    "Start the missing voters again. If they are permanently lost, see docs/operations/runbook.md.".into();
            }
        } else if group.missing.iter().all(|peer| index.is_restarting(peer)) {
            let text = format!("it continues without {}", self.names(&group.missing));
            self.warn(Warning::VoterRestarting, nodes, text);
        } else {
            self.add(Cause::VoterMissing, nodes, format!("cannot reach {missing}"));
        }
    }

    fn blocked_members(&mut self, participants: &Participants<'_>, subject: &TopicSummary) {
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for participant in participants.live() {
            let blocked =
                participant.topic.membership.as_ref().and_then(|member| member.blocked.as_ref());
            let Some((cause, text)) = blocked else { continue };
            let is_joining =
                self.index.is_restarting(&participant.peer) && subject.live().any(Part::works);
            let news = match cause {
                Cause::Blocked | Cause::NoQuorum => {
                    participant.trend.stays_blocked() && !self.has(Cause::NoQuorum) && !is_joining
                }
                // Only the member knows that it has not created the collection, and how to proceed.
                Cause::OtherType => true,
                _ => !self.has(*cause),
            };
            if news {
                reasons.entry((*cause, text)).or_default().push(participant.peer);
            }
        }
        for ((cause, explanation), members) in reasons {
            let (fact, advice) = problem::fact_and_advice(explanation);
            let is_new = subject.is_unwritten();
            let (cause, fact, advice) = match cause {
                Cause::NoQuorum if is_new => (Cause::Blocked, fact, Some(FOUNDERS_ADVICE.into())),
                Cause::Blocked => (cause, fact, advice),
                Cause::OtherType => (cause, fact, advice.or_else(|| Some(MACHINE_ADVICE.into()))),
                _ => (cause, explanation.as_str(), None),
            };
            let text = format!("at {}: {}", self.names(&members), self.with_names(fact));
            self.add(cause, members, text).advise(advice);
        }
    }

    /// Adds the name to each peer id in a member's text.
    fn with_names(&self, text: &str) -> String {
        let pieces = text.split_inclusive(|c: char| !c.is_ascii_hexdigit()).map(|piece| {
            let digits = piece.trim_end_matches(|c: char| !c.is_ascii_hexdigit());
            let peer = digits.parse().ok().filter(|_| digits.len() == 64);
            let named = |peer| self.index.name_and_id(&peer) + &piece[digits.len()..];
            peer.map_or_else(|| piece.to_owned(), named)
        });
        pieces.collect()
    }

    /// Adds the problems that nodes report about their own handles. A group's says when its quorum
    /// returns, which replaces the advice to recover it.
    fn own_problems(&mut self, participants: &Participants<'_>) {
        for participant in participants.live() {
            let Some((cause, text)) = &participant.topic.problem else { continue };
            if *cause == Cause::NoQuorum {
                let of_quorum =
                    |it: &&mut Problem| matches!(it.cause, Cause::NoQuorum | Cause::Blocked);
                for trouble in self.found.iter_mut().filter(of_quorum) {
                    trouble.advice = format!("Wait: {text}.");
                }
            } else {
                let (fact, advice) = match cause {
                    Cause::Blocked => problem::fact_and_advice(text),
                    _ => (text.as_str(), None),
                };
                let text = format!("at {}: {fact}", self.name(&participant.peer));
                self.add(*cause, [participant.peer], text).advise(advice);
            }
        }
    }

    /// Finds nodes that are not connected to a provider that this client can see, and calls without
    /// a handler.
    fn disconnected_participants(&mut self, key: &Key<'_>, participants: &Participants<'_>) {
        let lonely = participants.live().filter(|participant| {
            (participant.is_user() || participant.topic.membership.is_some())
                && participant.trend.stays_alone()
                && participant.topic.obstacles.is_empty()
        });
        for participant in lonely {
            let node = &self.index.nodes[&participant.peer];
            let (name, report) = (&node.name, node.seen.report.as_deref());
            let other = |peer: &PeerId| *peer != participant.peer;
            let abroad = self.provider_abroad(key, participant);
            let knows_nobody = report.is_some_and(|report| report.known == 0);
            let explained = report
                .is_some_and(|it| it.obstacles.iter().any(|it| it.cause != Cause::Unreachable));
            // Peers need some time to discover a provider that has just started.
            let settled = |it: &&Participant<'_>| !it.is_user() && it.trend.is_settled();
            let here = participants.live().filter(settled).map(|it| it.peer);
            let here = here.chain(participants.unreported.iter().copied()).find(other);
            match (here, abroad) {
                (None, _) if participants.providers().any(|peer| other(&peer)) => {}
                _ if explained && knows_nobody => {}
                (Some(peer), _)
                    if !participant.is_user()
                        && [peer, participant.peer]
                            .iter()
                            .any(|it| self.index.is_restarting(it)) => {}
                (Some(peer), _)
                    if !self.found.iter().any(|it| it.nodes.contains(&participant.peer)) =>
                {
                    let text = format!(
                        "{name} is not connected to {}, which provides it",
                        self.name(&peer)
                    );
                    self.add(Cause::Nobody, [participant.peer, peer], text);
                }
                (None, Some((meant, peer))) if knows_nobody => {
                    let (network, there) = (&self.index.network, self.name(&peer));
                    let text = format!(
                        "{name} is alone in the network {network}, but {there} provides it"
                    );
                    self.add(Cause::WrongNetwork, [participant.peer, peer], text).advice = format!(
                        "Did you mean the network `{meant}`? If so, correct its name on {name}."
                    );
                }
                (None, _)
                    if participant.topic.role == Role::Caller && participant.topic.backlog > 0 =>
                {
                    self.pending_calls(participant.peer, participants);
                }
                _ => {}
            }
        }
    }

    /// Returns a network, and its node that has what `lonely` waits for. Separate projects share
    /// names such as `data`, so the name of its own network has to look mistyped.
    fn provider_abroad(&self, key: &Key<'_>, lonely: &Participant<'_>) -> Option<(String, PeerId)> {
        let is_waiting = lonely.topic.membership.as_ref().is_none_or(|it| it.blocked.is_some());
        let names = self.indexes.iter().map(|index| &index.network);
        let meant = near_names::nearest(&self.index.network, names).filter(|_| is_waiting)?;
        let abroad = self.indexes.iter().find(|index| index.network == *meant)?;
        Some((meant.clone(), abroad.topics.get(key)?.providers().next()?))
    }

    fn pending_calls(&mut self, caller: PeerId, participants: &Participants<'_>) {
        let (text, like) = if participants.providers().any(|peer| peer == caller) {
            ("the only handler is on that node", Warning::NeedsOwn)
        } else {
            ("no handler is available", Warning::NoHandler)
        };
        let text = format!("{} has pending calls, but {text}", self.name(&caller));
        self.add(Cause::Nobody, [caller], text).advice = like.advice().into();
    }
}
