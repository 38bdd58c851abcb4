//! Answers to why a function can be called, or cannot.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{Env, Functions, context::Way};
use crate::{
    ids::{FunctionId, PeerId},
    inspect::{self, Role},
    why::{Finding, Findings, Question, Reason, Topic, What},
};

impl Functions {
    /// The function with this name, if this node serves or calls it, and how each peer stands to it. `link` says why there
    /// is no link to a peer.
    pub(crate) fn why(
        &self,
        env: Env<'_>,
        question: &Question,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Topic> {
        let function = FunctionId::from(question.name.as_str());
        let served = self.serving.serves(&function).then(|| self.why_served(function));
        let callers = self.calling.handlers_of(&function);
        let called = callers.map(|handlers| self.why_called(env, (function, &handlers), link));
        served.into_iter().chain(called).collect()
    }

    /// Peers that serve a function of this name, in which this node has no part.
    pub(crate) fn others(env: Env<'_>, name: &str, findings: &mut Findings) {
        let function = FunctionId::from(name);
        let serves = env.catalog.peers().filter(|entry| entry.serves(&function));
        serves.for_each(|entry| findings.push(entry.id(), Reason::HasIt));
    }

    /// Fills in the calls of a function for a report, and says how each peer stands to it.
    pub(crate) fn inspect(
        &self,
        env: Env<'_>,
        topic: &mut inspect::Topic,
        link: &dyn Fn(&PeerId) -> Reason,
    ) -> Vec<Finding> {
        if topic.role == Role::Handler {
            return self.why_served(topic.id).findings;
        }
        self.calling.callers_of(topic.id).for_each(|caller| caller.inspect(env.paths, topic));
        let handlers = self.calling.handlers_of(&topic.id).unwrap_or_default();
        self.why_called(env, (topic.id, &handlers), link).findings
    }

    fn why_served(&self, function: FunctionId) -> Topic {
        let mut findings = Findings::default();
        for ((way, of, peer), refusal) in self.shared.refusals.iter() {
            if (*way, *of) == (Way::Served, function) {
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
            let refusal = self.shared.refusals.get(&(Way::Called, function, peer));
            let reason = match refusal {
                _ if !handlers.contains(&peer) => Reason::NotAllowed,
                _ if env.paths.get(&peer).is_none() => link(&peer),
                Some(refusal) => Reason::Refused(refusal),
                None => Reason::Connected,
            };
            findings.push(peer, reason);
        }
        let (me, served_here) = (env.catalog.local_id(), self.serving.serves(&function));
        let own = self.calling.callers_of(function).any(|caller| caller.own);
        if served_here && own {
            let refusal = self.shared.refusals.get(&(Way::Called, function, me));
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
