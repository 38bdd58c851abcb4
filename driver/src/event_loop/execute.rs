//! Dispatches the node's actions to the event loop's handlers. No other module matches on them.

use std::net::SocketAddr;

use mosaik_proto::{
    PeerId, discovery, eventual, functions, groups,
    internal::{Transports, address::Address},
    links::DownReason,
    node::{Action, Event, Output},
    reach::Request,
    streams::{self, Change, Report},
    tickets,
};

use super::EventLoop;

impl EventLoop {
    /// Lets handlers observe an event from another source before the node handles it.
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::LocalEntry(entry) => self.books.on_local_entry(entry),
            Event::Reach(Request::Start { config, interfaces }) if config.is_host_only_on_udp() => {
                self.books.publish_on_host(interfaces);
            }
            Event::Reach(Request::Interfaces(interfaces)) => self.books.on_interfaces(interfaces),
            Event::LinkUp { .. } => {
                if let Some(secrets) = &self.host_secrets {
                    secrets.reread();
                }
            }
            Event::Admission(_) => {
                self.books.on_admission();
                // The tasks for the DHT and port mapping read the policy when they wake.
                self.reach.state().wake_tasks();
            }
            Event::Group { input: groups::Input::Join(config), .. } => {
                if !config.durable {
                    self.process_locks.acquire();
                }
                self.verdicts.on_change(self.clock.now.mono);
            }
            Event::OpenProducer { .. }
            | Event::OpenConsumer { .. }
            | Event::Functions(functions::Request::OpenCaller(..))
            | Event::Eventual { input: eventual::Input::Open(_), .. }
            | Event::Streams(streams::Request::Settle { done: false, .. }) => {
                self.verdicts.on_change(self.clock.now.mono);
            }
            Event::ChannelDown { reason: DownReason::Closed(code), .. }
                if tickets::Refusal::of(*code).is_some() =>
            {
                self.verdicts.on_change(self.clock.now.mono);
            }
            Event::Limits(limits) => self.links.set_limits(*limits),
            _ => {}
        }
    }

    /// Executes, in order, all actions that the node emitted for the last event.
    pub(super) fn execute(&mut self) {
        let mut out = std::mem::take(&mut self.out);
        if out.iter().any(is_visible) {
            // Publish changes to handles before peers are notified, so that a consumer is already
            // listed when it learns that it was accepted (STR-04).
            let (changes, others): (Vec<_>, Vec<_>) = out.drain().partition(is_visible);
            changes.into_iter().for_each(|output| self.execute_one(output));
            self.streams.publish();
            self.verdicts.on_change(self.clock.now.mono);
            others.into_iter().for_each(|output| self.execute_one(output));
        } else {
            out.drain().for_each(|output| self.execute_one(output));
        }
        self.out = out;
        self.links.set_neighbors(self.node.paths().len());
        self.functions.run();
        self.streams.run_corridors(self.clock.now.mono);
    }

    fn execute_one(&mut self, output: Output) {
        match output {
            Output::Action(action) => self.execute_action(action),
            Output::Groups(groups::NodeOutput::CheckProcess { peer, process }) => {
                self.process_locks.check(peer, process);
            }
            Output::Groups(groups::NodeOutput::RepeatSearch) => {
                self.books.reread(self.reach.state())
            }
            Output::Groups(output) => self.groups.node_output(output),
            Output::Eventual { collection, report } => self.eventual.report(collection, report),
            Output::Streams(report) => self.streams.report(report),
            Output::Functions(functions::Report::Probing(link)) => {
                if let Some(polled) = self.links.direct() {
                    polled.probe(link);
                }
            }
            Output::Functions(report @ functions::Report::Handlers { .. }) => {
                self.verdicts.on_change(self.clock.now.mono);
                self.functions.report(report, &self.node);
            }
            Output::Functions(report) => self.functions.report(report, &self.node),
            Output::Reach(report) => {
                if let Some((report, polled)) = self.reach.report(report).zip(self.links.direct()) {
                    polled.reach(report);
                }
            }
            Output::KeepAlive { link, mode } => {
                if let Some(polled) = self.links.direct() {
                    polled.set_keep_alive(link, mode);
                }
            }
            Output::Identify(probe) => self.links.identify(probe),
        }
    }

    fn execute_action(&mut self, action: Action) {
        let (shared, now) = (&self.requests.shared, self.clock.now.mono);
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
            Action::OpenChannel { link, channel, protocol } => {
                self.links.open_channel(link, channel, protocol);
            }
            Action::CloseChannel { channel, code } => {
                shared.metrics.tickets.closed(code);
                self.links.close_channel(channel, code);
            }
            Action::CloseLink { link, code } => {
                shared.metrics.tickets.closed(code);
                self.links.close_link(link, code);
            }
            Action::Raise { above } => shared.raise_version(above, self.node.date_correction()),
            Action::Seek => self.books.seek(),
            Action::Stopped => self.stop(),
            Action::Reply { request, result } => shared.replies().answer(request, result),
            Action::Catalog(change) => {
                // A record that was only signed again changes nothing.
                if !matches!(change, discovery::Change::Entry { news: None, .. }) {
                    self.verdicts.on_change(now);
                }
                shared.catalog.on_change(&change, &shared.metrics);
            }
            Action::Path { peer, rtt } => {
                shared.catalog.set_rtt(&peer, rtt);
                if let Some(path) = self.node.paths().get(&peer) {
                    self.links.admitted(path.link);
                }
            }
            Action::CountLinks(counter) => self.links.count(counter),
            Action::CountDiscovery(discovery::Counter::Refused(refused)) => {
                shared.metrics.discovery.refuse(refused);
            }
            Action::CountStreams(counter) => self.streams.count(counter),
            // Write steps 7 and 11 leave the loop here, in the core's order: `LocalMember::output`
            // queues them for the store and the executor.
            Action::Group { group, output } => self.groups.output(group, output),
            Action::CountGroups(counter) => self.groups.count(counter),
        }
    }

    fn dial(&mut self, peer: PeerId, addrs: Vec<SocketAddr>) {
        #[cfg(feature = "dht")]
        crate::bootstrap::dht::on_dial(self.reach.state(), peer, !addrs.is_empty());
        let urgent = self.node.is_missing_member(&peer);
        // The action carries only UDP addresses.
        let mut addrs: Vec<_> = addrs.into_iter().map(Address::Udp).collect();
        let transports = self.node.transports(&peer);
        let recorded = self.node.last_addresses(&peer);
        if transports == Transports::TcpOrHost {
            // The records of peers on other hosts have loopback addresses too.
            addrs.retain(|addr| !recorded.contains(addr));
        }
        addrs.extend(recorded.into_iter().filter(|addr| addr.is_tcp()));
        self.links.dial(peer, addrs, urgent, transports, self.books.resolver(peer));
    }
}

/// Returns `true` for stream state changes that are published to handles, except counter updates.
const fn is_visible(output: &Output) -> bool {
    match output {
        Output::Action(Action::Streams(change)) => !matches!(change, Change::Progress { .. }),
        // An item that a program sends when it sees a new consumer must not be withheld from it.
        Output::Streams(Report::CountAccepted { .. }) => true,
        // The same program may drop the producer at once.
        Output::Streams(Report::Linger { .. }) => true,
        // A program that sees a subscription end must find its losses counted. An unknown gap is
        // withdrawn only afterwards, when the exact one has been counted.
        Output::Streams(report) => matches!(
            report,
            Report::Gap { .. }
                | Report::UnknownGap { .. }
                | Report::GapRepeated { .. }
                | Report::Switched { .. }
        ),
        _ => false,
    }
}
