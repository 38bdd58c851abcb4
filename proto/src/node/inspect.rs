//! Fills inspection reports with the state of the cores.

use alloc::{format, string::String, vec::Vec};

use super::NodeCore;
use crate::{
    eventual, functions, groups,
    ids::{PeerId, ProducerId},
    inspect::{Cause, JobQueue, Link, Obstacle, Partner, Report, Role, Topic},
    limits, streams,
    time::{Instant, Now},
    why::{self, Finding, Findings, Question, Reason, What},
};

impl NodeCore {
    /// Returns a status report with the node's clocks and connections. The host adds names,
    /// streams, functions and groups.
    #[must_use]
    pub fn inspect(&self, now: Now) -> Report {
        let catalog = self.catalog();
        let is_member = |peer: &PeerId| !catalog.is_guest(peer);
        let links = self.paths().iter().filter(|(peer, _)| is_member(peer));
        let links = links.take(limits::FINDINGS).map(|(peer, path)| Link {
            peer: *peer,
            rtt_us: path.rtt.as_micros() as u64,
            clock_ms: self.discovery.clock_of(path.link),
            relay: None,
            tcp: false,
            bulk_over_tcp: false,
        });
        let mut entries = Findings::default();
        self.discovery.why_all(&mut entries);
        let mut obstacles: Vec<_> = self.links.obstacles(now.mono).collect();
        obstacles.extend(entries.into_inner().iter().filter_map(Obstacle::of));
        obstacles.retain(|obstacle| is_member(&obstacle.peer));
        // INS-09: a peer that exits refuses connections as if it were busy, and is then unreachable.
        obstacles.retain(|obstacle| {
            !(matches!(obstacle.cause, Cause::Unreachable | Cause::Busy)
                && self.discovery.is_former(&obstacle.peer))
        });
        Report {
            wall_ms: now.wall.0,
            uptime_ms: now.mono.as_millis(),
            known: catalog.peers().filter(|entry| !entry.is_guest()).count() as u64,
            links: links.collect(),
            obstacles,
            ..Report::default()
        }
    }

    /// Adds the peers, problems and counters that the cores know to a report's entry for a stream,
    /// function or group.
    pub fn inspect_topic(&self, now: Now, topic: &mut Topic) {
        let (catalog, paths) = (self.catalog(), self.paths());
        let link = |peer: &PeerId| self.links.why(peer);
        let findings = match topic.role {
            Role::Producer | Role::Consumer => {
                self.streams.inspect(streams::Env { now, catalog, paths }, topic, &link)
            }
            Role::Handler | Role::Caller => {
                self.functions.inspect(functions::Env { now, catalog, paths }, topic, &link)
            }
            Role::Eventual => {
                let Some(collection) = self.eventual(&topic.id) else { return };
                collection.inspect(topic);
                collection.why(eventual::Env { now, catalog, paths }, topic.id, &link).findings
            }
            Role::Member | Role::Replica | Role::Other => {
                let Some(membership) = &topic.membership else { return };
                let groups = alloc::vec![topic.id];
                let question = Question { groups, key: membership.key, ..Question::default() };
                let found = self.groups.why(groups::Env { now, catalog, paths }, &question, &link);
                let recovery = found.iter().find_map(|group| group.problem.clone());
                let of_host = topic.problem.take();
                topic.problem = recovery.map(|text| (Cause::NoQuorum, text)).or(of_host);
                found.into_iter().flat_map(|group| group.findings).collect()
            }
        };
        if topic.partners.is_empty() {
            let connected = findings.iter().filter(|found| found.reason == Reason::Connected);
            topic.partners.extend(connected.map(|found| Partner::new(found.peer)));
        }
        if topic.membership.is_some() {
            self.groups.inspect(topic);
        }
        // Refusals are remembered for longer than their peers are there.
        let present = findings.iter().filter(|found| catalog.get(&found.peer).is_some());
        let what = match topic.role {
            Role::Producer => What::Produces(topic.id),
            Role::Consumer => What::Consumes(topic.id),
            Role::Handler => What::Serves(topic.id),
            Role::Caller => What::Calls(topic.id),
            _ => What::Nothing,
        };
        let own = findings.iter().filter(|found| {
            found.peer == catalog.local_id() && self.difference(what, found).is_some()
        });
        topic.obstacles.extend(present.chain(own).filter_map(|found| {
            let mut obstacle = Obstacle::of(found)?;
            if let Some(difference) = self.difference(what, found) {
                obstacle.text = difference;
            }
            Some(obstacle)
        }));
    }

    /// Returns the status of each consumer group of a producer, whose host has `unoffered` more items.
    #[doc(hidden)]
    #[must_use]
    pub fn job_queues(&self, now: Instant, producer: ProducerId, unoffered: u64) -> Vec<JobQueue> {
        self.streams.job_queues(now, producer, unoffered)
    }

    /// Adds a line to a topic's problem for each peer that is refused because of its types.
    pub(super) fn add_differences(&self, topic: &mut why::Topic) {
        let lines = topic.findings.iter().filter_map(|found| {
            Some(format!("{}: {}", found.peer, self.difference(topic.what, found)?))
        });
        let lines = topic.problem.take().into_iter().chain(lines);
        topic.problem = lines.reduce(|problem, line| format!("{problem}\n{line}"));
    }

    /// STR-65, FUN-27: describes the difference of types behind a finding, with its remedy.
    fn difference(&self, what: What, found: &Finding) -> Option<String> {
        let Reason::Refused(refusal) = found.reason else { return None };
        let remedy = refusal.remedy().filter(|_| refusal.code.is_about_layout())?;
        let of_stream = self.streams.difference(what, found.peer);
        let difference = of_stream.or_else(|| self.functions.difference(what, found.peer))?;
        Some(format!("{difference}; {remedy}"))
    }
}
