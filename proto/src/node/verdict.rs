//! Decides whether a handle works, waits for a peer, or has met a mistake (INS-05, INS-06).

use alloc::{format, vec, vec::Vec};

use super::NodeCore;
use crate::{
    functions, groups,
    ids::{Digest, GroupId},
    inspect::{self, Role},
    streams,
    support::{near_names::near_names, refusals::By, sorted::SortedSet},
    tickets,
    time::Now,
    why::{Finding, Question, Reason, Topic, What, Why},
};

/// The state of a handle, with the explanation if it does not work.
#[derive(Debug)]
pub enum Verdict {
    /// The handle has a peer, needs none, or has had its refusal logged.
    Works,
    /// The handle has no peer, which is normal while nodes start or change their roles.
    Waits(Why),
    /// There is evidence of a mistake in a program or its configuration.
    Mismatch(Why),
}

impl Verdict {
    /// Judges the handle that `handle` describes. `same_key` lists this node's groups that have
    /// its key, and `has_worked` is true if it has ever had a peer.
    #[must_use]
    pub fn of(
        node: &NodeCore,
        now: Now,
        handle: &inspect::Topic,
        same_key: &[GroupId],
        has_worked: bool,
    ) -> Self {
        let Some(mut topic) = node.why_handle(now, handle) else { return Self::Works };
        let name = handle.name.as_ref().unwrap_or(&handle.type_name);
        let is_mismatch = if handle.membership.is_some() {
            // Programs may use one key for several groups, and open only some of them.
            let is_apart = |found: &Finding| {
                let entry = node.catalog().get(&found.peer);
                found.reason == Reason::OtherMachine
                    && entry.is_some_and(|entry| !same_key.iter().any(|id| entry.is_in(id)))
            };
            topic.findings.retain(is_apart);
            if topic.findings.is_empty() {
                return Self::Works;
            }
            true
        } else if let Some((_, problem)) = &handle.problem {
            topic.problem = Some(problem.clone());
            true
        } else if topic.findings.iter().any(|found| is_served(handle.role, found.reason)) {
            return Self::Works;
        } else {
            // Refusals are remembered for longer than their peers are there.
            topic.findings.retain(|found| node.catalog().get(&found.peer).is_some());
            // A handle that has worked has the right name, and refuses the right tickets.
            let is_evidence = |found: &Finding| {
                matches!(found.reason, Reason::Refused(refusal)
                    if tickets::Refusal::of(refusal.code).is_some()
                        && (refusal.by == By::Them || !has_worked))
            };
            topic.findings.iter().any(is_evidence)
                || !has_worked && node.suggest_name(name, &mut topic)
        };
        let why = node.answer(name, vec![topic]);
        if is_mismatch { Self::Mismatch(why) } else { Self::Waits(why) }
    }
}

impl NodeCore {
    /// INS-06: adds a similar name to a topic for which no peer was found. Returns true if there is one.
    pub(super) fn suggest_name(&self, name: &str, topic: &mut Topic) -> bool {
        let (streams, functions) = match topic.what {
            _ if !topic.findings.is_empty() || topic.problem.is_some() => return false,
            What::Consumes(_) => (true, false),
            What::Calls(_) => (false, true),
            What::Nothing => (true, true),
            _ => return false,
        };
        let mut offered = SortedSet::new();
        for entry in self.catalog().peers() {
            offered.extend(entry.streams().iter().filter(|_| streams).copied());
            offered.extend(entry.functions().iter().filter(|_| functions).copied());
        }
        let is_open = topic.what != What::Nothing;
        if is_open && offered.is_empty() {
            return false;
        }
        let is_meant = |near: &str| {
            let id = Digest::from(near);
            let is_used = || self.streams.uses(&id) || self.functions.uses(&id);
            // A program that uses both names means two things by them.
            if is_open {
                offered.contains(&id) && !is_used()
            } else {
                offered.contains(&id) || is_used()
            }
        };
        let near = near_names(name).into_iter().find(|near| is_meant(near));
        topic.problem = near.map(|near| format!("did you mean `{near}`?"));
        topic.problem.is_some()
    }

    /// Diagnoses one handle, without a search by name.
    fn why_handle(&self, now: Now, handle: &inspect::Topic) -> Option<Topic> {
        let (catalog, paths) = (self.catalog(), self.paths());
        let link = |peer: &_| self.links.why(peer);
        let env = streams::Env { now, catalog, paths };
        match (handle.role, &handle.membership) {
            (Role::Producer, _) => Some(self.streams.why_produced(env, &handle.id)),
            (Role::Consumer, _) => Some(self.streams.why_consumed(env, &handle.id, &link)),
            (Role::Caller, _) => {
                self.functions.why_caller(functions::Env { now, catalog, paths }, handle.id, &link)
            }
            (_, Some(member)) => {
                let groups = vec![handle.id];
                self.why_groups(now, &Question { groups, key: member.key, ..Question::default() })
                    .pop()
            }
            (_, None) => None,
        }
    }

    /// Diagnoses the groups and eventual collections of a question.
    pub(super) fn why_groups(&self, now: Now, question: &Question) -> Vec<Topic> {
        let (catalog, paths) = (self.catalog(), self.paths());
        let link = |peer: &_| self.links.why(peer);
        let mut of_groups = question.clone();
        of_groups.groups.retain(|id| self.eventual(id).is_none());
        let mut topics = self.groups.why(groups::Env { now, catalog, paths }, &of_groups, &link);
        topics.extend(question.groups.iter().filter_map(|id| {
            Some(self.eventual(id)?.why(crate::eventual::Env { now, catalog, paths }, *id, &link))
        }));
        topics
    }
}

/// Returns true if a peer in this state serves a handle. A handler that is busy, or has failed a
/// call, still takes the next one.
fn is_served(role: Role, reason: Reason) -> bool {
    match reason {
        // STR-65: the warning is logged already.
        Reason::Refused(refusal) if refusal.code.is_about_layout() => true,
        Reason::Refused(refusal) => role == Role::Caller && !refusal.code.denies_access(),
        reason => reason.is_connected(),
    }
}
