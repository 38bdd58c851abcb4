//! The control streams for bulk data: one unidirectional QUIC stream from each end of a link.

use std::collections::VecDeque;

use bytes::Bytes;
use mosaik_proto::{ids::LinkId, internal::tcp::bulk::Event, wire::CloseCode};
use quinn::{Dir, StreamId};

use crate::transport::quic::direct::{
    PolledDriver,
    engine::stream_io::{self, ReadState},
    flow_windows::{RESERVE, resume_below},
    scheduler::QUANTUM,
};

/// The frames that may wait for a peer that does not read them. A window of the smallest records
/// is a quarter of this.
const QUEUED_FRAMES: usize = 32 * 1024;

#[derive(Default)]
pub(super) struct ControlStreams {
    ours: Option<StreamId>,
    theirs: Option<StreamId>,
    /// The frames that QUIC has not accepted yet.
    pub(super) writes: VecDeque<Bytes>,
}

impl PolledDriver {
    /// Opens our control stream. Returns false if the peer does not allow one.
    pub(super) fn open_control(&mut self, id: LinkId) -> bool {
        let bulk = self.links.get_mut(&id).and_then(|link| link.bulk.as_mut());
        let Some((bulk, conn)) = bulk.zip(self.engine.conn(id)) else { return false };
        if bulk.control.ours.is_none()
            && let Some(stream) = conn.streams().open(Dir::Uni)
        {
            // A new stream is not closed, so this does not fail.
            let _ = conn.send_stream(stream).set_priority(1);
            bulk.control.ours = Some(stream);
        }
        bulk.control.ours.is_some()
    }

    /// Passes queued frames to QUIC.
    pub(in crate::transport::quic::direct) fn write_control(&mut self, id: LinkId) {
        let is_idle = self.bulk_of(id).is_none_or(|bulk| bulk.control.writes.is_empty());
        if is_idle || !self.open_control(id) {
            return self.check_control(id, true);
        }
        let Some((link, conn)) = self.links.get_mut(&id).zip(self.engine.conn(id)) else { return };
        let Some(control) = link.bulk.as_mut().map(|bulk| &mut bulk.control) else { return };
        // Records that are sent again must leave the reserve to heartbeats.
        let is_sparse = stream_io::fits(&control.writes, QUANTUM);
        conn.set_send_window(link.send_window + if is_sparse { RESERVE } else { 0 });
        let written = control.ours.map(|ours| stream_io::write(conn, ours, &mut control.writes));
        conn.set_send_window(resume_below(link.send_window));
        self.check_control(id, written.is_some_and(|written| written.is_ok()));
    }

    /// Accepts the peer's control stream, and handles its frames.
    pub(in crate::transport::quic::direct) fn read_control(&mut self, id: LinkId) {
        let bulk = self.links.get_mut(&id).and_then(|link| link.bulk.as_mut());
        let Some((bulk, conn)) = bulk.zip(self.engine.conn(id)) else { return };
        bulk.control.theirs = bulk.control.theirs.or_else(|| conn.streams().accept(Dir::Uni));
        let (Some(theirs), mut chunks) = (bulk.control.theirs, Vec::new()) else { return };
        let state = stream_io::read(conn, theirs, &mut chunks);
        chunks.into_iter().for_each(|chunk| self.step_bulk(id, Event::Control(chunk)));
        self.deliver_records(id);
        self.check_control(id, state == ReadState::Open);
    }

    /// Closes the link if the peer has ended a control stream, or does not read ours.
    fn check_control(&mut self, id: LinkId, is_open: bool) {
        if self.bulk_of(id).is_some_and(|it| !is_open || it.control.writes.len() > QUEUED_FRAMES) {
            self.close_for(id, CloseCode::PROTOCOL_VIOLATION);
        }
    }
}
