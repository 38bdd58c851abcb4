//! The invariants of the polled transport's own bookkeeping. quinn's state is not checked.

use std::collections::BTreeSet;

use mosaik_proto::{
    ids::LinkId,
    internal::invariants::{Check, Invariants},
    node::Event,
};

use super::{PolledDriver, link::Link, scheduler::State};

impl Invariants for PolledDriver {
    fn check_invariants(&self, check: &Check) {
        self.engine.check_invariants(check);
        self.dials.check_invariants(check);
        self.windows.check_invariants(check);
        self.check_bulk_sockets(check);

        let mut channels = 0;
        for (id, link) in check.each(&self.links) {
            self.check_link(*id, link, check);
            channels += link.channels.len() + link.waiting.len();
        }
        assert_eq!(self.channels.by_id.len(), channels, "the channels of all links");
        for id in check.each(&self.channels.settling) {
            let is_closing = self.channels.by_id.get(id).is_some_and(|channel| !channel.is_open());
            assert!(is_closing, "the shutdown would wait for {id:?} in vain");
        }
        // Only an event of its connection ends a handshake.
        for id in check.each(self.incoming.links().chain(self.dials.links())) {
            assert!(self.engine.contains(id), "the handshake of {id:?} has no connection");
            assert!(!self.links.contains_key(&id), "the established {id:?} is in a handshake");
        }
    }
}

impl PolledDriver {
    fn check_link(&self, id: LinkId, link: &Link, check: &Check) {
        let queue: BTreeSet<_> = check.each(&link.scheduler.queue).collect();
        let opened = link.channels.iter().map(|(stream, channel)| (Some(*stream), channel));
        let waiting = link.waiting.iter().map(|channel| (None, channel));
        let mut reordered = 0;
        for (stream, channel) in check.each(opened.chain(waiting)) {
            let Some(state) = self.channels.by_id.get(channel) else {
                panic!("{id:?} lists the closed {channel:?}")
            };
            assert_eq!((state.link, state.stream), (id, stream), "the stream of {channel:?}");
            let is_queued = state.share.state == State::Queued;
            assert_eq!(queue.contains(channel), is_queued, "{channel:?} is in the send queue");
            state.reader.check_invariants(check);
            reordered += state.reader.buffered();
        }
        if self.engine.contains(id) {
            assert_eq!(link.receive_window.reordered(), reordered, "the reordered bytes of {id:?}");
        } else {
            let reports =
                |event: &Event| matches!(event, Event::LinkDown { link, .. } if *link == id);
            assert!(check.each(&self.events).any(reports), "{id:?} has outlived its connection");
        }
        if let Some(bulk) = &link.bulk {
            bulk.check_invariants(check);
        }
    }
}
