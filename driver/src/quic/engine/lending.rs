//! Connections that are lent to [`Helpers`] for the length of one call: those that shake hands, and those that move bulk
//! while others do.

use std::{collections::BTreeMap, sync::Arc, time::Instant as StdInstant};

use mosaik_proto::ids::LinkId;
use quinn_proto::ConnectionEvent;

use super::{Engine, helpers::Helpers, port::burst};

/// The helpers of an engine, and the packets that are put aside for them.
pub(super) struct Lending {
    helpers: Helpers,
    /// True while packets are sorted that are bulk from several senders.
    pub(super) bulk: bool,
    /// Packets of the present receive by their connections; empty between receives.
    pub(super) arrived: BTreeMap<LinkId, Vec<ConnectionEvent>>,
}

impl Engine {
    /// Lets the engine share its work with helpers.
    pub(in crate::quic) fn set_helpers(&mut self, helpers: Helpers) {
        self.lending = Some(Lending { helpers, bulk: false, arrived: BTreeMap::new() });
    }

    /// Has connections handle the packets that were put aside, side by side.
    pub(super) fn receive_in_parallel(&mut self) {
        let Some(lending) = self.lending.as_mut().filter(|lending| !lending.arrived.is_empty())
        else {
            return;
        };
        let arrived = std::mem::take(&mut lending.arrived).into_iter();
        let jobs = arrived.filter_map(|(id, packets)| Some((id, self.conns.remove(&id)?, packets)));
        let done = lending.helpers.map(jobs.collect(), |(id, mut conn, packets)| {
            packets.into_iter().for_each(|packet| conn.inner.handle_event(packet));
            (id, conn)
        });
        self.conns.extend(done);
    }

    /// Has busy connections send side by side, if there are several. Returns how many connections at the head of the
    /// queue have not had their turn.
    pub(super) fn send_in_parallel(&mut self, now: StdInstant) -> usize {
        let is_busy = |id: &LinkId| {
            self.conns.get(id).is_some_and(|conn| conn.busy && !self.ports[conn.port].is_full())
        };
        let several =
            self.unsent.len() > 1 && self.unsent.iter().copied().filter(is_busy).nth(1).is_some();
        let Some(lending) = self.lending.as_ref().filter(|_| several) else {
            return self.unsent.len();
        };
        let (busy, others): (Vec<_>, Vec<_>) = self.unsent.drain(..).partition(is_busy);
        self.unsent.extend(&others);
        let jobs = busy.into_iter().filter_map(|id| {
            let mut conn = self.conns.remove(&id)?;
            let port = &mut self.ports[conn.port];
            port.exchange(&mut conn);
            Some((id, conn, Arc::clone(&port.socket), now))
        });
        let done = lending.helpers.map(jobs.collect(), |(id, mut conn, socket, now)| {
            let sent = burst(&socket, &mut conn, now, &mut Vec::new());
            (id, conn, sent)
        });
        for (id, conn, sent) in done {
            let sent = self.ports[conn.port].after(sent);
            self.conns.insert(id, conn);
            self.on_sent(id, sent);
        }
        others.len()
    }
}
