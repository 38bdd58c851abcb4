//! Stores a value on the DHT nodes that a lookup has found.

use alloc::vec::Vec;
use core::{net::SocketAddrV4, time::Duration};

use super::{
    Env, Event, POLL_INTERVAL, Packet, SLOW_AFTER, TIMEOUT,
    bencode::{Transaction, Value},
};
use crate::{
    core::{Core, Outbox},
    time::Instant,
};

/// The number of copies that are stored without delay. A lookup asks all holders, so it finds any.
const URGENT_COPIES: usize = 2;
/// The interval between the further copies. Each writer has its own order, so hosts that share an
/// IP address and write together do not all send to the same DHT node.
const COPY_SPACING: Duration = Duration::from_secs(5);

/// An announcement or a record that is being stored.
#[derive(Debug)]
pub struct Write {
    unsent: Vec<(Transaction, Packet)>,
    unanswered: Vec<(Transaction, SocketAddrV4)>,
    copies: usize,
    last_sent: Option<Instant>,
    next_poll: Option<Instant>,
}

impl Write {
    pub(super) const fn new(unsent: Vec<(Transaction, Packet)>) -> Self {
        let next_poll = Some(Instant::ZERO);
        Self { unsent, unanswered: Vec::new(), copies: 0, last_sent: None, next_poll }
    }

    /// Returns true if a DHT node has acknowledged the write.
    #[must_use]
    pub const fn is_stored(&self) -> bool {
        self.copies > 0
    }

    fn on_received(&mut self, packet: &Packet) {
        let message = Value(&packet.bytes);
        let request = message.array("t").map(|transaction| (transaction, packet.node));
        if let Some(at) = self.unanswered.iter().position(|sent| Some(*sent) == request) {
            self.unanswered.remove(at);
            self.copies += usize::from(message.field("r").is_some());
        }
    }

    fn on_polled(&mut self, Env { now, pacer }: Env<'_>, out: &mut Outbox<Packet>) {
        let is_urgent = self.copies < URGENT_COPIES;
        let pause = match is_urgent {
            true if self.unanswered.is_empty() => Duration::ZERO,
            true => SLOW_AFTER,
            false => COPY_SPACING,
        };
        if self.last_sent.is_none_or(|at| now >= at + pause)
            && let Some((transaction, packet)) =
                self.unsent.pop_if(|(_, packet)| pacer.admit(packet.node, now))
        {
            self.unanswered.push((transaction, packet.node));
            self.last_sent = Some(now);
            out.push(packet);
        }
        let last_sent = self.last_sent.unwrap_or(now);
        let soon = now + POLL_INTERVAL;
        self.next_poll = if self.unsent.is_empty() {
            (is_urgent && !self.unanswered.is_empty() && now < last_sent + TIMEOUT).then_some(soon)
        } else {
            Some(if is_urgent { soon } else { soon.max(last_sent + COPY_SPACING) })
        };
    }
}

impl Core for Write {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Packet;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Packet>) {
        match event {
            Event::Received(packet) => self.on_received(&packet),
            Event::Polled => self.on_polled(env, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_poll
    }
}
