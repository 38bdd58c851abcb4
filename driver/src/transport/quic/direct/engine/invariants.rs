//! The invariants of the [`Engine`]: every connection gets its packets, its turns and its timer.

use std::collections::BTreeSet;

use mosaik_proto::{
    ids::LinkId,
    internal::invariants::{Check, Invariants},
};

use super::Engine;

impl Invariants for Engine {
    fn check_invariants(&self, check: &Check) {
        self.timers.check_invariants(check);
        let eventful: BTreeSet<_> = check.each(&self.eventful).collect();
        let waiting = self.ports.iter().flat_map(|port| &port.waiting);
        let unsent: BTreeSet<_> = check.each(self.unsent.iter().chain(waiting)).collect();

        let mut timers = 0;
        for (id, conn) in check.each(&self.conns) {
            assert_eq!(conn.eventful, eventful.contains(id), "{id:?} is queued for its events");
            assert_eq!(conn.unsent, unsent.contains(id), "{id:?} is queued to send");
            let receiver = self.ports[conn.port].link(conn.handle);
            assert_eq!(receiver == Some(*id), !conn.drained, "{id:?} gets its packets");
            // A connection's timer is set at the end of its turn to send.
            let has_timer = self.timers.at(id).is_some();
            assert!(has_timer || conn.unsent || conn.keep_alive.is_none(), "{id:?} has no timer");
            timers += usize::from(has_timer);
        }
        assert_eq!(self.timers.len(), timers, "the timers of connections");
    }
}

impl Engine {
    /// Returns true until a connection has drained and returned all its events.
    pub(in crate::transport::quic) fn contains(&self, id: LinkId) -> bool {
        self.conns.contains_key(&id)
    }
}
