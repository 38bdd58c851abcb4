//! Views of a world for scenarios, tests and the checkers at the end.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mosaik_proto::{
    Digest, PeerId,
    discovery::{CommandError, EndpointAddr, PeerEntryVersion, SignedPeerEntry},
    ids::{ConsumerId, RequestId, StreamId},
    streams::{Owner, State},
    time::Instant,
};

use super::World;
use crate::{
    checkers::{Checkers, catalog, catalog::View, links},
    failure::Failure,
    host::{ConsumerApp, ProducerApp, Running},
    net::{HostId, Process, Traffic},
};

impl World {
    /// The world's time.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// The hash over everything that happened so far.
    #[must_use]
    pub fn trace_hash(&self) -> Digest {
        self.trace.hash()
    }

    /// Lines of the trace so far: events and actions.
    #[must_use]
    pub const fn trace_lines(&self) -> u64 {
        self.trace.lines()
    }

    /// The checkers that looked at every step.
    #[must_use]
    pub const fn checkers(&self) -> &Checkers {
        &self.checkers
    }

    /// The checkers, for tests that feed them violations.
    pub const fn checkers_mut(&mut self) -> &mut Checkers {
        &mut self.checkers
    }

    /// All hosts.
    pub fn hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.hosts.len()).map(HostId)
    }

    /// The identity of a host.
    #[must_use]
    pub fn peer(&self, host: HostId) -> PeerId {
        self.hosts[host.0].peer
    }

    /// The address of a host.
    #[must_use]
    pub fn address(&self, host: HostId) -> EndpointAddr {
        self.hosts[host.0].address()
    }

    /// True if a process runs on the host.
    #[must_use]
    pub fn is_running(&self, host: HostId) -> bool {
        self.hosts[host.0].running.is_some()
    }

    /// Returns true if a host's process is shutting down gracefully.
    #[must_use]
    pub fn is_ending(&self, host: HostId) -> bool {
        self.hosts[host.0].running.as_ref().is_some_and(|running| running.leaving)
    }

    /// How often processes were started on the host.
    #[must_use]
    pub fn boots(&self, host: HostId) -> u32 {
        self.hosts[host.0].boots
    }

    /// A host's own entry, if it runs.
    #[must_use]
    pub fn entry(&self, host: HostId) -> Option<&SignedPeerEntry> {
        Some(self.hosts[host.0].running.as_ref()?.entry.signed())
    }

    /// The version of a host's own entry, if it runs.
    #[must_use]
    pub fn version(&self, host: HostId) -> Option<PeerEntryVersion> {
        Some(self.entry(host)?.update_version())
    }

    /// The peers that a host sees, with their versions, as its node published them.
    #[must_use]
    pub fn view(&self, host: HostId) -> BTreeMap<PeerId, PeerEntryVersion> {
        self.hosts[host.0].running.as_ref().map(|running| running.view.clone()).unwrap_or_default()
    }

    /// Returns true if `other` is in the catalog of `observer`.
    #[must_use]
    pub fn sees(&self, observer: HostId, other: HostId) -> bool {
        let running = self.hosts[observer.0].running.as_ref();
        running.is_some_and(|running| running.view.contains_key(&self.peer(other)))
    }

    /// The reply to a request, once it came.
    #[must_use]
    pub fn reply(&self, host: HostId, request: RequestId) -> Option<Result<(), CommandError>> {
        self.hosts[host.0].running.as_ref()?.replies.get(&request).copied()
    }

    /// Bytes and packets that a host has sent.
    #[must_use]
    pub fn traffic(&self, host: HostId) -> Traffic {
        self.net.traffic(host)
    }

    /// All bytes that a host has sent, including keep-alives.
    #[must_use]
    pub fn wire_bytes(&self, host: HostId) -> u64 {
        self.net.wire_bytes(self.now, host)
    }

    /// How often a node has removed a peer from its catalog.
    #[must_use]
    pub const fn removals(&self) -> u64 {
        self.removals
    }

    /// The records in a host's catalog, including those of peers that are down or have left.
    #[must_use]
    pub fn records(&self, host: HostId) -> usize {
        self.hosts[host.0].running.as_ref().map_or(0, |running| running.node.catalog().held_count())
    }

    /// Links that are up at both ends.
    #[must_use]
    pub fn links(&self) -> Vec<(HostId, HostId)> {
        self.net.links().collect()
    }

    /// Channels that exist in the network.
    #[must_use]
    pub fn channels(&self) -> usize {
        self.net.channels()
    }

    /// Subscriptions that the producers and consumers of a host list.
    #[must_use]
    pub fn subscriptions(&self, host: HostId) -> usize {
        self.hosts[host.0].running.as_ref().map_or(0, |running| running.subscriptions.len())
    }

    /// Items that wait in the applications of a host's consumers.
    #[must_use]
    pub fn backlog(&self, host: HostId) -> usize {
        let running = self.hosts[host.0].running.as_ref();
        running.map_or(0, |r| r.consumers.values().map(ConsumerApp::backlog).sum())
    }

    /// Returns the number of items that a host's producers have offered since its last start.
    #[must_use]
    pub fn offered(&self, host: HostId) -> u64 {
        let running = self.hosts[host.0].running.as_ref();
        running.map_or(0, |r| r.producers.values().map(ProducerApp::offered).sum())
    }

    /// Checks that every honest host is running and not shutting down.
    ///
    /// # Errors
    /// Returns the first host that is not.
    pub fn complete(&self) -> Result<(), String> {
        let honest = self.hosts.iter().filter(|host| host.hostile.is_none());
        let stays = |running: &Running| !running.leaving;
        match honest.into_iter().find(|host| !host.running.as_ref().is_some_and(stays)) {
            Some(host) => Err(format!("{} does not run, or is about to end", host.id)),
            None => Ok(()),
        }
    }

    /// True if every running host sees exactly the others of its network.
    ///
    /// # Errors
    /// The first host that does not.
    pub fn converged(&self) -> Result<(), String> {
        let honest: BTreeSet<_> =
            self.hosts.iter().filter(|host| host.hostile.is_none()).map(|host| host.peer).collect();
        let mut views = Vec::new();
        for host in &self.hosts {
            let Some(running) = &host.running else { continue };
            views.push(View {
                peer: host.peer,
                network: host.spec.network,
                version: running.entry.signed().update_version(),
                // Hostile peers and the peers that they invented may or may not be listed.
                sees: seen(&running.view, |peer| honest.contains(peer)),
            });
        }
        catalog::check(&views)
    }

    /// Checks [`converged`](Self::converged), that catalogs hold what was published, and that there
    /// is one link per pair.
    ///
    /// # Errors
    /// The first condition that does not hold.
    pub fn settled(&self) -> Result<(), String> {
        self.converged()?;
        for host in &self.hosts {
            let Some(running) = &host.running else { continue };
            let own = |peer: &PeerId| *peer == host.peer;
            let held: BTreeMap<_, _> = running
                .node
                .catalog()
                .peers()
                .map(|entry| (entry.id(), entry.update_version()))
                .filter(|(peer, _)| !own(peer))
                .collect();
            if held != running.view {
                return Err(format!("{}: the catalog is not what was published", host.id));
            }
        }
        let honest = |(a, b): &(HostId, HostId)| self.is_honest(*a) && self.is_honest(*b);
        links::check(self.net.links().filter(honest))
    }

    /// True if every consumer is connected with every producer of its stream.
    ///
    /// # Errors
    /// The first consumer that is not.
    pub fn subscribed(&self) -> Result<(), String> {
        self.pairs(|pair| {
            let owner = Owner::Consumer(pair.id);
            let all = &pair.running.subscriptions;
            let connected = all.iter().any(|((of, _), (peer, state))| {
                *of == owner && *peer == pair.peer && *state == State::Connected
            });
            if connected {
                return Ok(());
            }
            Err(format!("{:?} of {} is not connected with {}", pair.id, pair.host, pair.from))
        })
    }

    /// True if every consumer has received and consumed everything that the producers of its stream
    /// offered.
    ///
    /// # Errors
    /// The first consumer that lacks items.
    pub fn delivered(&self) -> Result<(), String> {
        self.pairs(|pair| {
            let expected = (pair.app.start(), pair.app.offered());
            let got = self.checkers.order.next(pair.process, pair.id, &pair.peer);
            if !pair.app.is_done() || pair.app.offered() > 0 && got != Some(expected) {
                let (host, from, of) = (pair.host, pair.from, pair.app.spec.items);
                return Err(format!(
                    "{host} is at {got:?} of producer {from}; expected {expected:?}, with {of} \
                 items in all"
                ));
            }
            // A hostile host never stops sending, so one of its items may have just arrived.
            if pair.running.consumers.values().all(|app| app.has_consumed(pair.peer)) {
                return Ok(());
            }
            Err(format!("{} still consumes", pair.host))
        })
    }

    /// The next item that the consumers of a host expect from another host, if they follow it.
    #[must_use]
    pub fn got(&self, host: HostId, from: HostId) -> Option<u64> {
        let (process, peer) = (self.hosts[host.0].process(), self.peer(from));
        let running = self.hosts[host.0].running.as_ref()?;
        let next = |id: &ConsumerId| Some(self.checkers.order.next(process, *id, &peer)?.1);
        running.consumers.keys().find_map(next)
    }

    /// The next item of one stream that a host expects from another.
    #[must_use]
    pub fn got_of(&self, host: HostId, from: HostId, stream: StreamId) -> Option<u64> {
        let (process, peer) = (self.hosts[host.0].process(), self.peer(from));
        let running = self.hosts[host.0].running.as_ref()?;
        let (id, _) = running.consumers.iter().find(|(_, app)| app.spec.stream == stream)?;
        Some(self.checkers.order.next(process, *id, &peer)?.1)
    }

    /// Calls `look` for every consumer with every producer of its stream on other hosts.
    fn pairs(&self, look: impl Fn(Pair<'_>) -> Result<(), String>) -> Result<(), String> {
        let all = self.hosts.iter().filter_map(|host| Some((host, host.running.as_ref()?)));
        for (host, running) in all.clone() {
            let network = &host.spec.network;
            for (other, producing) in all.clone() {
                if other.id == host.id || other.spec.network != *network {
                    continue;
                }
                for (id, consumer) in &running.consumers {
                    for app in producing.producers.values() {
                        if app.spec.stream == consumer.spec.stream {
                            look(Pair {
                                host: host.id,
                                process: host.process(),
                                running,
                                id: *id,
                                from: other.id,
                                peer: other.peer,
                                app,
                            })?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs until [`converged`](Self::converged) holds, checked every millisecond.
    ///
    /// # Errors
    /// The first invariant violation; [`Failure::Liveness`] at the limit.
    pub fn run_until_converged(&mut self, limit: Duration) -> Result<Instant, Failure> {
        let limit = Instant::ZERO + limit;
        self.poll(Duration::from_millis(1), limit, |world| {
            if world.now < limit && !world.may_have_converged() {
                return Err(String::new());
            }
            world.converged()
        })
    }

    /// Checks a condition that [`converged`](Self::converged) implies, in linear time.
    fn may_have_converged(&self) -> bool {
        let running = || self.hosts.iter().filter_map(|host| Some((host, host.running.as_ref()?)));
        let Some((last, its)) = running().next_back() else { return true };
        if self.hosts.iter().any(|it| it.hostile.is_some() || it.spec.network != last.spec.network)
        {
            return true;
        }
        let (others, version) = (running().count() - 1, its.entry.signed().update_version());
        running().all(|(host, it)| {
            it.view.len() == others
                && (host.id == last.id || it.view.get(&last.peer) == Some(&version))
        })
    }
}

fn seen(
    view: &BTreeMap<PeerId, PeerEntryVersion>,
    which: impl Fn(&PeerId) -> bool,
) -> BTreeMap<PeerId, PeerEntryVersion> {
    view.iter().filter(|(peer, _)| which(peer)).map(|(peer, version)| (*peer, *version)).collect()
}

/// A consumer and a producer that it should follow.
struct Pair<'a> {
    host: HostId,
    process: Process,
    running: &'a Running,
    id: ConsumerId,
    from: HostId,
    peer: PeerId,
    app: &'a ProducerApp,
}
