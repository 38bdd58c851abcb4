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

use super::port::Port;
use crate::quic::socket::Tolerant;

/// Buffers for one receive, which all sockets of an engine share. Memory that no packet reaches is never touched.
#[derive(Default)]
pub(super) struct Mail {
    buffer: Box<[u8]>,
    metas: Box<[RecvMeta]>,
    /// Receives in a row that found packets.
    pub(super) streak: u32,
}

impl Mail {
    /// Buffers for the largest packets that these sockets may join.
    pub(super) fn new(sockets: &[Arc<Tolerant>], config: &EndpointConfig) -> Self {
        let segments = sockets.iter().map(|socket| socket.max_receive_segments()).max();
        let largest = config.get_max_udp_payload_size().min(64 * 1024) as usize;
        Self {
            buffer: vec![0; largest * segments.unwrap_or(1) * BATCH_SIZE].into(),
            metas: vec![RecvMeta::default(); BATCH_SIZE].into(),
            streak: 0,
        }
    }

    /// Takes what a socket has. `None` if it has nothing: then it rings when it does.
    pub(super) fn take_from(&mut self, port: &mut Port) -> Option<usize> {
        let size = self.size();
        let mut rest = &mut *self.buffer;
        let mut slices: [_; BATCH_SIZE] = array::from_fn(|_| {
            let (slice, others) = std::mem::take(&mut rest).split_at_mut(size);
            rest = others;
            IoSliceMut::new(slice)
        });
        let mut cx = Context::from_waker(&port.waker);
        match port.socket.poll_recv(&mut cx, &mut slices, &mut self.metas) {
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

    fn size(&self) -> usize {
        self.buffer.len() / BATCH_SIZE
    }
}
