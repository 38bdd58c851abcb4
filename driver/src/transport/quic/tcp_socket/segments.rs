//! Dials connections with the segment size that [`Segments`] has chosen, and tells it how they fare.
//!
//! [`Segments`]: mosaik_proto::internal::tcp::segments::Segments

use std::{collections::BTreeSet, net::SocketAddr};

use mosaik_proto::{
    Core as _, Outbox,
    internal::tcp::segments::{Decision, Event, Handshake},
    time::Instant,
};

use super::{Connection, Source, State, TcpSocket};
use crate::{
    runtime::tcp::{ConnectOptions, Tcp},
    sync::watch::lock,
    transport::quic::direct::without_label,
};

impl TcpSocket {
    pub(super) fn dial(&self, tcp: &dyn Tcp, addr: SocketAddr) -> Connection {
        let remote = without_label(addr);
        let plan = lock(&self.segments).plan(remote);
        let options = ConnectOptions { max_segment: plan.max_segment, ..ConnectOptions::default() };
        let waker = self.ready.waker(Source::Connection(addr));
        let mut connection = Connection::dialled(tcp.connect(remote, options), waker);
        connection.handshake = Handshake::new(plan);
        connection
    }

    /// Checks the handshakes of dialled connections. `dialling` has the remote addresses of running
    /// QUIC handshakes, and `unadmitted` those of the links that wait for admission.
    pub(in crate::transport::quic) fn check_handshakes(
        &self,
        now: Instant,
        dialling: &BTreeSet<SocketAddr>,
        unadmitted: &BTreeSet<SocketAddr>,
    ) {
        let State { connections, broken, .. } = &mut *lock(&self.state);
        connections.retain(|addr, connection| {
            let event =
                connection.check_handshake(now, dialling.contains(addr), unadmitted.contains(addr));
            let Some(event) = event else { return true };
            let is_kept = self.report(now, *addr, event);
            if !is_kept {
                broken.insert(*addr);
            }
            is_kept
        });
    }

    /// Reports what has happened to a connection, and returns whether to keep it.
    pub(super) fn report(&self, now: Instant, addr: SocketAddr, event: Event) -> bool {
        let addr = without_label(addr);
        let mut out = Outbox::new();
        lock(&self.segments).handle(now, (addr, event), &mut out);
        let mut is_kept = true;
        for decision in out.drain() {
            match decision {
                Decision::Warn(max_segment) => tracing::warn!(
                    %addr,
                    max_segment,
                    "TCP connections keep stalling, probably because the path silently drops large \
                     packets (an MTU black hole); reconnecting with smaller segments. Lower the \
                     MTU of the route, or clamp the MSS at the tunnel"
                ),
                Decision::Reconnect => is_kept = false,
            }
        }
        is_kept
    }
}
