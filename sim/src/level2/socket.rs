//! The UDP socket of a simulated process, and the way of its packets through the world.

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
    kernel::{Due, State},
    packets::{Datagram, Mailbox, Paths},
    transport::SimTransport,
};
use crate::net::HostId;

/// The socket of a process. It holds the place of the process in the network until it is dropped.
pub(super) struct SimSocket(SimTransport);

impl SimSocket {
    pub(super) fn open(place: SimTransport) -> Self {
        let process = place.process;
        place.kernel.with(|state| {
            if let Some(packets) = &mut state.packets {
                let mailbox = Mailbox { process, arrived: VecDeque::new(), reader: None };
                packets.mailboxes.insert(process.host, mailbox);
            }
        });
        Self(place)
    }
}

impl AsyncUdpSocket for SimSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Always)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let SimTransport { kernel, process } = &self.0;
        kernel.with(|state| {
            if state.port(*process).is_some() {
                state.send_packets(process.host, transmit);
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
        let SimTransport { kernel, process } = &self.0;
        kernel.with(|state| {
            let mailboxes = state.packets.as_mut().map(|packets| &mut packets.mailboxes);
            let mailbox = mailboxes.and_then(|mailboxes| mailboxes.get_mut(&process.host));
            let Some(mailbox) = mailbox.filter(|mailbox| mailbox.process == *process) else {
                return Poll::Pending;
            };
            let count = mailbox.arrived.len().min(bufs.len());
            let arrived = mailbox.arrived.drain(..count);
            for (((from, data), buf), meta) in arrived.zip(bufs).zip(metas) {
                buf[..data.len()].copy_from_slice(&data);
                *meta = RecvMeta::default();
                (meta.addr, meta.len, meta.stride) = (from, data.len(), data.len());
            }
            if count == 0 {
                mailbox.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Ok(count))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        let SimTransport { kernel, process } = &self.0;
        Ok(kernel.with(|state| state.hosts[process.host.0].addr))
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
        f.debug_tuple("SimSocket").field(&self.0.process).finish()
    }
}

impl State {
    fn host_at(&self, addr: SocketAddr) -> Option<HostId> {
        self.hosts.iter().position(|host| host.addr.ip() == addr.ip()).map(HostId)
    }

    fn send_packets(&mut self, from: HostId, transmit: &Transmit<'_>) {
        let to = transmit.destination;
        let (home, Some(target)) = (self.hosts[from.0].addr, self.host_at(to)) else { return };
        let Some(packets) = &mut self.packets else { return };
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        for data in transmit.contents.chunks(size) {
            self.trace.bytes(
                &[from.0 as u64, target.0 as u64, data.len() as u64].map(u64::to_le_bytes).concat(),
            );
            let source = packets.seen(from, home, to);
            let Paths { twice_ppm, late_ppm, mtu, .. } = packets.paths;
            let lost = packets.rng.chance(self.net.options.loss_ppm);
            if lost || data.len() > mtu || self.net.is_cut(from, target) {
                continue;
            }
            let mut delay = self.net.flight(from, target);
            if packets.rng.chance(late_ppm) {
                delay *= 3;
            }
            let data = Bytes::copy_from_slice(data);
            let times = if packets.rng.chance(twice_ppm) { 2 } else { 1 };
            for time in 1..=times {
                let packet = Datagram { from: source, to, data: data.clone() };
                self.queue.push(self.now + delay * time, Due::Datagram(packet));
            }
        }
    }

    /// Hands a packet to the process that it is for, if the NAT there lets it in.
    pub(super) fn deliver(&mut self, packet: Datagram) {
        let Some(host) = self.host_at(packet.to) else { return };
        let Some(packets) = &mut self.packets else { return };
        if !packets.lets_in(host, self.hosts[host.0].addr, &packet) {
            return;
        }
        if let Some(mailbox) = packets.mailboxes.get_mut(&host) {
            mailbox.arrived.push_back((packet.from, packet.data));
            self.wakes.extend(mailbox.reader.take());
        }
    }
}

/// There is always room.
#[derive(Debug)]
struct Always;

impl UdpPoller for Always {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
