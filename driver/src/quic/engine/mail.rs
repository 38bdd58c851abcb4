//! The buffers into which sockets write what arrived.

use std::{
    array,
    io::IoSliceMut,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::BytesMut;
use quinn::{
    AsyncUdpSocket,
    udp::{BATCH_SIZE, RecvMeta},
};
use quinn_proto::EndpointConfig;

use super::{conn::BULK, port::Port};
use crate::quic::socket::Tolerant;

/// Bytes of the largest datagram, also of one that the system has joined from several.
const DATAGRAM: usize = 64 * 1024;

/// Buffers for a receive where packets come alone, because each buffer costs time to prepare; also for the bulk of one
/// sender, which then is still in the processor's cache when the application reads it.
const FEW: usize = if BATCH_SIZE < 4 { BATCH_SIZE } else { 4 };

/// Buffers for one receive, which all sockets of an engine share. Memory that no packet reaches is never touched.
#[derive(Default)]
pub(super) struct Mail {
    buffer: Box<[u8]>,
    metas: Box<[RecvMeta]>,
    /// True if the next receive gets all buffers.
    many: bool,
    /// Receives in a row that found packets.
    pub(super) streak: u32,
}

impl Mail {
    /// Buffers for the largest packets that these sockets may join.
    pub(super) fn new(sockets: &[Arc<Tolerant>], config: &EndpointConfig) -> Self {
        let segments = sockets.iter().map(|socket| socket.max_receive_segments()).max();
        let largest = config.get_max_udp_payload_size() as usize;
        Self {
            buffer: vec![0; (largest * segments.unwrap_or(1)).min(DATAGRAM) * BATCH_SIZE].into(),
            metas: vec![RecvMeta::default(); BATCH_SIZE].into(),
            streak: 0,
            many: false,
        }
    }

    /// Takes what a socket has. `None` if it has nothing: then it rings when it does.
    pub(super) fn take_from(&mut self, port: &mut Port) -> Option<usize> {
        let count = if self.many { self.take::<BATCH_SIZE>(port) } else { self.take::<FEW>(port) }?;
        self.many = count >= FEW && (!self.is_bulk(count) || self.is_bulk_of_several(count));
        Some(count)
    }

    fn take<const N: usize>(&mut self, port: &mut Port) -> Option<usize> {
        let size = self.size();
        let mut rest = &mut *self.buffer;
        let mut slices: [_; N] = array::from_fn(|_| {
            let (slice, others) = std::mem::take(&mut rest).split_at_mut(size);
            rest = others;
            IoSliceMut::new(slice)
        });
        let mut cx = Context::from_waker(&port.waker);
        match port.socket.poll_recv(&mut cx, &mut slices, &mut self.metas[..N]) {
            Poll::Ready(Ok(count)) => {
                port.bell.ring_again();
                Some(count)
            }
            // The socket hides its errors, so this is one that will not go away.
            Poll::Ready(Err(_)) | Poll::Pending => None,
        }
    }

    /// The first `count` buffers as they were filled; each may hold several packets.
    pub(super) fn letters(&self, count: usize) -> impl Iterator<Item = (&RecvMeta, BytesMut)> {
        let buffers = self.buffer.chunks(self.size().max(1));
        let filled = self.metas.iter().zip(buffers).take(count);
        filled.map(|(meta, buffer)| (meta, BytesMut::from(&buffer[..meta.len])))
    }

    /// True if the first `count` buffers hold bulk, and not all of one sender.
    pub(super) fn is_bulk_of_several(&self, count: usize) -> bool {
        let metas = &self.metas[..count];
        metas.windows(2).any(|pair| pair[0].addr != pair[1].addr) && self.is_bulk(count)
    }

    fn is_bulk(&self, count: usize) -> bool {
        self.metas[..count].iter().map(|meta| meta.len).sum::<usize>() >= 2 * BULK
    }

    fn size(&self) -> usize {
        self.buffer.len() / BATCH_SIZE
    }
}
