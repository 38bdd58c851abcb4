//! The UDP socket of a simulated process, and the routing of its packets.

use std::{
    collections::VecDeque,
    fmt,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use super::{
    packets::{Datagram, HEADER_BYTES, Mailbox, Paths},
    shared_state::{Due, Kernel, State},
    transport::SimTransport,
};
use crate::net::{HostId, Process};

/// The port of the spare socket, from which a node checks the reachability of peers.
const SPARE: u16 = 4_434;

/// A simulated UDP socket.
pub(super) struct SimSocket {
    kernel: Kernel,
    process: Process,
    /// The process's registration in the network. Only the main socket holds it.
    place: Option<SimTransport>,
}

impl SimSocket {
    /// Opens the main socket and the spare one.
    pub(super) fn open(place: SimTransport) -> [Self; 2] {
        let (kernel, process) = (place.kernel.clone(), place.process);
        [Some(place), None].map(|place| {
            kernel.with(|state| {
                if let Some(packets) = &mut state.packets {
                    let mailbox = Mailbox { process, arrived: VecDeque::new(), reader: None };
                    packets.mailboxes.insert((process.host, place.is_none()), mailbox);
                }
            });
            Self { kernel: kernel.clone(), process, place }
        })
    }

    fn addr(&self, state: &State) -> SocketAddr {
        let home = state.hosts[self.process.host.0].addr;
        if self.place.is_some() { home } else { SocketAddr::new(home.ip(), SPARE) }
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
                state.send_packets(process.host, self.addr(state), transmit);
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
        let Self { kernel, process, place } = self;
        kernel.with(|state| {
            let here = self.addr(state).ip();
            let mailboxes = state.packets.as_mut().map(|packets| &mut packets.mailboxes);
            let mailbox =
                mailboxes.and_then(|mailboxes| mailboxes.get_mut(&(process.host, place.is_none())));
            let Some(mailbox) = mailbox.filter(|mailbox| mailbox.process == *process) else {
                return Poll::Pending;
            };
            let count = mailbox.arrived.len().min(bufs.len());
            let arrived = mailbox.arrived.drain(..count);
            for (((from, data), buf), meta) in arrived.zip(bufs).zip(metas) {
                buf[..data.len()].copy_from_slice(&data);
                *meta = RecvMeta::default();
                (meta.addr, meta.len, meta.stride) = (from, data.len(), data.len());
                meta.dst_ip = Some(here);
            }
            if count == 0 {
                mailbox.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Ok(count))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.kernel.with(|state| self.addr(state)))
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
    fn host_at(&self, addr: SocketAddr) -> Option<HostId> {
        let placed = &self.packets.as_ref()?.placed;
        (0..self.hosts.len()).map(HostId).find(|host| match placed.get(host) {
            Some(Some(nat)) => nat.public == addr.ip(),
            _ => self.hosts[host.0].addr.ip() == addr.ip(),
        })
    }

    fn send_packets(&mut self, from: HostId, home: SocketAddr, transmit: &Transmit<'_>) {
        let to = transmit.destination;
        // A host cannot send from an address that it no longer has.
        let ours = transmit.src_ip.is_none_or(|ip| ip == home.ip());
        let Some(target) = self.host_at(to).filter(|_| ours) else { return };
        let Some(packets) = &mut self.packets else { return };
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        for data in transmit.contents.chunks(size) {
            self.trace.bytes(
                &[from.0 as u64, target.0 as u64, data.len() as u64].map(u64::to_le_bytes).concat(),
            );
            *packets.sent.entry(from).or_default() += data.len() as u64 + HEADER_BYTES;
            let source = match packets.placed.get_mut(&from) {
                Some(Some(nat)) => nat.out(home.port(), to, self.now),
                None if home.port() != SPARE => packets.seen(from, home, to),
                _ => home,
            };
            let Paths { twice_ppm, late_ppm, mtu, .. } = packets.paths;
            let lost = packets.rng.chance(self.net.options.loss_ppm);
            let blocked = packets.blocked.contains(&from) || packets.blocked.contains(&target);
            if lost || blocked || data.len() > mtu || self.net.is_cut(from, target) {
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
                let packet = Datagram { from: source, to, data: data.clone() };
                self.queue.push(self.now + queued + delay * time, Due::Datagram(packet));
            }
        }
    }

    /// Queues a packet at its destination socket, unless the destination's NAT drops it.
    pub(super) fn deliver(&mut self, packet: Datagram) {
        let Some(host) = self.host_at(packet.to) else { return };
        let Some(packets) = &mut self.packets else { return };
        let (home, port) = (self.hosts[host.0].addr, packet.to.port());
        let port = match packets.placed.get_mut(&host) {
            Some(Some(nat)) => nat.inward(port, packet.from, self.now),
            None if port != SPARE => packets.lets_in(host, home, &packet).then_some(home.port()),
            _ => Some(port),
        };
        let Some(port) = port.filter(|port| [home.port(), SPARE].contains(port)) else { return };
        if let Some(mailbox) = packets.mailboxes.get_mut(&(host, port == SPARE)) {
            mailbox.arrived.push_back((packet.from, packet.data));
            self.wakes.extend(mailbox.reader.take());
        }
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
