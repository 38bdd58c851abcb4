//! The closing producers of one stream, which a consumer visits in order (STR-28, STR-56).

use alloc::vec::Vec;
use core::time::Duration;

use super::{Endpoints, context::Cx, frames::SubscribeRequest, producer::Producer};
use crate::{
    ids::{PeerId, ProducerId, StreamId},
    time::Instant,
};

impl Endpoints {
    /// Returns the oldest closing producer that still has items for a consumer, or else the open one.
    pub(super) fn producer_for(
        &self,
        peer: &PeerId,
        request: &SubscribeRequest,
        cx: &Cx<'_>,
    ) -> Option<ProducerId> {
        let closing = self.closing_of(request.stream());
        let owing = closing.into_iter().find(|id| {
            let producer = &self.producers[id];
            producer.expects(peer, request) || producer.owes(peer, request, cx)
        });
        owing.or_else(|| self.serving.get(&request.stream()).copied())
    }

    /// STR-66: tells the new subscriber of a producer whether a later one has items for it.
    pub(super) fn on_accepted(&mut self, stream: StreamId, by: ProducerId, cx: &mut Cx<'_>) {
        let mut all = self.closing_of(stream);
        all.extend(self.serving.get(&stream));
        for id in all.iter().filter(|id| **id > by) {
            self.producers[id].announce(cx);
        }
        // The consumer may be the last one that a closing producer waited for.
        self.with_producer(by, cx, |_, _| ());
    }

    pub(super) fn on_searching(&mut self, is_searching: bool, cx: &mut Cx<'_>) {
        cx.shared.is_searching = is_searching;
        self.update_lingering(cx);
    }

    pub(super) fn on_leave_within(&mut self, time: Duration, cx: &mut Cx<'_>) {
        // Groups need the other half for their handover.
        cx.shared.linger_limit = Some(cx.now() + time / 2);
        self.update_lingering(cx);
    }

    fn update_lingering(&mut self, cx: &mut Cx<'_>) {
        for id in self.closing.iter().map(|(_, id)| *id).collect::<Vec<_>>() {
            self.with_producer(id, cx, Producer::update_linger);
        }
    }

    pub(super) fn on_linger_timer(&mut self, id: ProducerId, cx: &mut Cx<'_>) {
        let Some(producer) = self.producers.get(&id) else { return };
        let closing = self.closing_of(producer.config.stream);
        let is_next = closing.iter().any(|it| *it < id && self.producers[it].has_subscribers());
        self.with_producer(id, cx, |producer, cx| {
            if is_next {
                producer.renew_linger(cx.now());
            }
            producer.review_linger(cx);
        });
    }

    pub(super) fn renew_successors(&mut self, stream: StreamId, of: ProducerId, now: Instant) {
        for id in self.closing_of(stream).iter().chain(self.serving.get(&stream)) {
            if let Some(producer) = self.producers.get_mut(id).filter(|_| *id > of) {
                producer.renew_linger(now);
            }
        }
    }

    fn closing_of(&self, stream: StreamId) -> Vec<ProducerId> {
        let range = (stream, ProducerId(0))..=(stream, ProducerId(u64::MAX));
        self.closing.range(range).map(|(_, id)| *id).collect()
    }
}
