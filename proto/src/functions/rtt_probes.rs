//! Measures round-trip times for rankings (PREF-07).
//!
//! The transport's estimate does not serve: an idle connection updates it rarely, and delayed
//! acknowledgements hide that a path has become shorter. A liveness probe is answered at once.

use super::{
    Output,
    context::{Cx, Timer},
    probes::write_probe,
};
use crate::{
    ids::{ChannelId, LinkId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
    wire::CloseCode,
};

/// The peers that were measured recently, each on a channel of its own.
#[derive(Debug, Default)]
pub(super) struct RttProbes {
    by_peer: SortedMap<PeerId, ProbeChannel>,
    by_channel: SortedMap<ChannelId, PeerId>,
}

#[derive(Debug)]
struct ProbeChannel {
    link: LinkId,
    channel: ChannelId,
    /// When the unanswered probe was sent.
    sent: Option<Instant>,
}

impl RttProbes {
    /// Probes a connected peer, unless a probe is on its way.
    pub(super) fn measure(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(link) = cx.link(&peer) else { return };
        let probes = self.by_peer.entry(peer).or_insert_with(|| {
            let channel = cx.open(link);
            self.by_channel.insert(channel, peer);
            ProbeChannel { link, channel, sent: None }
        });
        if probes.sent.is_none() {
            probes.sent = Some(cx.now());
            write_probe(probes.channel, cx);
        }
        let idle_at = cx.now() + limits::RTT_PROBE_IDLE;
        cx.shared.timers.set(Timer::RttProbesIdle(peer), Some(idle_at));
    }

    /// Handles data on any channel. On a probe channel, it is the response.
    pub(super) fn on_data(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        let Some(peer) = self.by_channel.get(&channel) else { return };
        if let Some(probes) = self.by_peer.get_mut(peer)
            && let Some(sent) = probes.sent.take()
        {
            cx.out.push(Output::Measured(probes.link, cx.env.now.mono.since(sent)));
        }
    }

    pub(super) fn on_channel_down(&mut self, channel: ChannelId) {
        if let Some(peer) = self.by_channel.remove(&channel) {
            self.by_peer.remove(&peer);
        }
    }

    /// Closes the channel to a peer, so that it does not keep the connection open.
    pub(super) fn close(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(probes) = self.by_peer.remove(peer) {
            self.by_channel.remove(&probes.channel);
            cx.out.push(Output::Close(probes.channel, CloseCode::SUCCESS));
        }
    }
}
