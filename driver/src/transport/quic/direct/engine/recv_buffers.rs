//! The receive buffers for UDP datagrams.

use std::{
    array,
    io::IoSliceMut,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::BytesMut;
use mosaik_proto::limits::TUNNEL_PACKET;
use quinn::{
    AsyncUdpSocket,
    udp::{BATCH_SIZE, RecvMeta},
};
use quinn_proto::EndpointConfig;

use super::{connection::BULK, endpoint::EndpointSocket};
use crate::transport::quic::{socket::ResilientSocket, udp};

/// The maximum size of a datagram, including one that the OS coalesced from several (GRO).
const DATAGRAM: usize = 64 * 1024;

/// The number of buffers in a small batch. It is used for sparse traffic, because each buffer takes
/// time to prepare, and for bulk data from one sender, so that the data is still in the CPU cache
/// when the application reads it.
const SMALL_BATCH: usize = if BATCH_SIZE < 4 { BATCH_SIZE } else { 4 };

/// The receive buffers that all sockets of an engine share. Memory is touched only when a packet is
/// written to it.
#[derive(Default)]
pub(super) struct RecvBuffers {
    buffer: Box<[u8]>,
    metas: Box<[RecvMeta]>,
    /// True if the next receive uses all buffers instead of a small batch.
    many: bool,
    /// The number of consecutive receives that may have left packets in a socket.
    pub(super) streak: u32,
    /// The size of the largest datagram whose data may not have been read.
    pub(super) largest: usize,
}

impl RecvBuffers {
    /// Allocates buffers for the largest coalesced datagrams that these sockets can return.
    pub(super) fn new(sockets: &[Arc<ResilientSocket>], config: &EndpointConfig) -> Self {
        let segments = sockets.iter().map(|socket| socket.max_receive_segments()).max();
        // A peer that resets the path of a tunnel forgets our limit.
        let largest = config.get_max_udp_payload_size().max(TUNNEL_PACKET.into()) as usize;
        Self {
            buffer: vec![0; (largest * segments.unwrap_or(1)).min(DATAGRAM) * BATCH_SIZE].into(),
            metas: vec![RecvMeta::default(); BATCH_SIZE].into(),
            streak: 0,
            largest: 0,
            many: false,
        }
    }

    /// Receives a batch and returns the number of filled buffers. Returns `None` if the socket is
    /// empty; it then wakes the engine when a packet arrives.
    pub(super) fn take_from(&mut self, port: &mut EndpointSocket) -> Option<usize> {
        let count =
            if self.many { self.take::<BATCH_SIZE>(port) } else { self.take::<SMALL_BATCH>(port) }?;
        self.many =
            count >= SMALL_BATCH && (!self.is_bulk(count) || self.is_bulk_of_several(count));
        Some(count)
    }

    fn take<const N: usize>(&mut self, port: &mut EndpointSocket) -> Option<usize> {
        let size = self.size();
        let mut rest = &mut *self.buffer;
        let mut slices: [_; N] = array::from_fn(|_| {
            let (slice, others) = std::mem::take(&mut rest).split_at_mut(size);
            rest = others;
            IoSliceMut::new(slice)
        });
        let mut cx = Context::from_waker(&port.waker);
        let mut poll = || port.socket.poll_recv(&mut cx, &mut slices, &mut self.metas[..N]);
        match if std::mem::take(&mut port.is_eager) { udp::eagerly(poll) } else { poll() } {
            Poll::Ready(Ok(count)) => {
                port.readiness.set_ready();
                Some(count)
            }
            // The socket wrapper hides transient errors, so this one is permanent.
            Poll::Ready(Err(_)) | Poll::Pending => None,
        }
    }

    /// Returns copies of the first `count` filled buffers. Each may hold several packets.
    pub(super) fn datagrams(&self, count: usize) -> impl Iterator<Item = (&RecvMeta, BytesMut)> {
        let buffers = self.buffer.chunks(self.size().max(1));
        let filled = self.metas.iter().zip(buffers).take(count);
        filled.map(|(meta, buffer)| (meta, BytesMut::from(&buffer[..meta.len])))
    }

    /// Returns true if the first `count` buffers hold bulk data from more than one sender.
    pub(super) fn is_bulk_of_several(&self, count: usize) -> bool {
        let metas = &self.metas[..count];
        metas.windows(2).any(|pair| pair[0].addr != pair[1].addr) && self.is_bulk(count)
    }

    /// Returns true if the first `count` buffers hold bulk data.
    pub(super) fn is_bulk(&self, count: usize) -> bool {
        self.metas[..count].iter().map(|meta| meta.len).sum::<usize>() >= 2 * BULK
    }

    fn size(&self) -> usize {
        self.buffer.len() / BATCH_SIZE
    }
}
