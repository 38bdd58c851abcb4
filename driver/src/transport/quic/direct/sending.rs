//! Moves the data of channels into QUIC's send buffer, in the order that the scheduler chooses.

use mosaik_proto::{
    ids::{ChannelId, LinkId},
    internal::tcp::bulk,
    node::Event,
};
use quinn::VarInt;
use quinn_proto::Connection;

use super::{
    PolledDriver,
    channel::{Channel, Phase},
    flow_windows::{RESERVE, resume_below, turn_bytes},
    scheduler::{Scheduler, State},
};
use crate::transport::quic::{close_reason::close_code, direct::engine::stream_io};

/// The outcome of a channel's turn.
enum Turn {
    /// The channel has left the front of the queue.
    Next,
    /// The send window is full.
    WindowFull,
}

impl PolledDriver {
    /// Sends a channel's pending data now if it may, and queues the channel otherwise.
    pub(super) fn send(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        let Some(link) = self.links.get_mut(&channel.link) else { return };
        let Some((conn, stream)) = self.engine.conn(channel.link).zip(channel.stream) else {
            return;
        };
        if channel.share.state != State::Idle {
            return;
        }
        if let Some(bulk) = &mut link.bulk
            && self.bulk.divert(
                channel.link,
                bulk,
                id,
                &mut channel.bulk,
                &channel.writes,
                self.now,
            )
        {
            return;
        }
        let sparse = prioritize(conn, channel, &link.scheduler);
        let first = link.scheduler.queue.is_empty();
        let mut written = Ok(0);
        if sparse || first {
            conn.set_send_window(link.send_window + if sparse { RESERVE } else { 0 });
            written = stream_io::write(conn, stream, &mut channel.writes);
            conn.set_send_window(resume_below(link.send_window));
        }
        link.scheduler.charge(&mut channel.share, written.unwrap_or(0));
        let (link_id, backlog) = (channel.link, !channel.writes.is_empty());
        if backlog {
            channel.share.state = State::Queued;
            link.scheduler.queue.push_back(id);
        }
        self.on_written(id, written);
        if backlog && first {
            self.serve_queue(link_id);
        }
    }

    /// Records that a channel's stream is writable again. The link is served after all its events,
    /// because quinn reports blocked streams only while its window has room.
    pub(super) fn on_writable(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        let Some(link) = self.links.get_mut(&channel.link) else { return };
        if channel.share.state == State::Blocked {
            // quinn reports the last blocked stream first, so this restores their order.
            channel.share.state = State::Queued;
            link.scheduler.queue.push_front(id);
        }
        self.channels.writable.insert(channel.link);
    }

    /// Gives the queued channels of a link their turns until its send window is full.
    pub(super) fn serve_queue(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id).filter(|link| !link.scheduler.queue.is_empty())
        else {
            return;
        };
        let Some(conn) = self.engine.conn(id) else { return };
        link.send_window = self.windows.send_window(id, conn, self.now);
        while matches!(self.take_turn(id), Some(Turn::Next)) {}
    }

    /// Lets the first channel in a link's queue send. Returns `None` if the queue is empty.
    fn take_turn(&mut self, link_id: LinkId) -> Option<Turn> {
        let (link, conn) = self.links.get_mut(&link_id).zip(self.engine.conn(link_id))?;
        let id = link.scheduler.queue.pop_front()?;
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return Some(Turn::Next) };
        if let Some(bulk) = &mut link.bulk
            && self.bulk.divert(link_id, bulk, id, &mut channel.bulk, &channel.writes, self.now)
        {
            (channel.share.state, channel.share.deficit) = (State::Idle, 0);
            return Some(Turn::Next);
        }
        prioritize(conn, channel, &link.scheduler);
        let (stream, share) = (channel.stream?, &mut channel.share);
        if share.deficit == 0 {
            share.deficit = turn_bytes(link.send_window) as usize;
        }
        let limit = if link.scheduler.queue.is_empty() { usize::MAX } else { share.deficit };
        conn.set_send_window(link.send_window);
        let mut written = stream_io::write_at_most(conn, stream, &mut channel.writes, limit);
        let refused = written.is_ok_and(|bytes| bytes < limit) && !channel.writes.is_empty();
        let mut window_full = false;
        if refused {
            // quinn does not say which limit was hit. One more byte passes only if it was ours.
            conn.set_send_window(u64::MAX);
            window_full = stream_io::write_at_most(conn, stream, &mut channel.writes, 1) == Ok(1);
            written = written.map(|bytes| bytes + usize::from(window_full));
        }
        conn.set_send_window(resume_below(link.send_window));
        let bytes = written.unwrap_or(0);
        link.scheduler.charge(share, bytes);
        share.deficit = share.deficit.saturating_sub(bytes);
        let mut turn = Turn::Next;
        if channel.writes.is_empty() || written.is_err() {
            (share.state, share.deficit) = (State::Idle, 0);
        } else if window_full {
            link.scheduler.queue.push_front(id);
            // A turn never ends on a full window, or the same channel would start another one.
            share.deficit = share.deficit.max(1);
            turn = Turn::WindowFull;
        } else if refused {
            share.state = State::Blocked;
        } else {
            link.scheduler.queue.push_back(id);
        }
        self.on_written(id, written);
        Some(turn)
    }

    /// Reports progress to the node, and ends a closed channel after its last byte.
    fn on_written(&mut self, id: ChannelId, written: Result<usize, VarInt>) {
        let Some(channel) = self.channels.by_id.get_mut(&id) else { return };
        let bytes = match written {
            Ok(bytes) => bytes,
            Err(code) => return self.stopped(id, close_code(code)),
        };
        channel.bulk.written += bytes as u64;
        self.shared.metrics.links.egress.increment(bytes as u64);
        if let Some(bytes) = channel.drain(bytes) {
            self.events.push_back(Event::Drained { channel: id, bytes });
            self.bulk.on_written(&channel.bulk, self.now);
            if channel.bulk.kind.may_use_tcp() {
                let link = channel.link;
                self.step_bulk(link, bulk::Event::Written(bytes));
            }
        } else if channel.phase == Phase::Ending && channel.writes.is_empty() {
            channel.phase = Phase::Settling;
            let stream = self.engine.conn(channel.link).zip(channel.stream);
            let finished = stream.is_some_and(|(conn, stream)| stream_io::finish(conn, stream));
            if !finished || !self.channels.settling.contains(&id) {
                self.forget_channel(id);
            }
        }
    }
}

/// Gives a channel's stream the higher priority if, and only if, the channel is sparse.
fn prioritize(conn: &mut Connection, channel: &mut Channel, scheduler: &Scheduler) -> bool {
    let sparse = stream_io::fits(&channel.writes, scheduler.allowance(&channel.share));
    if std::mem::replace(&mut channel.share.prioritized, sparse) != sparse
        && let Some(stream) = channel.stream
    {
        // A closed stream has no use for a priority.
        let _ = conn.send_stream(stream).set_priority(sparse.into());
    }
    sparse
}
