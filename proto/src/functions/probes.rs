//! Failure detection for the nodes of handlers, faster than the connection timeout (FUN-15).
//!
//! A probe is a call to a function that no node serves, so every version refuses it at once. Probes
//! have their own channel, where they do not wait behind a large request. They are counted rather
//! than timed, so a stall of this node never makes it suspect another.

use super::{
    Output, Report,
    context::{Cx, Timer},
    frames::{self, Call, Options},
};
use crate::{
    ids::{ChannelId, LinkId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
    wire::{self, CloseCode, Head, header},
};

/// The nodes at which calls are pending or were recently, and their probes.
#[derive(Debug, Default)]
pub(super) struct Probes {
    watched: SortedMap<PeerId, Watch>,
    by_channel: SortedMap<ChannelId, PeerId>,
    by_link: SortedMap<LinkId, PeerId>,
}

/// The state of one watched node. Its timer runs for as long as this exists.
#[derive(Debug, Default)]
struct Watch {
    /// The attempts that wait for this node.
    pending: u32,
    /// When the node last showed that it is alive, or when the watch began.
    heard: Instant,
    /// The probes since then.
    unanswered: u32,
    /// The probes written since the last response. Unlike `unanswered`, a packet does not reset it.
    written: u32,
    silent: bool,
    channel: Option<(LinkId, ChannelId)>,
}

impl Probes {
    /// Returns `true` if a node has left its probes unanswered, and has not responded since.
    pub(super) fn is_silent(&self, peer: &PeerId) -> bool {
        self.watched.get(peer).is_some_and(|watch| watch.silent)
    }

    /// Returns `true` if a node is silent, and has been for long enough to give up its uploads.
    pub(super) fn is_overdue(&self, peer: &PeerId) -> bool {
        let watch = self.watched.get(peer);
        watch.is_some_and(|watch| watch.silent && watch.written > limits::CALL_UPLOAD_PROBES)
    }

    /// Records that an attempt waits for a node.
    pub(super) fn watch(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let watch = self.watched.entry(peer).or_insert_with(|| {
            let first = cx.now() + limits::CALL_LIVENESS_INTERVAL;
            cx.shared.timers.set(Timer::Liveness(peer), Some(first));
            Watch { heard: cx.now(), ..Watch::default() }
        });
        watch.pending += 1;
    }

    /// Records the end of an attempt. The timer ends the watch, so a busy caller never restarts it.
    pub(super) fn unwatch(&mut self, peer: &PeerId) {
        if let Some(watch) = self.watched.get_mut(peer) {
            watch.pending = watch.pending.saturating_sub(1);
        }
    }

    /// Records a response of any kind. Returns `true` if it ends a silence.
    pub(super) fn on_response(&mut self, peer: &PeerId, now: Instant) -> bool {
        let Some(watch) = self.watched.get_mut(peer) else { return false };
        (watch.heard, watch.unanswered, watch.written) = (now, 0, 0);
        core::mem::take(&mut watch.silent)
    }

    /// Records a packet on a probed link, whose response may be stuck in the queue of a slow path.
    /// It does not end a silence, because a node that receives nothing still sends packets.
    pub(super) fn on_packet(&mut self, link: LinkId, now: Instant) {
        if let Some(watch) = self.by_link.get(&link).and_then(|peer| self.watched.get_mut(peer)) {
            (watch.heard, watch.unanswered) = (now, 0);
        }
    }

    /// Returns the node that is probed on this channel.
    pub(super) fn peer_of(&self, channel: ChannelId) -> Option<PeerId> {
        self.by_channel.get(&channel).copied()
    }

    /// Returns the channel on which a node is probed.
    pub(super) fn channel_to(&self, peer: &PeerId) -> Option<ChannelId> {
        self.watched.get(peer)?.channel.map(|(_, channel)| channel)
    }

    /// Forgets the probe channel to a node, and returns its id.
    pub(super) fn forget_channel(&mut self, peer: &PeerId) -> Option<ChannelId> {
        let (link, channel) = self.watched.get_mut(peer)?.channel.take()?;
        self.by_link.remove(&link);
        self.by_channel.remove(&channel);
        Some(channel)
    }

    /// Handles a node's timer: ends the watch, waits, or sends a probe.
    pub(super) fn on_timeout(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(watch) = self.watched.get_mut(&peer) else { return };
        let (path, now) = (cx.env.paths.get(&peer), cx.now());
        // A probe outlives its call, so that calls with short timeouts also find a dead node.
        let needed = watch.pending > 0 || watch.unanswered > 0 || watch.silent;
        let Some(path) = path.filter(|_| needed) else {
            if let Some(channel) = self.forget_channel(&peer) {
                cx.out.push(Output::Close(channel, CloseCode::SUCCESS));
            }
            self.watched.remove(&peer);
            return;
        };
        // A pause of either node inflates the smoothed round-trip time, so its excess is capped.
        let least = cx.env.paths.min_rtt(&peer).unwrap_or(path.rtt);
        let rtt = path.rtt.min(least.saturating_add(limits::CALL_LIVENESS_QUEUEING));
        let interval = limits::CALL_LIVENESS_INTERVAL.saturating_add(rtt.saturating_mul(2));
        if watch.unanswered == 0 && now < watch.heard + interval {
            return cx.shared.timers.set(Timer::Liveness(peer), Some(watch.heard + interval));
        }
        cx.shared.timers.set(Timer::Liveness(peer), Some(now + interval));
        watch.silent |= watch.unanswered >= limits::CALL_LIVENESS_PROBES;
        watch.unanswered = watch.unanswered.saturating_add(1);
        let (link, channel) = *watch.channel.get_or_insert_with(|| {
            let channel = cx.open(path.link);
            self.by_link.insert(path.link, peer);
            self.by_channel.insert(channel, peer);
            (path.link, channel)
        });
        cx.report(Report::Probing(link));
        if watch.written < limits::CALL_LIVENESS_BACKLOG {
            watch.written += 1;
            write_probe(channel, cx);
        }
    }
}

/// Sends a probe. The handler keeps no state for a refused call, so the number can repeat.
pub(super) fn write_probe(channel: ChannelId, cx: &mut Cx<'_>) {
    let (function, options) = (frames::PROBE_FUNCTION, Options::default());
    let call = Call { number: 1, function, left: 0, key: None, size: 0, span: None, options };
    let body = wire::encode(&call);
    let head = Head::new().with(&header(frames::CALL, body.len() as u32));
    cx.out.push(Output::Write(channel, head, body));
}
