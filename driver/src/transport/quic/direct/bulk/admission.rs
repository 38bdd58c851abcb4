//! Executes the decisions on which links use TCP for bulk data, and opens their sockets.

use std::{collections::VecDeque, net::SocketAddr};

use mosaik_proto::{
    Core as _, Outbox,
    ids::{LinkId, Side},
    internal::{
        invariants::{Check, Invariants as _},
        tcp::bulk::{
            BulkCore, Event,
            admission::{Decision, Invitation, Path, Request},
        },
    },
};
use quinn::{Dir, VarInt};

use super::{
    LinkBulk, cipher::Secret, control::ControlStreams, incoming::Incoming, log, outgoing::Outgoing,
};
use crate::{
    runtime::tcp::ConnectOptions,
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
                Decision::Listen(id, number) => {
                    let event = self.listen(id, number).map_or(Event::SendFailed, Event::Listening);
                    self.step_bulk(id, event);
                }
                Decision::Connect(id, invitation) => {
                    if self.connect(id, invitation).is_none() {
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

    /// Listens on the local address of a link, and returns the port.
    fn listen(&mut self, id: LinkId, number: u32) -> Option<u16> {
        let (link, conn) = self.links.get_mut(&id).zip(self.engine.conn(id))?;
        let secret = Secret::of(conn, self.local.suite, link.side, number)?;
        let addr = SocketAddr::new(self.local.ip_of(conn, link.source), 0);
        let listener = self.bulk.tcp.as_ref()?.listen(addr).inspect_err(log).ok()?;
        let port = listener.local_addr().ok()?.port();
        link.bulk.as_mut()?.outgoing = Some(Outgoing::new(listener, secret));
        self.bulk.writable.insert(id);
        Some(port)
    }

    /// Connects to a port at the address that the link's packets come from (INV-REACH-3).
    fn connect(&mut self, id: LinkId, invitation: Invitation) -> Option<()> {
        let (link, conn) = self.links.get_mut(&id).zip(self.engine.conn(id))?;
        let sender = if link.side == Side::Dialer { Side::Listener } else { Side::Dialer };
        let secret = Secret::of(conn, self.local.suite, sender, invitation.number)?;
        let mut addr = conn.remote_address();
        addr.set_port(invitation.port);
        // A link that the peer dialled uses the address that the peer chose. An IPv6 scope is kept.
        let source = conn.local_ip().map(|ip| {
            let mut source = addr;
            source.set_ip(ip);
            source.set_port(0);
            source
        });
        let options = ConnectOptions { source, ..ConnectOptions::default() };
        let connecting = self.bulk.tcp.as_ref()?.connect_with(addr, options);
        link.bulk.as_mut()?.incoming = Some(Incoming::new(connecting, secret));
        self.bulk.readable.insert(id);
        Some(())
    }
}
