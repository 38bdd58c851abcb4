//! The table from actions to sides: the only place that takes a node's actions apart.

use std::net::SocketAddr;

use mosaik_proto::{
    PeerId, discovery,
    node::{Action, Event, Output},
    streams::Change,
};

use super::EventLoop;
use crate::{runtime::Runtime, transport::Transport};

impl<R: Runtime, T: Transport> EventLoop<R, T> {
    /// Tells sides of an event of another side that concerns them, before the node handles it.
    pub(super) fn foretell(&mut self, event: &Event) {
        match event {
            Event::LocalEntry(entry) => self.books.on_local_entry(entry),
            Event::Limits(limits) => self.links.set_limits(*limits),
            _ => {}
        }
    }

    /// Carries out all actions of the last step, in order.
    pub(super) fn execute(&mut self) {
        let mut out = std::mem::take(&mut self.out);
        if out.iter().any(is_visible) {
            // Handles see changes before peers hear of them: a consumer that learns that it was
            // accepted is in the list already (STR-04).
            let (changes, others): (Vec<_>, Vec<_>) = out.drain().partition(is_visible);
            changes.into_iter().for_each(|output| self.execute_one(output));
            self.streams.publish();
            others.into_iter().for_each(|output| self.execute_one(output));
        } else {
            out.drain().for_each(|output| self.execute_one(output));
        }
        self.out = out;
        self.functions.run();
    }

    fn execute_one(&mut self, output: Output) {
        match output {
            Output::Action(action) => self.carry_out(action),
            Output::Groups(report) => self.groups.report(report),
            Output::Streams(report) => self.streams.report(report),
            Output::Functions(report) => self.functions.report(report),
            Output::Reach(report) => {
                if let Some((report, polled)) = self.reach.report(report).zip(self.links.polled()) {
                    polled.reach(report);
                }
            }
            // Of a core that nothing here asked for anything.
            _ => {}
        }
    }

    fn carry_out(&mut self, action: Action) {
        let (shared, now) = (&self.host.shared, self.clock.now.mono);
        match action {
            Action::Write { channel, head, body } => self.links.write(channel, head, body),
            Action::Deliver(delivery) => self.streams.deliver(delivery, now),
            Action::Window { producer, items, bytes } => {
                self.streams.open_window(producer, items, bytes);
            }
            Action::Streams(change) => self.streams.change(change),
            Action::Undelivered { producer, items: _, data } => {
                self.streams.undelivered(producer, data);
            }
            Action::Finished(producer) => self.streams.finished(producer),
            Action::Dial { peer, addrs } => self.dial(peer, addrs),
            Action::OpenChannel { link, channel, protocol: _ } => {
                self.links.open_channel(link, channel);
            }
            Action::CloseChannel { channel, code } => {
                shared.metrics.tickets.closed(code);
                self.links.close_channel(channel, code);
            }
            Action::CloseLink { link, code } => {
                shared.metrics.tickets.closed(code);
                self.links.close_link(link, code);
            }
            Action::Raise { above } => shared.raise(above, self.node.date_correction()),
            Action::Seek => self.books.seek(),
            Action::Stopped => self.stop(),
            Action::Reply { request, result } => shared.replies().answer(request, result),
            Action::Catalog(change) => shared.catalog.show(&change, &shared.metrics),
            Action::Path { peer, rtt } => {
                shared.catalog.set_rtt(&peer, rtt);
                if let Some(path) = self.node.paths().get(&peer) {
                    self.links.admitted(path.link);
                }
            }
            Action::CountLinks(counter) => self.links.count(counter, self.node.paths().len()),
            Action::CountDiscovery(discovery::Counter::Refused(refused)) => {
                shared.metrics.discovery.refuse(refused);
            }
            Action::CountStreams(counter) => self.streams.count(counter),
            Action::Group { group, output } => self.groups.output(group, output),
            Action::CountGroups(counter) => self.groups.count(counter),
        }
    }

    fn dial(&mut self, peer: PeerId, addrs: Vec<SocketAddr>) {
        if addrs.is_empty() {
            #[cfg(feature = "dht")]
            crate::book::dht::want(self.reach.cell(), peer);
            self.members.iter().for_each(|members| members.locate(peer));
        }
        let urgent = self.node.is_missing_member(&peer);
        self.links.dial(peer, addrs, urgent, self.books.resolver(peer));
    }
}

/// True for changes that handles see, apart from mere counts.
const fn is_visible(output: &Output) -> bool {
    match output {
        Output::Action(Action::Streams(change)) => !matches!(change, Change::Progress { .. }),
        _ => false,
    }
}
