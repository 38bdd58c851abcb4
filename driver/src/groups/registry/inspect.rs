//! The groups of a node, as a report lists them.

use std::any::type_name;

use mosaik_proto::{
    ids::GroupId,
    inspect::{Cause, Membership, Role, Topic},
};

use super::Registry;
use crate::{groups::machine::StateMachine, inspect::names::NAME_BYTES, sync::cell::lock};

impl Registry {
    /// The empty topic of a group with this machine.
    pub(in crate::groups) fn topic<M: StateMachine>(id: GroupId) -> Topic {
        match M::collection_type() {
            Some(path) => Topic::new(Role::Replica, id, &path),
            None => Topic::new(Role::Member, id, type_name::<M>()),
        }
    }

    /// A topic for each group.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let cells: Vec<_> = lock(&self.groups).values().cloned().collect();
        let topics = cells.iter().filter_map(|cell| {
            let (settings, view) = (&cell.settings, cell.shown.view.read(Clone::clone));
            let mut topic = settings.reported?(settings.id);
            let mut member = Membership::new(&view.status, settings.key.trace(), settings.durable);
            let fenced = view.fenced.map(|why| (Cause::Blocked, why.to_string()));
            member.blocked = member.blocked.or(fenced);
            let name = settings.name.as_deref().filter(|name| name.len() <= NAME_BYTES);
            topic.name = name.map(str::to_owned);
            topic.count = cell.shown.applied.read(|at| at.index().0);
            topic.backlog = view.status.committed.0.saturating_sub(topic.count);
            topic.membership = Some(member);
            Some(topic)
        });
        topics.collect()
    }
}
