//! Diagnostics that explain why a stream is or is not connected.

use alloc::{collections::BTreeSet, format, vec::Vec};

use super::{
    Env, StreamsCore,
    context::Direction,
    type_matching::{Found, find},
};
use crate::{
    discovery::PeerEntry,
    ids::{PeerId, ProducerId, StreamId},
    inspect::{self, JobQueue, Role},
    support::refusals::By,
    time::Instant,
    why::{Finding, Findings, Question, Reason, Topic, What},
};

const ONLY_OWN: &str = "this node both produces and consumes it; build the consumer with \
                        `with_own(true)` to connect the two";
/// A consumer checks a producer's peer record, and never contacts one that fails.
const UNSEEN_REFUSAL: &str = "a consumer that rejects this node's tags or ticket does not subscribe, \
                              and has the reason in its own log";

impl StreamsCore {
    /// Returns the status of each peer for the streams with this name. `link` explains why a peer
    /// is not connected.
    pub(crate) fn why(
        &self,
        env: Env<'_>,
        question: &Question,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Topic> {
        let named = StreamId::from(question.name.as_str());
        let ours =
            env.catalog.local().map(|entry| entry.entry().stream_types().collect::<Vec<_>>());
        let of_type = ours.into_iter().flatten().filter(|(_, mark)| mark.is_named(&question.name));
        let typed: BTreeSet<_> = of_type.map(|(stream, _)| stream).collect();
        let produced =
            self.endpoints.serving.keys().filter(|id| **id == named || typed.contains(id));
        let mut topics: Vec<_> = produced.map(|stream| self.why_produced(env, stream)).collect();

        let mut consumed: Vec<_> =
            self.endpoints.by_stream.iter().map(|(stream, _)| *stream).collect();
        consumed.dedup();
        let is_named = |stream: &StreamId| {
            let mark = self.shared.types.mark(stream);
            *stream == named || mark.is_some_and(|mark| mark.is_named(&question.name))
        };
        let consumed = consumed.iter().filter(|stream| is_named(stream));
        topics.extend(consumed.map(|stream| self.why_consumed(env, stream, link)));
        topics
    }

    /// Lists the peers that produce the named stream, for a node that neither produces nor consumes
    /// it.
    pub(crate) fn others(env: Env<'_>, name: &str, findings: &mut Findings) {
        let named = StreamId::from(name);
        let has = |entry: &&PeerEntry| {
            let mut types = entry.stream_types();
            entry.produces(&named) || types.any(|(_, mark)| mark.is_named(name))
        };
        env.catalog.peers().filter(has).for_each(|entry| findings.push(entry.id(), Reason::HasIt));
    }

    /// Adds a stream's counts to an inspection report, and returns the status of each peer.
    pub(crate) fn inspect(
        &self,
        env: Env<'_>,
        topic: &mut inspect::Topic,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Finding> {
        if topic.role == Role::Producer {
            let producer = self
                .endpoints
                .serving
                .get(&topic.id)
                .and_then(|id| self.endpoints.producers.get(id));
            producer.into_iter().for_each(|producer| producer.inspect(env.now.mono, topic));
            return self.why_produced(env, &topic.id).findings;
        }
        let mut findings = self.why_consumed(env, &topic.id, link).findings;
        // This node's own refusal gives the reason why the producer's ticket was rejected.
        findings.retain(|found| {
            found.reason != Reason::NotAllowed || self.own_refusal(&topic.id, found.peer).is_none()
        });
        findings
    }

    /// Returns true if this node produces or consumes the stream.
    pub(crate) fn uses(&self, stream: &StreamId) -> bool {
        self.endpoints.serving.contains_key(stream)
            || self.endpoints.consumers_of(*stream).next().is_some()
    }

    /// Returns the status of each consumer group of a producer.
    pub(crate) fn job_queues(&self, now: Instant, id: ProducerId, unoffered: u64) -> Vec<JobQueue> {
        self.endpoints
            .producers
            .get(&id)
            .map(|it| it.job_queues(now, unoffered))
            .unwrap_or_default()
    }

    /// Returns the latest difference between this node's types and a peer's.
    pub(crate) fn difference(&self, what: What, peer: PeerId) -> Option<&str> {
        self.shared.refusals.difference(match what {
            What::Produces(id) => (Direction::Out, id, peer),
            What::Consumes(id) => (Direction::In, id, peer),
            _ => return None,
        })
    }

    fn own_refusal(&self, stream: &StreamId, producer: PeerId) -> Option<Reason> {
        let refusal = self.shared.refusals.get(&(Direction::In, *stream, producer));
        refusal.filter(|refusal| refusal.by == By::Us).map(Reason::Refused)
    }

    pub(crate) fn why_produced(&self, env: Env<'_>, stream: &StreamId) -> Topic {
        let mut findings = Findings::default();
        let producer =
            self.endpoints.serving.get(stream).and_then(|id| self.endpoints.producers.get(id));
        for (peer, reason) in producer.into_iter().flat_map(|producer| producer.peers()) {
            findings.push(peer, reason);
        }
        for ((direction, of, peer), refusal) in self.shared.refusals.iter() {
            if (*direction, of) == (Direction::Out, stream) {
                findings.push(*peer, Reason::Refused(refusal));
            }
        }
        let problem = match producer.map_or(0, |producer| producer.failed_jobs()) {
            0 if !findings.is_empty() => None,
            0 if self.endpoints.consumers_of(*stream).next().is_some() => Some(ONLY_OWN.into()),
            0 => env.catalog.peers().next().map(|_| UNSEEN_REFUSAL.into()),
            jobs => {
                Some(format!("{jobs} jobs came back without `confirm()`, and are being retried"))
            }
        };
        Topic { problem, ..findings.of(What::Produces(*stream)) }
    }

    pub(crate) fn why_consumed(
        &self,
        env: Env<'_>,
        stream: &StreamId,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Topic {
        let mut findings = Findings::default();
        let mark = self.shared.types.mark(stream);
        for entry in env.catalog.peers() {
            let peer = entry.id();
            let consumers = self
                .endpoints
                .consumers_of(*stream)
                .filter_map(|id| self.endpoints.consumers.get(&id));
            let is_candidate = consumers.clone().any(|consumer| consumer.is_candidate(&peer));
            // The furthest of several consumers counts.
            let states = consumers.map(|consumer| consumer.state(&peer));
            let is_any_refused = states.clone().any(|state| state == Some(false));
            let state = states.max().flatten();
            let refusal = self.shared.refusals.get(&(Direction::In, *stream, peer));
            let reason = match (find(entry, stream, mark), state) {
                (_, Some(true)) => Reason::Connected,
                (Found::Nothing, _) => continue,
                (Found::Mismatch(difference), _) => Reason::OtherType(difference),
                (Found::Stream(_), None) if is_candidate => Reason::Outranked,
                (Found::Stream(_), None) => Reason::NotAllowed,
                (Found::Stream(_), Some(false)) => match refusal {
                    Some(refusal) => Reason::Refused(refusal),
                    None if env.paths.get(&peer).is_none() => link(&peer),
                    None => Reason::Connecting,
                },
            };
            findings.push(peer, reason);
            if reason == Reason::NotAllowed
                && let Some(refused) = self.own_refusal(stream, peer)
            {
                findings.push(peer, refused);
            }
            // A connected consumer must not hide that another one on this node is refused.
            if let Some(refusal) = refusal.filter(|_| state == Some(true) && is_any_refused) {
                findings.push(peer, Reason::Refused(refusal));
            }
        }
        let me = env.catalog.local_id();
        let mut consumers =
            self.endpoints.consumers_of(*stream).filter_map(|id| self.endpoints.consumers.get(&id));
        if consumers.any(|consumer| consumer.state(&me) == Some(true)) {
            findings.push(me, Reason::Connected);
        }
        let only_own = findings.is_empty() && self.endpoints.serving.contains_key(stream);
        Topic { problem: only_own.then(|| ONLY_OWN.into()), ..findings.of(What::Consumes(*stream)) }
    }
}
