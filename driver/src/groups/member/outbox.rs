//! The queue of a group's messages for the core, other than commands and reads.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    groups::{CommitPoint, Input, Loaded, NodeInput, StorageInput},
    ids::GroupId,
    limits,
    raft::LogIndex,
};

use crate::sync::{
    event_source::{Inbox, Source},
    inbox::Queued,
    watch::lock,
};

/// The number of applied bytes after which the event loop is woken. The core needs the applied
/// index only for flow control.
const APPLIED_REPORT_BYTES: usize = limits::APPLY_BYTES / 64;

/// One group's messages for the core. The store, executor and handles add them; the event loop
/// takes them.
#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) group: GroupId,
    inbox: Arc<Inbox>,
    queued: Queued,
    pending: Mutex<Pending>,
}

/// A message for the core.
#[derive(Debug)]
pub(crate) enum Message {
    Input(Input),
    /// An input for all groups, in order with those of this one.
    Node(NodeInput),
    /// Marks the point at which the core has been given everything that the store holds.
    StoreRead,
    /// A barrier for the executor. It passes through this queue, because the core reports it before
    /// the outputs that it has to follow.
    Barrier(u64),
}

#[derive(Debug, Default)]
struct Pending {
    /// The last applied entry, and the number of applied bytes not yet reported to the core.
    applied: (LogIndex, usize),
    /// Reports from the store and the executor.
    reports: VecDeque<Message>,
    /// Admin requests. At most [`limits::REQUESTS`] can be waiting for a result.
    requests: VecDeque<Input>,
}

impl Outbox {
    pub(crate) fn new(group: GroupId, inbox: Arc<Inbox>) -> Self {
        Self { group, inbox, queued: Queued::default(), pending: Mutex::default() }
    }

    /// Adds the group to the event loop's inbox, unless it is already there.
    pub(crate) fn notify(&self) {
        if self.queued.set() {
            self.inbox.push(Source::Group(self.group));
        }
    }

    /// Adds the group to the inbox again. The earlier notification was consumed while this node's
    /// previous member of the group was still leaving.
    pub(crate) fn notify_again(&self) {
        self.queued.clear();
        self.notify();
    }

    /// Clears the queued flag when the event loop polls the group, so that the next notification
    /// counts.
    pub(crate) fn clear_queued(&self) {
        self.queued.clear();
    }

    /// Queues a report. None may be dropped: Raft counts a write only after all earlier ones.
    pub(crate) fn report(&self, input: impl Into<Input>) {
        self.push(Message::Input(input.into()));
    }

    /// Queues a message in order with the reports.
    pub(crate) fn push(&self, message: Message) {
        lock(&self.pending).reports.push_back(message);
        self.notify();
    }

    /// Reports the content of the store, and the last commit point that it recorded.
    pub(crate) fn loaded(&self, loaded: Loaded, committed: Option<CommitPoint>) {
        self.report(Input::Loaded(Box::new(loaded)));
        if let Some(point) = committed {
            self.report(StorageInput::Committed(point));
        }
        self.push(Message::StoreRead);
    }

    /// Queues an admin request. The caller must then call [`notify`](Self::notify).
    pub(crate) fn request(&self, request: Input) {
        lock(&self.pending).requests.push_back(request);
    }

    /// Records that the state machine has applied another `bytes` of log, up to the entry
    /// `through`.
    pub(crate) fn applied(&self, through: LogIndex, bytes: usize) {
        let worth = {
            let pending = &mut *lock(&self.pending);
            pending.applied = (through, pending.applied.1 + bytes);
            pending.should_report_applied()
        };
        if worth {
            self.notify();
        }
    }

    /// Clears the applied index, because the state machine was reset.
    pub(crate) fn reset(&self) {
        lock(&self.pending).applied = Default::default();
    }

    /// Takes the next message: reports first, then the result of `between`, then admin requests.
    pub(crate) fn next(&self, between: impl FnOnce() -> Option<Input>) -> Option<Message> {
        let pending = &mut *lock(&self.pending);
        if pending.should_report_applied() {
            pending.applied.1 = 0;
            return Some(Message::Input(Input::Applied(pending.applied.0)));
        }
        let report = pending.reports.pop_front();
        report.or_else(|| between().or_else(|| pending.requests.pop_front()).map(Message::Input))
    }

    /// Returns true if a message is waiting.
    pub(crate) fn has_pending(&self) -> bool {
        let pending = lock(&self.pending);
        pending.should_report_applied()
            || !pending.reports.is_empty()
            || !pending.requests.is_empty()
    }
}

impl Pending {
    const fn should_report_applied(&self) -> bool {
        self.applied.1 >= APPLIED_REPORT_BYTES
    }
}
