//! Checks that every queue keeps to its bound.

use mosaik_proto::{
    ids::{ChannelId, LinkId, ProducerId},
    internal::sorted::{SortedMap, SortedSet},
    limits,
    node::{Action, Event},
    streams::item::Items,
    wire::Protocol,
};

use crate::net::Process;

/// The size of the largest control frame, by which a send queue may exceed its limit.
const FRAME: u64 = limits::SYNC_FRAME_BYTES as u64 + 64;
/// The room for short control frames, such as a flush's request, behind a large item.
const CONTROL: u64 = 4 * 1024;
/// The first byte of a channel of NAT traversal, which its opener counts as `Protocol::Control`.
const REACH: u8 = 4;
/// The kind of frame that carries a packet of a relayed connection.
const TUNNEL_PACKET: u8 = 55;
/// The maximum number of actions that one step may emit.
const ACTIONS: u64 = 200_000;

#[derive(Debug, Default)]
struct Producer {
    window: (u64, u64),
    offered: (u64, u64),
    /// The configured size of the replay buffer.
    tail: (u64, u64),
}

/// The bytes that were written to a channel and not drained.
#[derive(Debug, Default)]
struct Debt {
    bytes: u64,
    /// The size of the last frame that was written while the channel had room.
    last_frame: u64,
}

/// Checks the limits on unsent bytes per channel, producer windows and actions per step.
#[derive(Debug, Default)]
pub struct Bounds {
    debts: SortedMap<(Process, ChannelId), Debt>,
    channels: SortedMap<(Process, LinkId, ChannelId), ()>,
    /// The protocol of each channel, on which its bound depends.
    protocols: SortedMap<(Process, ChannelId), Protocol>,
    /// Incoming channels whose first byte, which names the protocol, has not arrived yet.
    unnamed: SortedSet<(Process, ChannelId)>,
    producers: SortedMap<(Process, ProducerId), Producer>,
    actions: u64,
    most_debt: u64,
    /// Set if batches are offered whole, as drivers do: the last may exceed the window.
    pub whole_batches: bool,
}

impl Bounds {
    /// The most bytes that were ever written to one channel and not drained.
    #[must_use]
    pub const fn most_debt(&self) -> u64 {
        self.most_debt
    }

    /// Looks at an event.
    ///
    /// # Errors
    /// If the application exceeds its window, or more is drained than was written.
    pub fn event(&mut self, process: Process, event: &Event) -> Result<(), String> {
        self.actions = 0;
        match event {
            Event::Drained { channel, bytes } => {
                if let Some(Debt { bytes: debt, .. }) = self.debts.get_mut(&(process, *channel)) {
                    *debt = debt.checked_sub(u64::from(*bytes)).ok_or_else(|| {
                        format!("{process:?} {channel:?}: drained {bytes} B of {debt} B")
                    })?;
                }
            }
            Event::ChannelUp { link, channel } => {
                self.channels.insert((process, *link, *channel), ());
                self.unnamed.insert((process, *channel));
            }
            Event::Data { channel, chunk } => {
                let channel = (process, *channel);
                if self.unnamed.remove(&channel)
                    && let Some(protocol) = chunk.first().copied().and_then(protocol_of)
                {
                    self.protocols.insert(channel, protocol);
                }
            }
            Event::ChannelDown { channel, .. } => {
                self.forget(process, *channel);
            }
            Event::LinkDown { link, .. } => self.link_down(process, *link),
            Event::OpenProducer { producer, config } => {
                let state = self.producers.entry((process, *producer)).or_default();
                state.tail = (config.tail_items, config.tail_bytes);
            }
            Event::Offer { producer, data, .. } => {
                let state = self.producers.entry((process, *producer)).or_default();
                for (number, item) in Items::new(data.clone()).flatten().enumerate() {
                    // An item cannot be split, so the last may exceed the window's bytes.
                    let judged = number == 0 || !self.whole_batches;
                    let (offered, window) = (state.offered, state.window);
                    if judged && (offered.0 >= window.0 || offered.1 >= window.1) {
                        return Err(format!(
                            "{process:?} {producer:?}: items offered beyond the window: {state:?}"
                        ));
                    }
                    state.offered.0 += 1;
                    state.offered.1 += item.len() as u64;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Looks at an action.
    ///
    /// # Errors
    /// If a queue exceeds its bound.
    pub fn action(&mut self, process: Process, action: &Action) -> Result<(), String> {
        self.actions += 1;
        if self.actions > ACTIONS {
            return Err(format!("{process:?}: more than {ACTIONS} actions in one step"));
        }
        match action {
            Action::OpenChannel { link, channel, protocol } => {
                self.channels.insert((process, *link, *channel), ());
                self.protocols.insert((process, *channel), *protocol);
            }
            Action::Write { channel, head, body } => {
                let Debt { bytes: debt, last_frame } =
                    self.debts.entry((process, *channel)).or_default();
                let size = (head.len() + body.len()) as u64;
                let protocol = self.protocols.get(&(process, *channel));
                let bound = match (protocol, head.as_slice().first()) {
                    // A group may write one more message after its send queue reaches the limit.
                    (Some(Protocol::Group), _) => {
                        limits::BOND_DEBT + 2 * limits::APPEND_BYTES as u64
                    }
                    (Some(Protocol::Control), Some(&TUNNEL_PACKET)) => limits::TUNNEL_DEBT,
                    _ => limits::CHANNEL_DEBT,
                };
                if *debt < bound {
                    *last_frame = size;
                }
                *debt += size;
                self.most_debt = self.most_debt.max(*debt);
                let excess = if size <= CONTROL { *last_frame + CONTROL } else { size };
                if *debt > bound + FRAME.max(excess) {
                    return Err(format!(
                        "{process:?} {channel:?}: {debt} unsent bytes exceed the limit"
                    ));
                }
            }
            Action::CloseChannel { channel, .. } => self.forget(process, *channel),
            Action::Window { producer, items, bytes } => {
                let state = self.producers.entry((process, *producer)).or_default();
                if *items < state.window.0 || *bytes < state.window.1 {
                    return Err(format!("{process:?} {producer:?}: the window shrinks, {state:?}"));
                }
                state.window = (*items, *bytes);
                let (offered_items, offered_bytes) = state.offered;
                let ahead =
                    (items.saturating_sub(offered_items), bytes.saturating_sub(offered_bytes));
                let (tail_items, tail_bytes) = state.tail;
                if ahead.0 > tail_items.max(limits::TAIL_ITEMS)
                    || ahead.1 > tail_bytes.max(limits::TAIL_BYTES)
                {
                    return Err(format!(
                        "{process:?} {producer:?}: a window of {ahead:?} exceeds the replay \
                     buffer limit"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Discards the state of a process that has exited.
    pub fn ended(&mut self, process: Process) {
        self.debts.retain(|(of, _), _| *of != process);
        self.channels.retain(|(of, _, _), ()| *of != process);
        self.producers.retain(|(of, _), _| *of != process);
        self.protocols.retain(|(of, _), _| *of != process);
        self.unnamed.retain(|(of, _)| *of != process);
    }

    fn forget(&mut self, process: Process, channel: ChannelId) {
        self.debts.remove(&(process, channel));
        self.protocols.remove(&(process, channel));
        self.unnamed.remove(&(process, channel));
    }

    fn link_down(&mut self, process: Process, link: LinkId) {
        let all = (process, link, ChannelId(0))..=(process, link, ChannelId(u64::MAX));
        let gone: Vec<_> = self.channels.range(all).map(|(key, ())| *key).collect();
        for key in gone {
            self.channels.remove(&key);
            self.forget(process, key.2);
        }
    }
}

const fn protocol_of(first_byte: u8) -> Option<Protocol> {
    if first_byte == REACH { Some(Protocol::Control) } else { Protocol::from_byte(first_byte) }
}
