//! The UDP socket of a simulated process, and the routing of its packets.

use std::{
    fmt,
    io::{self, ErrorKind, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use mosaik_driver::internal::PacketQueue;
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use super::{
    binding,
    packets::{Datagram, HEADER_BYTES, LOOPBACK_LATENCY, Mailbox, Packets, Paths},
    shared_state::{Due, Kernel, State},
    transport::SimTransport,
};
use crate::net::{HostId, Process};

/// A simulated UDP socket.
pub(super) struct SimSocket {
    kernel: Kernel,
    process: Process,
    bound: SocketAddr,
    /// The process's registration in the network. Only its first socket holds it.
    _place: Option<SimTransport>,
}

impl SimSocket {
    /// Binds a socket. The one that holds `place` determines the port of the host's address.
    pub(super) fn bind(
        kernel: &Kernel,
        process: Process,
        addr: SocketAddr,
        place: Option<SimTransport>,
    ) -> io::Result<Self> {
        let bound = kernel.with(|state| -> io::Result<_> {
            let bound = state.local_addr(process.host, addr)?;
            let mailbox = Mailbox { process, arrived: PacketQueue::new(usize::MAX) };
            binding::bind(&mut state.packets().mailboxes, process.host, bound, mailbox)?;
            if place.is_some() {
                state.hosts[process.host.0].addr.set_port(bound.port());
            }
            Ok(bound)
        })?;
        Ok(Self { kernel: kernel.clone(), process, bound, _place: place })
    }

    /// Returns the socket's queue, unless its process has ended.
    fn mailbox<'a>(&self, state: &'a mut State) -> Option<&'a mut Mailbox> {
        let mailbox = state.packets().mailboxes.get_mut(&(self.process.host, self.bound));
        mailbox.filter(|mailbox| mailbox.process == self.process)
    }
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        let mailbox = self.kernel.with(|state| {
            self.mailbox(state)?;
            state.packets().mailboxes.remove(&(self.process.host, self.bound))
        });
        drop(mailbox);
    }
}

impl AsyncUdpSocket for SimSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Always)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Self { kernel, process, .. } = self;
        kernel.with(|state| {
            if state.port(*process).is_some() {
                state.send_packets(process.host, self.bound, transmit);
            }
        });
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.kernel.with(|state| {
            let Some(mailbox) = self.mailbox(state) else { return Poll::Pending };
            mailbox.arrived.poll_recv(cx, bufs, metas).map(Ok)
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.bound)
    }

    fn max_transmit_segments(&self) -> usize {
        10
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

impl fmt::Debug for SimSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SimSocket").field(&self.process).finish()
    }
}

impl State {
    pub(super) fn packets(&mut self) -> &mut Packets {
        self.packets.as_mut().expect("`speak_quic` must be called first")
    }

    /// Checks that a host has this local address, and replaces port 0 with an ephemeral port.
    pub(super) fn local_addr(
        &mut self,
        host: HostId,
        mut addr: SocketAddr,
    ) -> io::Result<SocketAddr> {
        let ip = addr.ip();
        if !ip.is_unspecified() && !ip.is_loopback() && ip != self.hosts[host.0].addr.ip() {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        if addr.port() == 0 {
            addr.set_port(self.ephemeral_port());
        }
        Ok(addr)
    }

    pub(super) fn ephemeral_port(&mut self) -> u16 {
        (32_768 + self.number() % 30_000) as u16
    }

    /// Returns true if a host has a path to a socket that is bound to this address.
    pub(super) fn can_deliver(&mut self, from: HostId, to: SocketAddr) -> bool {
        let host = self.host_at(to).filter(|host| !self.net.is_cut(from, *host));
        host.is_some_and(|host| {
            binding::receiver(&mut self.packets().mailboxes, host, to).is_some()
        })
    }

    fn host_at(&self, addr: SocketAddr) -> Option<HostId> {
        let placed = &self.packets.as_ref()?.placed;
        (0..self.hosts.len()).map(HostId).find(|host| match placed.get(host) {
            Some(Some(nat)) => nat.public == addr.ip(),
            _ => self.hosts[host.0].addr.ip() == addr.ip(),
        })
    }

    fn send_packets(&mut self, from: HostId, bound: SocketAddr, transmit: &Transmit<'_>) {
        let to = transmit.destination;
        if to.ip().is_loopback() {
            return self.send_over_loopback(from, bound.port(), transmit);
        }
        let main = self.hosts[from.0].addr;
        let home = SocketAddr::new(main.ip(), bound.port());
        // A host cannot send from an address that it no longer has.
        let ours = transmit.src_ip.is_none_or(|ip| ip == home.ip())
            && (bound.ip().is_unspecified() || bound == home);
        let Some(target) = self.host_at(to).filter(|_| ours) else { return };
        let Some(packets) = &mut self.packets else { return };
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        for data in transmit.contents.chunks(size) {
            let record = [from.0 as u64, target.0 as u64, data.len() as u64].map(u64::to_le_bytes);
            self.trace.bytes(record.as_flattened());
            *packets.sent.entry(from).or_default() += data.len() as u64 + HEADER_BYTES;
            let source = match packets.placed.get_mut(&from) {
                Some(Some(nat)) => nat.out(home.port(), to, self.now),
                None if home == main => packets.seen(from, home, to),
                _ => home,
            };
            let Paths { twice_ppm, late_ppm, mtu, .. } = packets.paths;
            let lost = packets.rng.chance(self.net.options.loss_ppm);
            let blocked = packets.blocked.contains(&from) || packets.blocked.contains(&target);
            if lost || blocked || data.len() > mtu || self.net.is_cut(from, target) {
                continue;
            }
            let firewall = packets.limited.get_mut(&target);
            if firewall.is_some_and(|firewall| !firewall.lets_in(source, data.len(), self.now)) {
                continue;
            }
            let Some(queued) = packets.enqueue((from, target), data.len(), self.now) else {
                continue;
            };
            let mut delay = self.net.flight(from, target);

            if packets.rng.chance(late_ppm) {
                delay *= 3;
            }
            let data = Bytes::copy_from_slice(data);
            let times = if packets.rng.chance(twice_ppm) { 2 } else { 1 };
            for time in 1..=times {
                let packet = Datagram { from: source, to, within: None, data: data.clone() };
                self.queue.push(self.now + queued + delay * time, Due::Datagram(packet));
            }
        }
    }

    fn send_over_loopback(&mut self, host: HostId, port: u16, transmit: &Transmit<'_>) {
        let to = transmit.destination;
        let from = SocketAddr::new(to.ip(), port);
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        for data in transmit.contents.chunks(size).map(Bytes::copy_from_slice) {
            self.trace.bytes(&data.len().to_le_bytes());
            let packet = Datagram { from, to, within: Some(host), data };
            self.queue.push(self.now + LOOPBACK_LATENCY, Due::Datagram(packet));
        }
    }

    /// Queues a packet at its destination socket, unless the destination's NAT drops it.
    pub(super) fn deliver(&mut self, packet: Datagram) {
        let local = packet.within.map(|host| (host, packet.to));
        let Some((host, to)) = local.or_else(|| self.route_inward(&packet)) else { return };
        if let Some(mailbox) = binding::receiver(&mut self.packets().mailboxes, host, to) {
            let reader = mailbox.arrived.push(packet.from, Some(to.ip()), packet.data);
            self.wakes.extend(reader);
        }
    }

    /// Returns the host and the local address at which a packet arrives after the host's NAT.
    fn route_inward(&mut self, packet: &Datagram) -> Option<(HostId, SocketAddr)> {
        let host = self.host_at(packet.to)?;
        let home = self.hosts[host.0].addr;
        let packets = self.packets.as_mut()?;
        let port = match packets.placed.get_mut(&host) {
            Some(Some(nat)) => nat.inward(packet.to.port(), packet.from, self.now)?,
            None => match packets.lets_in(host, home, packet) {
                true => home.port(),
                // The default NAT leaves the host's other sockets alone.
                false => packet.to.port(),
            },
            Some(None) => packet.to.port(),
        };
        Some((host, SocketAddr::new(home.ip(), port)))
    }
}

/// A poller that always reports the socket as writable.
#[derive(Debug)]
struct Always;

impl UdpPoller for Always {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
