//! Executes the decisions on which links use TCP for bulk data, and opens their sockets.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use mosaik_proto::{
    Core as _, Outbox,
    ids::{LinkId, Side},
    internal::{
        invariants::{Check, Invariants as _},
        tcp::bulk::{
            BulkCore, Event, Opening, Via,
            admission::{Decision, Path, Request},
        },
    },
};
use quinn::{Dir, VarInt};
use quinn_proto::Connection;

use super::{
    LinkBulk, cipher::Secret, control::ControlStreams, handshake, incoming::Incoming, log,
    outgoing::Outgoing,
};
use crate::{
    runtime::tcp::{ConnectOptions, Connecting},
    transport::quic::direct::{PolledDriver, nat_traversal::route},
};

impl PolledDriver {
    /// Reports the path of a link whose peer has been admitted.
    pub(in crate::transport::quic::direct) fn admit_bulk(&mut self, id: LinkId) {
        let is_over_tcp = self.engine.tcp_remote(id).is_some();
        let Some((link, conn)) = self.links.get(&id).zip(self.engine.conn(id)) else { return };
        let path = Path { route: route(conn), is_over_tcp, source: link.source };
        self.step_admission(Request::LinkAdmitted(id, path));
    }

    /// Closes the TCP sockets of a link that is closing.
    pub(in crate::transport::quic::direct) fn close_bulk(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.bulk = None;
        }
        self.bulk.timers.cancel(&id);
        self.step_admission(Request::LinkClosed(id));
    }

    pub(super) fn step_admission(&mut self, request: Request) {
        let mut out = Outbox::new();
        self.bulk.admission.handle((), request, &mut out);
        for decision in out.drain() {
            match decision {
                Decision::Enable(id) => self.enable_bulk(id),
                Decision::Measure(id) => self.measure(id),
                Decision::OpenSender(id, opening) => {
                    if self.open_sender(id, opening).is_none() {
                        self.step_bulk(id, Event::SendFailed);
                    }
                }
                Decision::OpenReceiver(id, opening) => {
                    if self.open_receiver(id, opening).is_none() {
                        self.step_bulk(id, Event::ReceiveFailed);
                    }
                }
                Decision::RefuseSender(id) => self.step_bulk(id, Event::SendFailed),
                Decision::RefuseReceiver(id) => {
                    tracing::debug!(link = ?id, "no memory to receive bulk data over TCP");
                    self.step_bulk(id, Event::ReceiveFailed);
                }
            }
        }
    }

    /// Checks that the memory budget counts exactly the sockets that exist.
    pub(in crate::transport::quic::direct) fn check_bulk_sockets(&self, check: &Check) {
        let admission = &self.bulk.admission;
        admission.check_invariants(check);
        let with = |has_socket: fn(&LinkBulk) -> bool| {
            let links = check.each(&self.links);
            links.filter_map(move |(id, link)| has_socket(link.bulk.as_deref()?).then_some(*id))
        };
        assert!(admission.senders().eq(with(|bulk| bulk.outgoing.is_some())), "{admission:?}");
        assert!(admission.receivers().eq(with(|bulk| bulk.incoming.is_some())), "{admission:?}");
    }

    /// Lets the peer open a control stream, which tells it that this node supports bulk data over
    /// TCP (TCP-07).
    fn enable_bulk(&mut self, id: LinkId) {
        let Some((link, conn)) = self.links.get_mut(&id).zip(self.engine.conn(id)) else { return };
        conn.set_max_concurrent_streams(Dir::Uni, VarInt::from_u32(1));
        link.bulk = Some(Box::new(LinkBulk {
            core: BulkCore::default(),
            waker: self.bulk.ready.waker(id),
            control: ControlStreams::default(),
            outgoing: None,
            incoming: None,
            queue: VecDeque::new(),
            shared_until: self.now,
            is_active: false,
        }));
        if let Some(port) = self.local.bulk_port(self.local.ip_of(conn, link.source)) {
            self.step_bulk(id, Event::OwnPort(port));
        }
    }

    fn measure(&mut self, id: LinkId) {
        if !self.open_control(id) {
            return;
        }
        let Some(conn) = self.engine.conn(id) else { return };
        let path = conn.stats().path;
        let min_rtt = conn.min_rtt();
        let event = Event::Measured { min_rtt, sent: path.sent_packets, lost: path.lost_packets };
        self.step_bulk(id, event);
    }

    fn open_sender(&mut self, id: LinkId, opening: Opening) -> Option<()> {
        let sender = self.links.get(&id)?.side;
        let secret = Secret::of(self.engine.conn(id)?, self.local.suite, sender, opening.number)?;
        let (connecting, port) = self.establish(id, opening.via, &secret)?;
        self.bulk_of(id)?.outgoing = Some(Outgoing::new(connecting, secret));
        self.bulk.writable.insert(id);
        if let Some(port) = port {
            self.step_bulk(id, Event::Listening(port));
        }
        Some(())
    }

    fn open_receiver(&mut self, id: LinkId, opening: Opening) -> Option<()> {
        let side = self.links.get(&id)?.side;
        let sender = if side == Side::Dialer { Side::Listener } else { Side::Dialer };
        let secret = Secret::of(self.engine.conn(id)?, self.local.suite, sender, opening.number)?;
        let (connecting, _) = self.establish(id, opening.via, &secret)?;
        let incoming = Incoming::new(connecting, secret, Arc::clone(&self.shared.buffers));
        self.bulk_of(id)?.incoming = Some(incoming);
        self.bulk.readable.insert(id);
        Some(())
    }

    /// Begins to establish a connection. Returns the port too if this end listens.
    fn establish(
        &mut self,
        id: LinkId,
        via: Via,
        secret: &Secret,
    ) -> Option<(Connecting, Option<u16>)> {
        let (link, conn) = self.links.get(&id).zip(self.engine.conn(id))?;
        let tcp = self.bulk.tcp.as_ref()?;
        Some(match via {
            Via::OwnPort(port) => (self.tcp.incoming()?.await_token(&secret.token), Some(port)),
            Via::PeerPort(port) => {
                let (addr, options) = target(conn, port);
                (handshake::send_token(tcp.connect(addr, options), secret.token), None)
            }
            Via::EphemeralPort => {
                let addr = SocketAddr::new(self.local.ip_of(conn, link.source), 0);
                let listener = tcp.listen(addr).inspect_err(log).ok()?;
                let port = listener.local_addr().ok()?.port();
                (handshake::await_token(listener, &secret.token), Some(port))
            }
        })
    }
}

/// Returns how to connect to a port at the address that a link's packets come from (INV-REACH-3).
fn target(conn: &Connection, port: u16) -> (SocketAddr, ConnectOptions) {
    let mut addr = conn.remote_address();
    addr.set_port(port);
    // A link that the peer dialled uses the address that the peer chose. An IPv6 scope is kept.
    let source = conn.local_ip().map(|ip| {
        let mut source = addr;
        source.set_ip(ip);
        source.set_port(0);
        source
    });
    (addr, ConnectOptions { source, ..ConnectOptions::default() })
}
