//! Follows each consumer from one producer of a stream to the next, so that both ends can report a
//! producer that ends before the consumer has reached it (STR-66).

use alloc::{sync::Arc, vec::Vec};

use super::Producer;
use crate::{
    ids::{ChannelId, PeerId, SubscriptionId},
    limits,
    streams::{
        context::Cx,
        frames::{self, SubscribeRequest},
        terms::EndReason,
        visitors::Visitor,
    },
    support::sorted::SortedSet,
};

impl Producer {
    /// Moves an accepted consumer on to this producer, and tells it if it has missed one.
    pub(in crate::streams) fn welcome(
        &self,
        id: SubscriptionId,
        peer: PeerId,
        request: &SubscribeRequest,
        cx: &mut Cx<'_>,
    ) {
        let (stream, now) = (self.config.stream, cx.now());
        let (wait, group) = match request {
            SubscribeRequest::All(all) => (all.wait, None),
            SubscribeRequest::Worker(share) => (share.wait, Some(Arc::from(share.group.as_str()))),
        };
        let succession = &mut cx.shared.succession;
        // The consumer names an earlier producer than its record if `ACCEPT` was lost.
        let records = succession.of(stream).filter(|(last, it)| {
            (it.peer == peer && it.group == group && (it.left_at.is_some() || *last == id))
                && request.known_incarnation().is_some_and(|known| known <= it.incarnation)
        });
        let last = records.min_by_key(|(_, it)| it.incarnation).map(|(last, _)| last);
        let former = last.and_then(|last| succession.remove(stream, last));
        if wait.is_none() {
            return;
        }
        let consumer = self.consumers.get(&id);
        let to_notify = consumer.map(|it| it.channel);
        let was_bypassed = former.is_some_and(|it| it.was_bypassed)
            && !to_notify.is_some_and(|channel| notify(channel, frames::BYPASSED, cx));
        let incarnation = self.incarnation;
        let visitor = Visitor { peer, group, incarnation, to_notify, left_at: None, was_bypassed };
        cx.shared.succession.visitors.insert((stream, id), visitor);
        if consumer.is_none() {
            cx.shared.succession.on_end(stream, id, EndReason::Closed, now);
        }
    }

    /// Tells the subscribers of earlier producers that this one has items for them.
    pub(in crate::streams) fn announce(&self, cx: &mut Cx<'_>) {
        let (stream, succession) = (self.config.stream, &cx.shared.succession);
        // A worker cannot tell whether another one has had the items.
        let is_alone = |id, group| {
            succession.of(stream).all(|(other, it)| other == id || it.group.as_ref() != Some(group))
        };
        let due = self.owed_visitors(cx).filter(|(id, it)| {
            it.to_notify.is_some() && it.group.as_ref().is_none_or(|group| is_alone(*id, group))
        });
        for id in due.map(|(id, _)| id).collect::<Vec<_>>() {
            let visitor = cx.shared.succession.visitors.get_mut(&(stream, id));
            if let Some(channel) = visitor.and_then(|it| it.to_notify.take()) {
                notify(channel, frames::SUCCEEDED, cx);
            }
        }
    }

    /// Returns `true` if a consumer of an earlier producer may still come for this one's items.
    pub(super) fn expects_visitor(&self, cx: &Cx<'_>) -> bool {
        self.owed_visitors(cx).any(|(_, it)| self.is_recent(it, cx))
    }

    /// Reports all items as missed by the consumers that have not reached this producer.
    pub(super) fn report_bypassed(&self, cx: &mut Cx<'_>) {
        let mut groups = SortedSet::new();
        let mut bypassed = Vec::new();
        for (id, it) in self.owed_visitors(cx) {
            let is_counted = self.is_recent(it, cx)
                && it.group.as_ref().is_none_or(|group| groups.insert(Arc::clone(group)));
            bypassed.push((id, is_counted.then_some(it.peer)));
        }
        for (id, counted) in bypassed {
            if let Some(it) = cx.shared.succession.visitors.get_mut(&(self.config.stream, id)) {
                it.was_bypassed = true;
            }
            if let Some(peer) = counted {
                self.report_missed(peer, 0, cx);
            }
        }
    }

    /// Returns the consumers of earlier producers for which this one has items.
    fn owed_visitors<'a>(
        &'a self,
        cx: &'a Cx<'_>,
    ) -> impl Iterator<Item = (SubscriptionId, &'a Visitor)> {
        let end = self.total.unwrap_or_else(|| self.log.next());
        let has_room = self.retention.is_none() && self.consumers.len() < self.config.max_consumers;
        cx.shared.succession.of(self.config.stream).filter(move |(_, it)| {
            (has_room && it.incarnation < self.incarnation)
                && self.audience.first_due(&it.peer, self.beginnings.taken()) < end
                && !it.group.as_ref().is_some_and(|group| self.groups.has_served(group))
        })
    }

    /// Returns `false` if a consumer has probably closed, which it cannot say between two producers.
    fn is_recent(&self, visitor: &Visitor, cx: &Cx<'_>) -> bool {
        let peer = &visitor.peer;
        visitor.left_at.is_none_or(|at| self.sealed_at < at + limits::RETURN)
            && (cx.entry(peer).is_some() || cx.env.catalog.tombstone(peer).is_none())
    }
}

/// Sends a frame without a payload. Returns `false` if the channel has closed for a migration.
fn notify(channel: ChannelId, kind: u8, cx: &mut Cx<'_>) -> bool {
    let is_open = cx.shared.channels.owner(channel).is_some();
    if is_open {
        let (head, body) = frames::bare(kind);
        cx.write(channel, head, body);
    }
    is_open
}
