//! Diagnostics that explain why a function can or cannot be called.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{Env, FunctionsCore, context::Direction};
use crate::{
    ids::{FunctionId, PeerId},
    inspect::{self, Role},
    why::{Finding, Findings, Question, Reason, Topic, What},
};

impl FunctionsCore {
    /// Returns the status of each peer for the named function, if this node serves or calls it.
    /// `link` explains why a peer is not connected.
    pub(crate) fn why(
        &self,
        env: Env<'_>,
        question: &Question,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Topic> {
        let function = FunctionId::from(question.name.as_str());
        let served = self.server.serves(&function).then(|| self.why_served(function));
        served.into_iter().chain(self.why_caller(env, function, link)).collect()
    }

    /// Returns the status of each handler of a function, if this node calls it.
    pub(crate) fn why_caller(
        &self,
        env: Env<'_>,
        function: FunctionId,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Option<Topic> {
        Some(self.why_called(env, (function, &self.client.handlers_of(&function)?), link))
    }

    /// Returns true if this node serves or calls the function.
    pub(crate) fn uses(&self, function: &FunctionId) -> bool {
        self.server.serves(function) || self.client.callers_of(*function).next().is_some()
    }

    /// Lists the peers that serve the named function, for a node that neither serves nor calls it.
    pub(crate) fn others(env: Env<'_>, name: &str, findings: &mut Findings) {
        let function = FunctionId::from(name);
        let serves = env.catalog.peers().filter(|entry| entry.serves(&function));
        serves.for_each(|entry| findings.push(entry.id(), Reason::HasIt));
    }

    /// Adds a function's call counts to an inspection report, and returns the status of each peer.
    pub(crate) fn inspect(
        &self,
        env: Env<'_>,
        topic: &mut inspect::Topic,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Finding> {
        if topic.role == Role::Handler {
            return self.why_served(topic.id).findings;
        }
        self.client.callers_of(topic.id).for_each(|caller| caller.inspect(env.paths, topic));
        let handlers = self.client.handlers_of(&topic.id).unwrap_or_default();
        self.why_called(env, (topic.id, &handlers), link).findings
    }

    /// Returns the latest difference between this node's types and a peer's.
    pub(crate) fn difference(&self, what: What, peer: PeerId) -> Option<&str> {
        self.shared.refusals.difference(match what {
            What::Serves(id) => (Direction::Served, id, peer),
            What::Calls(id) => (Direction::Called, id, peer),
            _ => return None,
        })
    }

    fn why_served(&self, function: FunctionId) -> Topic {
        let mut findings = Findings::default();
        for ((direction, of, peer), refusal) in self.shared.refusals.iter() {
            if (*direction, *of) == (Direction::Served, function) {
                findings.push(*peer, Reason::Refused(refusal));
            }
        }
        findings.of(What::Serves(function))
    }

    fn why_called(
        &self,
        env: Env<'_>,
        (function, handlers): (FunctionId, &BTreeSet<PeerId>),
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Topic {
        let mut findings = Findings::default();
        for entry in env.catalog.peers().filter(|entry| entry.serves(&function)) {
            let peer = entry.id();
            let refusal = self.shared.refusals.get(&(Direction::Called, function, peer));
            let reason = match refusal {
                _ if !handlers.contains(&peer) => Reason::NotAllowed,
                _ if env.paths.get(&peer).is_none() => link(&peer),
                Some(refusal) => Reason::Refused(refusal),
                None => Reason::Connected,
            };
            findings.push(peer, reason);
        }
        let (me, served_here) = (env.catalog.local_id(), self.server.serves(&function));
        let own = self.client.callers_of(function).any(|caller| caller.own);
        if served_here && own {
            let refusal = self.shared.refusals.get(&(Direction::Called, function, me));
            let reason = refusal.map_or(Reason::Connected, Reason::Refused);
            findings.push(me, if handlers.contains(&me) { reason } else { Reason::NotAllowed });
        }
        let problem = (served_here && !own && handlers.is_empty()).then(|| {
            "only this node serves it; build the caller with `with_own(true)` to use that handler"
                .into()
        });
        Topic { problem, ..findings.of(What::Calls(function)) }
    }
}
