//! Cuts the bytes of channels into records, and merges received records back into them (TCP-10).

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    internal::{
        RECEIVE_BUFFER_BYTES,
        tcp::bulk::{ChannelKind, Event, Position},
    },
    limits,
    node::Event as NodeEvent,
    time::Instant,
    wire::{CloseCode, Head},
};
use quinn::{StreamId, VarInt};

use super::{Bulk, LinkBulk};
use crate::transport::quic::direct::{PolledDriver, engine::stream_io, scheduler::QUANTUM};

/// The size from which a record ends with its current frame.
const RECORD_BYTES: usize = 40 * 1024;
/// How long after another channel's record bonds keep off TCP. It outlasts the detection of a stall.
const SHARED_TIME: Duration = Duration::from_millis(250);

/// What a channel has sent and received on its QUIC stream, and as records.
#[derive(Debug, Default)]
pub(in crate::transport::quic::direct) struct ChannelBulk {
    pub(in crate::transport::quic::direct) kind: ChannelKind,
    /// The bytes written to and read from the QUIC stream.
    pub(in crate::transport::quic::direct) written: u64,
    pub(in crate::transport::quic::direct) read: u64,
    /// The number of records that the peer has not acknowledged.
    unacked: u32,
    /// The number of small records that were sent after the last large one.
    small_run: u32,
    /// True while the channel is in the link's queue for TCP.
    is_queued: bool,
    /// True once a record was sent or received. Small writes are then mostly flow control.
    has_records: bool,
}

impl ChannelBulk {
    const fn on_record_sent(&mut self, bytes: usize) {
        self.unacked += 1;
        self.small_run = if bytes > QUANTUM { 0 } else { self.small_run.saturating_add(1) };
        self.has_records = true;
    }
}

impl Bulk {
    /// Returns true if a channel must not write to its QUIC stream now. It is then queued for TCP,
    /// or continues when its records are acknowledged.
    pub(in crate::transport::quic::direct) fn divert(
        &mut self,
        link: LinkId,
        bulk: &mut LinkBulk,
        id: ChannelId,
        channel: &mut ChannelBulk,
        writes: &VecDeque<Bytes>,
        now: Instant,
    ) -> bool {
        // TCP-09: on UDP, a bond has priority over streams. Its small messages follow only large
        // records, or one of those would keep a steadily written group on TCP.
        let (is_allowed, follows_record) = match channel.kind {
            ChannelKind::Raft => (bulk.shared_until <= now, channel.unacked > channel.small_run),
            kind => (kind.may_use_tcp(), channel.unacked > 0),
        };
        // The peer learns of a channel from its QUIC stream, so that has the first bytes.
        let is_wanted = bulk.core.is_sending()
            && is_allowed
            && channel.written > 0
            && (follows_record && !writes.is_empty() || !stream_io::fits(writes, QUANTUM));
        if is_wanted && !std::mem::replace(&mut channel.is_queued, true) {
            bulk.queue.push_back(id);
            self.writable.insert(link);
        }
        channel.is_queued || channel.unacked > 0
    }

    /// Records that a channel has read from its QUIC stream.
    pub(in crate::transport::quic::direct) const fn on_read(&mut self, channel: &ChannelBulk) {
        if !channel.has_records {
            self.turns.on_message_received();
        }
    }

    /// Records that a channel has written to its QUIC stream.
    pub(in crate::transport::quic::direct) fn on_written(
        &mut self,
        channel: &ChannelBulk,
        now: Instant,
    ) {
        if !channel.has_records || channel.kind == ChannelKind::Raft {
            self.turns.on_message(channel.kind, now);
        }
    }
}

impl LinkBulk {
    /// Returns true if a record waits for earlier bytes of its channel.
    pub(in crate::transport::quic::direct) fn is_waiting(&self) -> bool {
        self.core.next_record().is_some()
    }
}

impl PolledDriver {
    /// Lets the queued channels of a link send a record each in turn, until they reach `limit` bytes.
    /// Returns the bytes sent.
    pub(super) fn fill_records(&mut self, link: LinkId, limit: usize) -> usize {
        let mut total = 0;
        while total < limit
            && let Some(bulk) = self.bulk_of(link).filter(|bulk| bulk.core.can_send())
            && let Some(id) = bulk.queue.pop_front()
        {
            let Some(channel) = self.channels.by_id.get_mut(&id) else { continue };
            channel.bulk.is_queued = false;
            let (chunks, bytes) = take_record(&mut channel.writes);
            if let Some(stream) = channel.stream.filter(|_| bytes > 0) {
                let position = Position::new(stream.into(), channel.bulk.written);
                channel.bulk.on_record_sent(bytes);
                let is_bond = channel.bulk.kind == ChannelKind::Raft;
                self.bulk.turns.on_sent(self.now);
                total += bytes;
                let drained = channel.drain(bytes);
                self.events.extend(drained.map(|bytes| NodeEvent::Drained { channel: id, bytes }));
                self.shared.metrics.links.egress.increment(bytes as u64);
                self.shared.metrics.links.bulk_bytes.increment(bytes as u64);
                let now = self.now;
                if let Some(bulk) = self.bulk_of(link).filter(|_| !is_bond) {
                    bulk.shared_until = now + SHARED_TIME;
                }
                self.step_bulk(link, Event::Send(position, chunks));
            }
            self.send(id);
        }
        total
    }

    pub(super) fn on_record_acknowledged(&mut self, link: LinkId, stream: u64) {
        if self.bulk_of(link).is_some_and(|bulk| !bulk.queue.is_empty()) {
            self.bulk.writable.insert(link);
        }
        let Some(id) = stream_id(stream).and_then(|it| self.channel_of(link, it)) else { return };
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        channel.bulk.unacked -= 1;
        if channel.bulk.unacked == 0 {
            self.send(id);
        }
    }

    /// Returns the channels that were queued for TCP to their QUIC streams.
    pub(super) fn return_channels(&mut self, link: LinkId) {
        let queue = self.bulk_of(link).map(|bulk| std::mem::take(&mut bulk.queue));
        for id in queue.into_iter().flatten() {
            if let Some(channel) = self.channels.by_id.get_mut(&id) {
                channel.bulk.is_queued = false;
                self.send(id);
            }
        }
    }

    /// Passes records to their channels, until one has to wait for its QUIC stream.
    pub(super) fn deliver_records(&mut self, id: LinkId) {
        while let Some(link) = self.links.get(&id)
            && let Some((position, data)) = link.bulk.as_ref().and_then(|it| it.core.next_record())
        {
            let stream = stream_id(position.stream);
            let Some(stream) = stream.filter(|stream| link.has_seen(*stream)) else { return };
            // The records of a channel that has closed are dropped.
            if let Some(channel) = link.channels.get(&stream).copied()
                && let Some(state) = self.channels.by_id.get_mut(&channel).filter(|it| it.is_open())
            {
                if state.bulk.read < position.offset {
                    return;
                } else if state.bulk.read > position.offset {
                    return self.close_for(id, CloseCode::PROTOCOL_VIOLATION);
                }
                self.shared.metrics.links.ingress.increment(data.len() as u64);
                state.bulk.has_records = true;
                self.bulk.turns.on_received(self.now);
                // A log keeps its entries, and each would keep a whole receive buffer alive.
                let is_kept = state.bulk.kind == ChannelKind::Raft;
                let data = if is_kept { Bytes::copy_from_slice(data) } else { data.clone() };
                self.channels.chunks.push(data);
                let buffer_bytes = if is_kept { 0 } else { RECEIVE_BUFFER_BYTES };
                let chunks = state.arrived(&mut self.channels.chunks, buffer_bytes, false);
                self.events.extend(chunks.map(|chunk| NodeEvent::Data { channel, chunk }));
            }
            self.step_bulk(id, Event::Delivered);
        }
    }
}

fn stream_id(stream: u64) -> Option<StreamId> {
    VarInt::from_u64(stream).ok().map(StreamId::from)
}

/// Removes the data of one record, and returns it with its size. It ends with a frame if it can,
/// because the receiver copies a frame that is split.
fn take_record(writes: &mut VecDeque<Bytes>) -> (Vec<Bytes>, usize) {
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    while let Some(next) = writes.front_mut() {
        let chunk = next.split_to(next.len().min(limits::BULK_RECORD - bytes));
        writes.pop_front_if(|rest| rest.is_empty());
        bytes += chunk.len();
        let may_be_head = chunk.len() <= Head::CAPACITY;
        chunks.push(chunk);
        if bytes == limits::BULK_RECORD || bytes >= RECORD_BYTES && !may_be_head {
            break;
        }
    }
    (chunks, bytes)
}
