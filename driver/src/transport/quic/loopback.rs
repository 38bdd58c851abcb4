//! An in-memory replacement for the loopback interface, for hosts where it is down.
//!
//! In a new network namespace (`unshare -n`), `lo` is down and even 127.0.0.1 is unreachable. If
//! that is the case when a socket is bound, its packets to 127.0.0.1 are passed in memory, so nodes
//! in one process can still connect. Like UDP, this path drops packets when its queue is full. It
//! is invisible to the layers above the socket.

use std::{
    io::IoSliceMut,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock, Mutex, Weak},
    task::{Context, Poll},
};

use bytes::Bytes;
use mosaik_proto::internal::sorted::SortedMap;
use quinn::udp::{RecvMeta, Transmit};

use super::{packet_queue::PacketQueue, route_check::has_route};
use crate::sync::watch::lock;

/// The maximum number of packets queued for one socket. Further packets are dropped.
const PACKETS: usize = 1_024;

static SOCKETS: LazyLock<Mutex<SortedMap<u16, Weak<Mailbox>>>> = LazyLock::new(Mutex::default);

/// The in-memory receive queue of one socket.
#[derive(Debug)]
pub(super) struct Mailbox {
    port: u16,
    packets: Mutex<PacketQueue>,
}

/// Creates a receive queue for a socket bound to `local`, if the host's IPv4 loopback is down.
pub(super) fn mailbox(local: SocketAddr) -> Option<Arc<Mailbox>> {
    let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let ours = local.ip().is_unspecified() || local.ip() == ip;
    if !local.is_ipv4()
        || !ours
        || has_route((Ipv4Addr::UNSPECIFIED, 0).into(), (ip, local.port()).into())
    {
        return None;
    }
    let mailbox =
        Arc::new(Mailbox { port: local.port(), packets: Mutex::new(PacketQueue::new(PACKETS)) });
    lock(&SOCKETS).insert(local.port(), Arc::downgrade(&mailbox));
    Some(mailbox)
}

/// Returns true if packets to this address are delivered in memory.
pub(super) fn reaches(remote: SocketAddr) -> bool {
    of(remote).is_some()
}

fn of(remote: SocketAddr) -> Option<Arc<Mailbox>> {
    let local = remote.ip() == IpAddr::V4(Ipv4Addr::LOCALHOST);
    if local { lock(&SOCKETS).get(&remote.port())?.upgrade() } else { None }
}

impl Mailbox {
    /// Delivers a packet in memory. Returns false if its destination is not a socket of this
    /// process.
    pub(super) fn send(&self, transmit: &Transmit<'_>) -> bool {
        let Some(to) = of(transmit.destination) else { return false };
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, self.port));
        let size = transmit.segment_size.unwrap_or(transmit.contents.len()).max(1);
        for data in transmit.contents.chunks(size) {
            let reader = lock(&to.packets).push(from, None, Bytes::copy_from_slice(data));
            if let Some(reader) = reader {
                reader.wake();
            }
        }
        true
    }

    /// Receives queued packets, or returns `Pending` if there are none.
    pub(super) fn poll_recv(
        &self,
        cx: &Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<usize> {
        lock(&self.packets).poll_recv(cx, bufs, meta)
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        let mut sockets = lock(&SOCKETS);
        if sockets.get(&self.port).is_some_and(|known| known.strong_count() == 0) {
            sockets.remove(&self.port);
        }
    }
}
