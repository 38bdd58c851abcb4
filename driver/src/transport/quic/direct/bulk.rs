//! Bulk data over TCP: runs the [`BulkCore`] of each link, and executes its actions.

mod admission;
mod channels;
mod cipher;
mod control;
mod handshake;
mod incoming;
mod outgoing;
mod socket_options;
mod turns;

use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    task::{Poll, Waker},
};

use mosaik_proto::{
    Core as _, Outbox,
    ids::{ChannelId, LinkId},
    internal::{
        invariants::{Check, Invariants},
        sorted::SortedSet,
        tcp::bulk::{
            BulkCore, Event, Operation, Reason,
            admission::{Admission, Request},
        },
    },
    node::Event as NodeEvent,
    reach,
    time::{Instant, TimerQueue},
    wire::CloseCode,
};

pub(super) use self::channels::ChannelBulk;
pub(crate) use self::turns::BulkTurn;
use self::{control::ControlStreams, incoming::Incoming, outgoing::Outgoing, turns::Turns};
use super::{PolledDriver, local_endpoint::LocalEndpoint};
use crate::{runtime::tcp::Tcp, sync::ready_set::ReadySet};

/// The bytes that even a small record takes of a turn.
const RECORD_COST: usize = 4 * 1024;

/// What the links of a node share for their bulk data.
pub(super) struct Bulk {
    /// `None` if the node does not use TCP for bulk data.
    tcp: Option<Arc<dyn Tcp>>,
    ready: Arc<ReadySet<LinkId>>,
    /// The links that may be able to receive, and to send.
    pub(super) readable: SortedSet<LinkId>,
    writable: SortedSet<LinkId>,
    admission: Admission,
    /// True if a record was read or written, or a turn postponed, since this was last taken.
    is_busy: bool,
    turns: Turns,
    pub(super) timers: TimerQueue<LinkId>,
}

/// The bulk data of one link.
pub(super) struct LinkBulk {
    core: BulkCore,
    waker: Waker,
    control: ControlStreams,
    outgoing: Option<Outgoing>,
    incoming: Option<Incoming>,
    /// The channels that have data for TCP, in the order of their turns.
    queue: VecDeque<ChannelId>,
    /// The time until which the connection counts as used by channels other than bonds.
    shared_until: Instant,
    /// Whether the node was last told that TCP carries data.
    is_active: bool,
}

impl Bulk {
    pub(super) fn new(tcp: Option<Arc<dyn Tcp>>, local: &LocalEndpoint) -> Self {
        Self {
            admission: Admission::new(tcp.is_some(), local.memory_budget),
            tcp,
            ready: ReadySet::new(Arc::clone(&local.dial_requests.owner)),
            readable: SortedSet::new(),
            writable: SortedSet::new(),
            is_busy: false,
            turns: Turns::default(),
            timers: TimerQueue::new(),
        }
    }
}

impl Invariants for LinkBulk {
    fn check_invariants(&self, check: &Check) {
        self.core.check_invariants(check);
        assert_eq!(self.is_active, self.core.is_active(), "the node knows that TCP carries data");
    }
}

impl PolledDriver {
    /// Decides whether the links move records in this round of the event loop (TCP-36).
    pub(crate) fn next_bulk_turn(&mut self) -> BulkTurn {
        let bulk = &mut self.bulk;
        if bulk.tcp.is_some() {
            for id in bulk.ready.take() {
                bulk.readable.insert(id);
                bulk.writable.insert(id);
            }
        }
        let has_work = !bulk.readable.is_empty()
            || !bulk.writable.is_empty()
            || bulk.timers.next().is_some_and(|at| at <= self.now);
        let turn = bulk.turns.next(has_work);
        bulk.is_busy |= turn == BulkTurn::Postponed;
        turn
    }

    /// Receives records and delivers them. Returns true if more may be waiting.
    pub(crate) fn receive_bulk(&mut self) -> bool {
        for id in std::mem::take(&mut self.bulk.readable) {
            self.read_records(id);
            self.deliver_records(id);
        }
        !self.bulk.readable.is_empty()
    }

    /// Runs the timers and sends records. Returns true if more can be done at once.
    pub(super) fn flush_bulk(&mut self) -> bool {
        // An acknowledgement that prevents a stall may still be in a socket.
        while !self.engine.should_defer_timers()
            && let Some(id) = self.bulk.timers.pop_due(self.now)
        {
            self.step_bulk(id, Event::Timeout);
        }
        for id in std::mem::take(&mut self.bulk.writable) {
            self.write_records(id);
        }
        !self.bulk.writable.is_empty() || !self.bulk.readable.is_empty()
    }

    /// Passes an event to a link's core, and executes its actions.
    pub(super) fn step_bulk(&mut self, id: LinkId, event: Event) {
        let (now, mut out) = (self.now, Outbox::new());
        let Some(bulk) = self.bulk_of(id) else { return };
        bulk.core.handle(now, event, &mut out);
        let (deadline, active) = (bulk.core.deadline(), bulk.core.is_active());
        if std::mem::replace(&mut bulk.is_active, active) != active {
            self.events
                .push_back(NodeEvent::Reach(reach::Request::BulkOverTcp { link: id, active }));
        }
        // A timer that fires early does nothing, so it is only ever moved earlier.
        if deadline.is_some_and(|at| self.bulk.timers.at(&id).is_none_or(|armed| at < armed)) {
            self.bulk.timers.set(id, deadline);
        }
        out.drain().for_each(|action| self.execute_bulk(id, action));
    }

    fn bulk_of(&mut self, id: LinkId) -> Option<&mut LinkBulk> {
        self.links.get_mut(&id)?.bulk.as_deref_mut()
    }

    // `Operation` is not exhaustive outside its crate. The lint finds a missing arm.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn execute_bulk(&mut self, id: LinkId, action: Operation) {
        let Some(bulk) = self.bulk_of(id) else { return };
        match action {
            Operation::Transmit(record) => {
                if let Some(outgoing) = &mut bulk.outgoing {
                    outgoing.push(&record);
                }
            }
            Operation::Control(chunk) => {
                bulk.control.writes.push_back(chunk);
                self.write_control(id);
            }
            Operation::Acknowledged(stream) => self.on_record_acknowledged(id, stream),
            Operation::Measure => self.step_admission(Request::Measure(id)),
            Operation::OpenSender(it) => self.step_admission(Request::OpenSender(id, it)),
            Operation::OpenReceiver(it) => self.step_admission(Request::OpenReceiver(id, it)),
            Operation::CloseSender(reason) => {
                let was_open = bulk.outgoing.take().is_some_and(|it| it.is_open());
                let is_failure = was_open && reason != Reason::Idle;
                self.shared.metrics.links.bulk_failures.increment(is_failure.into());
                tracing::debug!(link = ?id, ?reason, "bulk data uses UDP");
                self.step_admission(Request::SenderClosed(id));
                self.return_channels(id);
            }
            Operation::CloseReceiver => {
                bulk.incoming = None;
                self.step_admission(Request::ReceiverClosed(id));
            }
            Operation::Violation => self.close_for(id, CloseCode::PROTOCOL_VIOLATION),
            _ => unreachable!("every operation has an arm"),
        }
    }

    /// Returns true if the event loop should let other tasks run, because bulk data has kept it busy.
    pub(crate) fn take_yield(&mut self) -> bool {
        std::mem::take(&mut self.bulk.is_busy) | self.engine.take_busy()
    }

    /// Gives way to the link's packets and to the application, which a busy connection would delay.
    fn give_way(&mut self, id: LinkId) {
        self.bulk.is_busy = true;
        self.engine.read_eagerly(id);
    }

    fn read_records(&mut self, id: LinkId) {
        let turn = self.bulk.turns.bytes(self.now);
        let mut bytes = 0;
        while let Some(LinkBulk { incoming: Some(incoming), waker, .. }) = self.bulk_of(id) {
            if bytes >= turn {
                self.bulk.readable.insert(id);
                return;
            }
            let event = match incoming.poll_record(waker) {
                Poll::Ready(Ok(record)) => {
                    bytes += record.len().max(RECORD_COST);
                    self.give_way(id);
                    Event::Received(record)
                }
                Poll::Ready(Err(error)) => {
                    log(&error);
                    return self.step_bulk(id, Event::ReceiveFailed);
                }
                Poll::Pending => return,
            };
            self.step_bulk(id, event);
        }
    }

    fn write_records(&mut self, id: LinkId) {
        let turn = self.bulk.turns.bytes(self.now);
        let mut bytes = 0;
        while let Some(LinkBulk { outgoing: Some(outgoing), waker, core, .. }) = self.bulk_of(id) {
            match outgoing.poll_flush(waker) {
                Poll::Ready(Ok(())) if !core.is_sending() => {
                    tracing::debug!(link = ?id, "bulk data uses TCP");
                    return self.step_bulk(id, Event::Accepted);
                }
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => {
                    log(&error);
                    return self.step_bulk(id, Event::SendFailed);
                }
                Poll::Pending => return,
            }
            if bytes >= turn {
                self.bulk.writable.insert(id);
                return;
            }
            match self.fill_records(id, turn) {
                0 => return,
                filled => bytes += filled,
            }
            self.give_way(id);
        }
    }
}

fn log(error: &io::Error) {
    tracing::debug!(%error, "a TCP socket for bulk data has failed");
}
