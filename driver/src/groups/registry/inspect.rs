//! Describes this node's groups for monitoring reports.

use std::{
    any::{Any, type_name},
    sync::atomic::Ordering,
};

use mosaik_proto::{
    groups::Rejection,
    ids::GroupId,
    inspect::{Cause, Membership, Role, Topic},
};

use super::Registry;
use crate::{
    groups::{apply::machine_lock::MachineLock, state_machine::StateMachine},
    sync::watch::lock,
    telemetry::id_names::NAME_BYTES,
};

impl Registry {
    /// Creates the report entry, without statistics, of a group with the state machine `M`.
    pub(in crate::groups) fn topic<M: StateMachine>(id: GroupId, lock: &dyn Any) -> Topic {
        // An application's state machine is not locked, because it may block for long.
        let Some(path) = M::collection_type() else {
            return Topic::new(Role::Member, id, type_name::<M>());
        };
        let mut topic = Topic::new(Role::Replica, id, &path);
        if let Some(lock) = lock.downcast_ref::<MachineLock<M>>() {
            lock.read().machine.fill_topic(&mut topic);
        }
        topic
    }

    /// Like [`topic`](Self::topic), for a singleton, whose state machine is not the program's choice.
    pub(in crate::groups) fn singleton_topic(id: GroupId, _: &dyn Any) -> Topic {
        Topic::new(Role::Member, id, "Singleton")
    }

    /// Returns the type, name and key of each group that is not in a zone. It locks no state
    /// machine, so the event loop may call it.
    pub(crate) fn outlines(&self) -> Vec<Topic> {
        let members = self.members();
        let outlines = members.iter().map(|member| &member.settings).filter_map(|settings| {
            let mut topic = settings.reported?(settings.id, &());
            topic.name = settings.name.as_deref().map(str::to_owned);
            topic.membership.get_or_insert_default().key = settings.key.trace();
            Some(topic)
        });
        outlines.collect()
    }

    /// Returns a report entry for each group that is not in a zone.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let members: Vec<_> = lock(&self.groups).values().cloned().collect();
        let topics = members.iter().filter_map(|member| {
            let (settings, view) = (&member.settings, member.published.current(Clone::clone));
            let mut topic = settings.reported?(settings.id, &*member.machine_lock);
            let mut membership =
                Membership::new(&view.status, settings.key.trace(), settings.durable);
            // The core knows only that the store has failed.
            if let Some((cause @ Cause::Disk, _)) = &mut membership.blocked
                && view.refused_log.is_some()
            {
                *cause = Cause::OtherType;
            }
            let fenced = view.fenced.map(|why| (Cause::Blocked, why.to_string()));
            membership.blocked = membership.blocked.or(fenced);
            let name = settings.name.as_deref().filter(|name| name.len() <= NAME_BYTES);
            topic.name = name.map(str::to_owned);
            topic.count = member.published.applied.read(|at| at.index().0);
            topic.backlog = view.status.committed.0.saturating_sub(topic.count);
            topic.membership = Some(membership);
            topic.problem = member.has_refused_handle.load(Ordering::Relaxed).then(|| {
                (Cause::Blocked, format!("a handle was closed: {}", Rejection::OtherRequirements))
            });
            Some(topic)
        });
        topics.collect()
    }
}
