//! The state of one node's simulated transport: connections, channels, dials and their wakers.

use std::{collections::VecDeque, task::Waker, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    ids::{ChannelId, LinkId, Side},
    internal::sorted::SortedMap,
    links::{DialError, DownReason},
    node::Event,
    wire::CloseCode,
};

/// A dial in progress or done.
#[derive(Debug)]
pub(super) struct DialPort {
    pub(super) peer: PeerId,
    pub(super) result: Option<Result<LinkId, DialError>>,
    pub(super) waker: Option<Waker>,
}

/// A link that is up, or was.
#[derive(Debug)]
pub(super) struct LinkPort {
    pub(super) peer: PeerId,
    pub(super) rtt: Duration,
    pub(super) binding: [u8; 32],
    pub(super) down: Option<DownReason>,
    pub(super) accepted: VecDeque<ChannelId>,
    pub(super) wakers: Vec<Waker>,
}

/// An open channel.
#[derive(Debug)]
pub(super) struct ChannelPort {
    pub(super) link: LinkId,
    /// Bytes that arrived and were not read.
    pub(super) chunks: VecDeque<Bytes>,
    /// The end-of-stream reason, returned after the remaining chunks.
    pub(super) end: Option<DownReason>,
    /// True if the reader is gone.
    pub(super) deaf: bool,
    pub(super) written: u64,
    pub(super) drained: u64,
    /// The code with which the other end stopped reading.
    pub(super) stopped: Option<CloseCode>,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

impl ChannelPort {
    pub(super) const fn new(link: LinkId) -> Self {
        Self {
            link,
            chunks: VecDeque::new(),
            end: None,
            deaf: false,
            written: 0,
            drained: 0,
            stopped: None,
            reader: None,
            writer: None,
        }
    }
}

/// The dials, links and channels of one node's transport.
#[derive(Debug, Default)]
pub(super) struct Port {
    pub(super) dials: SortedMap<u64, DialPort>,
    /// Links that others dialled and that the node has not accepted.
    pub(super) incoming: VecDeque<LinkId>,
    pub(super) acceptor: Option<Waker>,
    pub(super) links: SortedMap<LinkId, LinkPort>,
    pub(super) channels: SortedMap<ChannelId, ChannelPort>,
    pub(super) next_channel: u64,
    pub(super) closed: Option<CloseCode>,
    /// Bytes of chunks that arrived without a reader, for the transport to credit.
    pub(super) unread: Vec<(ChannelId, usize)>,
}

/// The effect of an event: tasks to wake, and a link that is to be closed.
type Told = (Vec<Waker>, Option<(LinkId, CloseCode)>);

impl Port {
    /// Takes in an event of the network.
    pub(super) fn tell(&mut self, event: Event) -> Told {
        match event {
            Event::LinkUp { link, peer, side, rtt, binding } => {
                let (down, accepted, wakers) = (None, VecDeque::new(), Vec::new());
                self.link_up(link, LinkPort { peer, rtt, binding, down, accepted, wakers }, side)
            }
            Event::DialFailed { peer, reason } => (self.dialled(peer, Err(reason)).0, None),
            Event::LinkRtt { link, rtt } => {
                if let Some(port) = self.links.get_mut(&link) {
                    port.rtt = rtt;
                }
                (Vec::new(), None)
            }
            Event::LinkDown { link, reason } => (self.link_down(link, reason), None),
            Event::ChannelUp { link, channel } => {
                self.channels.insert(channel, ChannelPort::new(link));
                let Some(port) = self.links.get_mut(&link) else { return (Vec::new(), None) };
                port.accepted.push_back(channel);
                (std::mem::take(&mut port.wakers), None)
            }
            Event::Data { channel, chunk } => {
                let Some(port) = self.channels.get_mut(&channel) else { return (Vec::new(), None) };
                if port.deaf {
                    self.unread.push((channel, chunk.len()));
                    return (Vec::new(), None);
                }
                port.chunks.push_back(chunk);
                (port.reader.take().into_iter().collect(), None)
            }
            Event::Drained { channel, bytes } => {
                let Some(port) = self.channels.get_mut(&channel) else { return (Vec::new(), None) };
                port.drained += u64::from(bytes);
                (port.writer.take().into_iter().collect(), None)
            }
            Event::ChannelDown { channel, reason } => {
                let Some(port) = self.channels.get_mut(&channel) else { return (Vec::new(), None) };
                if reason != DownReason::Finished {
                    // A reset overtakes bytes that were not read.
                    let lost = port.chunks.drain(..).map(|chunk| chunk.len()).sum();
                    self.unread.push((channel, lost));
                }
                port.end.get_or_insert(reason);
                (port.reader.take().into_iter().collect(), None)
            }
            other => unreachable!("the simulated network never emits {other:?}"),
        }
    }

    /// Notes that the other end of a channel reads no more.
    pub(super) fn stopped(&mut self, channel: ChannelId, code: CloseCode) -> Option<Waker> {
        let port = self.channels.get_mut(&channel)?;
        port.stopped.get_or_insert(code);
        port.writer.take()
    }

    fn link_up(&mut self, link: LinkId, port: LinkPort, side: Side) -> Told {
        if let Some(code) = self.closed {
            return (Vec::new(), Some((link, code)));
        }
        let peer = port.peer;
        self.links.insert(link, port);
        if side == Side::Listener {
            self.incoming.push_back(link);
            return (self.acceptor.take().into_iter().collect(), None);
        }
        match self.dialled(peer, Ok(link)) {
            (wakes, true) => (wakes, None),
            (wakes, false) => (wakes, Some((link, CloseCode::CANCELLED))),
        }
    }

    /// Completes the oldest pending dial to a peer. The flag is false if there is none.
    fn dialled(&mut self, peer: PeerId, result: Result<LinkId, DialError>) -> (Vec<Waker>, bool) {
        let waiting = |dial: &&mut DialPort| dial.peer == peer && dial.result.is_none();
        let Some(dial) = self.dials.values_mut().find(waiting) else { return (Vec::new(), false) };
        dial.result = Some(result);
        (dial.waker.take().into_iter().collect(), true)
    }

    fn link_down(&mut self, link: LinkId, reason: DownReason) -> Vec<Waker> {
        let Some(port) = self.links.get_mut(&link) else { return Vec::new() };
        port.down.get_or_insert(reason);
        let mut wakes = std::mem::take(&mut port.wakers);
        for channel in self.channels.values_mut().filter(|channel| channel.link == link) {
            wakes.extend(channel.reader.take());
            wakes.extend(channel.writer.take());
        }
        wakes
    }

    /// The wakers of all tasks that wait.
    pub(super) fn into_wakers(self) -> Vec<Waker> {
        let mut wakers = Vec::new();
        wakers.extend(self.acceptor);
        wakers.extend(self.dials.into_values().filter_map(|dial| dial.waker));
        wakers.extend(self.links.into_values().flat_map(|link| link.wakers));
        for channel in self.channels.into_values() {
            wakers.extend(channel.reader);
            wakers.extend(channel.writer);
        }
        wakers
    }
}
