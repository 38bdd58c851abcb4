//! The transport's part in reach: rounds, checks, tunnels, and the paths of links.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use mosaik_proto::{
    ids::LinkId,
    node::Event,
    reach::{Report, Request, Route},
    time::{Instant, TimerQueue},
};
use quinn_proto::Connection;

use super::{
    Polled,
    dials::{Goal, Way},
};
use crate::quic::{
    socket::Tolerant,
    tunnel::{self, Tunnels},
};

/// Sockets that a node has only once it needs them, and the links that it watches.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// The socket of tunnels, and its number in the engine.
    tunnels: Option<(usize, Arc<Tunnels>)>,
    /// The sockets from which peers are checked, for IPv4 and for IPv6.
    checkers: [Option<usize>; 2],
    /// Links with a steady flow, by when it may have stopped.
    pub(super) lulls: TimerQueue<LinkId>,
}

/// The path of a connection.
pub(super) fn route(conn: &Connection) -> Route {
    let (remote, local) = (conn.remote_address(), conn.local_ip());
    tunnel::at(remote.ip()).map_or(Route::Direct { remote, local }, Route::Tunnel)
}

impl Polled {
    /// Carries out a request of reach.
    pub(crate) fn reach(&mut self, report: Report) {
        match report {
            Report::Packet { tunnel, packet } => self.tunnels().1.deliver(tunnel, packet),
            Report::Tunnel { peer, tunnel } => {
                let port = self.tunnels().0;
                self.begin(
                    Goal::Tunnel(peer),
                    [self.place.way_from(port, tunnel::addr(tunnel))].into(),
                );
            }
            Report::Punch { peer, addrs } => self.begin(Goal::Round(peer), self.place.ways(addrs)),
            Report::Check { peer, addr } => {
                // Without a socket nothing is known of the peer, so it gets no answer.
                if let Some(port) = self.checker(addr) {
                    self.begin(Goal::Check(peer, addr), [self.place.way_from(port, addr)].into());
                }
            }
            Report::Abandon(peer) => self.dials.abandon(peer, &mut self.engine, self.now),
            Report::Moved => {
                for id in self.links.keys() {
                    self.engine.probe_path(*id, self.now);
                }
            }
            _ => {}
        }
    }

    /// Reports links whose peer has moved, and probes those whose flow has stopped.
    pub(super) fn watch_paths(&mut self, now: Instant) {
        while let Some((link, remote)) = self.engine.next_migrated() {
            self.events.push_back(Event::Reach(Request::Migrated { link, remote }));
        }
        while let Some(id) = self.paths.lulls.pop_due(now) {
            let Some(flow) = self.links.get_mut(&id).and_then(|link| link.flow.as_mut()) else {
                continue;
            };
            match flow.on_time(now) {
                None => self.engine.conn(id).into_iter().for_each(Connection::ping),
                later => self.paths.lulls.set(id, later),
            }
        }
    }

    /// Makes events of the packets that were sent into tunnels. True if any event waits.
    pub(super) fn fill_tunnels(&mut self) -> bool {
        if let Some((_, tunnels)) = &self.paths.tunnels {
            let sent = tunnels.take_sent().into_iter();
            self.events.extend(
                sent.map(|(tunnel, packet)| Event::Reach(Request::Packet { tunnel, packet })),
            );
        }
        !self.events.is_empty()
    }

    fn begin(&mut self, goal: Goal, ways: VecDeque<Way>) {
        let failed = self.dials.begin(goal, ways, &mut self.engine, self.now);
        self.dial_failed(failed);
    }

    fn tunnels(&mut self) -> &(usize, Arc<Tunnels>) {
        self.paths.tunnels.get_or_insert_with(|| {
            let tunnels = Arc::new(Tunnels::default());
            let socket = Arc::new(Tolerant::new(tunnels.clone()));
            (self.place.add_port(&mut self.engine, socket, true), tunnels)
        })
    }

    /// A socket to which no peer has sent anything, so that its NAT treats it as a stranger's.
    fn checker(&mut self, remote: SocketAddr) -> Option<usize> {
        let port = &mut self.paths.checkers[usize::from(remote.is_ipv6())];
        if port.is_none() {
            let socket = self.place.bind_spare(remote)?;
            *port = Some(self.place.add_port(&mut self.engine, socket, false));
        }
        *port
    }
}
