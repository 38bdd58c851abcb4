//! Passes the node's keep-alive modes to the connections' timers, and reports their silences.

use mosaik_proto::{ids::LinkId, internal::tcp::watchdog, links::KeepAlive, time::Instant};

use super::Engine;

impl Engine {
    pub(in crate::transport::quic) fn set_keep_alive(&mut self, id: LinkId, mode: KeepAlive) {
        // A TCP connection is closed when it is silent (TCP-06), so its link keeps a short interval.
        let is_fixed = mode != KeepAlive::Challenged && self.tcp_remote(id).is_some();
        let mode = if is_fixed { KeepAlive::Default } else { mode };
        if let Some(timer) = self.conns.get_mut(&id).and_then(|conn| conn.keep_alive.as_mut()) {
            timer.set_mode(mode);
            self.touch(id);
        }
    }

    /// Pings a connection, and reports its next packet as the end of a silence.
    pub(in crate::transport::quic) fn probe(&mut self, id: LinkId) {
        if let Some(conn) = self.conns.get_mut(&id).filter(|conn| !conn.inner.is_closed()) {
            conn.probed = true;
            conn.inner.ping();
            self.touch(id);
        }
    }

    /// Records that the caller sends something that the peer has to acknowledge.
    pub(in crate::transport::quic) fn expect_response(&mut self, id: LinkId, now: Instant) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        if let Some(timer) = &mut conn.keep_alive {
            timer.on_written(now);
        }
        conn.watch(now, watchdog::Event::Sent);
    }

    /// Returns the next connection whose silence has begun (true) or ended (false).
    pub(in crate::transport::quic) fn next_silence(&mut self) -> Option<(LinkId, bool)> {
        self.silences.pop_front()
    }
}
