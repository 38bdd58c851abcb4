//! The state that all parts of discovery work on, and their access to it during one step.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    Catalog, Config, Env, Output, PeerEntryVersion,
    connect_reasons::{ConnectReason, Wants},
    connections::Connections,
    send_queue::SyncFrame,
    timer::Timer,
};
use crate::{
    core::Outbox,
    ids::{LinkId, PeerId},
    rng::Rng,
    support::paths::Paths,
    time::{Now, TimerQueue},
    wire::CloseCode,
};

/// The state that belongs to no single part.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) rng: Rng,
    pub(super) catalog: Catalog,
    pub(super) connections: Connections,
    pub(super) wants: Wants,
    pub(super) timers: TimerQueue<Timer>,
}

/// The environment, the action buffer and the [`Shared`] state during one step.
pub(super) struct Cx<'a> {
    pub(super) now: Now,
    pub(super) paths: &'a Paths,
    pub(super) out: &'a mut Outbox<Output>,
    pub(super) me: PeerId,
    pub(super) config: &'a Config,
    pub(super) rng: &'a mut Rng,
    pub(super) catalog: &'a mut Catalog,
    pub(super) connections: &'a mut Connections,
    pub(super) timers: &'a mut TimerQueue<Timer>,
    wants: &'a mut Wants,
}

impl<'a> Cx<'a> {
    pub(super) const fn new(
        shared: &'a mut Shared,
        env: Env<'a>,
        out: &'a mut Outbox<Output>,
    ) -> Self {
        let Shared { config, rng, catalog, connections, wants, timers } = shared;
        let Env { now, paths } = env;
        let me = catalog.local_id();
        Self { now, paths, out, me, config, rng, catalog, connections, timers, wants }
    }

    pub(super) fn visible_version(&self, peer: &PeerId) -> Option<PeerEntryVersion> {
        self.catalog.signed(peer).map(|entry| entry.update_version())
    }

    pub(super) fn is_armed(&self, timer: Timer) -> bool {
        self.timers.at(&timer).is_some()
    }

    /// Sets a timer to fire after `wait`, replacing its earlier deadline.
    pub(super) fn arm(&mut self, timer: Timer, wait: Duration) {
        self.timers.set(timer, Some(self.now.mono + wait));
    }

    pub(super) fn wants(&self, peer: &PeerId, why: ConnectReason) -> bool {
        self.wants.has(peer, why)
    }

    /// Adds a reason to be connected to a peer. `addrs` are tried besides those in its record.
    pub(super) fn want(&mut self, peer: PeerId, why: ConnectReason, addrs: Vec<SocketAddr>) {
        self.wants.add(peer, why, addrs, self.out);
    }

    pub(super) fn release(&mut self, peer: PeerId, why: ConnectReason) {
        self.wants.release(peer, why, self.out);
    }

    /// Queues a sync control frame, or closes the connection if too many are waiting.
    pub(super) fn mark(&mut self, link: LinkId, mark: SyncFrame) {
        let Some(queue) = self.connections.queue_mut(link) else { return };
        if queue.mark(mark) {
            self.connections.wake(link);
        } else {
            self.close(link, CloseCode::BUSY);
        }
    }

    /// Closes a connection. Nothing more is read from it or sent on it; `Disconnected` follows.
    pub(super) fn close(&mut self, link: LinkId, code: CloseCode) {
        self.out.push(Output::Close { link, code });
        if let Some(queue) = self.connections.queue_mut(link) {
            queue.clear();
            queue.closed = true;
        }
    }
}
