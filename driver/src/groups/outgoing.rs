//! Inputs that a group has for the core besides commands and reads, and its place in the loop's
//! inbox.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    groups::{CommitPoint, Fact, Input, Loaded},
    ids::GroupId,
    limits,
    raft::LogIndex,
};

use crate::sync::{
    cell::lock,
    inbox::Queued,
    source::{Inbox, Source},
};

/// Applied bytes that are worth waking the loop: the core only wants to know when there is room for
/// more.
const APPLIED_WORTH: usize = limits::APPLY_BYTES / 64;

/// The queue of one group. Its store, its executor and its handles fill it; the loop empties it.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) group: GroupId,
    inbox: Arc<Inbox>,
    queued: Queued,
    mail: Mutex<Mail>,
}

/// An item of the queue.
#[derive(Debug)]
pub(crate) enum Message {
    Input(Input),
    Fact(Fact),
    /// Marks the point at which the core has been given everything that the store holds.
    StoreRead,
}

#[derive(Debug, Default)]
struct Mail {
    /// The last entry that the machine applied, and the bytes of which the core was not told yet.
    applied: (LogIndex, usize),
    /// Reports of store and executor.
    reports: VecDeque<Message>,
    /// Requests of operators, bounded by [`limits::REQUESTS`] through their answers.
    requests: VecDeque<Message>,
}

impl Outgoing {
    pub(crate) fn new(group: GroupId, inbox: Arc<Inbox>) -> Self {
        Self { group, inbox, queued: Queued::default(), mail: Mutex::default() }
    }

    /// Puts the group into the loop's inbox.
    pub(crate) fn announce(&self) {
        if self.queued.raise() {
            self.inbox.push(Source::Group(self.group));
        }
    }

    /// Puts the group into the inbox once more: the entry there was of an earlier member of the
    /// same group, which this node was still leaving.
    pub(crate) fn announce_anew(&self) {
        self.queued.lower();
        self.announce();
    }

    /// Notes that the loop looks at the group: the next announcement counts again.
    pub(crate) fn lower(&self) {
        self.queued.lower();
    }

    /// Adds a report. Every write is reported, because Raft counts one only when all before it are
    /// done.
    pub(crate) fn report(&self, input: Input) {
        lock(&self.mail).reports.push_back(Message::Input(input));
        self.announce();
    }

    /// Adds a fact, in order with the reports.
    pub(crate) fn fact(&self, fact: Fact) {
        lock(&self.mail).reports.push_back(Message::Fact(fact));
        self.announce();
    }

    /// Reports the content of the store, and the last commit point that it recorded.
    pub(crate) fn loaded(&self, loaded: Loaded, committed: Option<CommitPoint>) {
        self.report(Input::Loaded(Box::new(loaded)));
        if let Some(point) = committed {
            self.fact(Fact::Committed { group: self.group, point });
        }
        lock(&self.mail).reports.push_back(Message::StoreRead);
        self.announce();
    }

    /// Adds a request, which the caller [announces](Self::announce).
    pub(crate) fn request(&self, request: Message) {
        lock(&self.mail).requests.push_back(request);
    }

    /// Notes that the machine applied everything up to `through`, `bytes` more than before as the
    /// core counts them.
    pub(crate) fn applied(&self, through: LogIndex, bytes: usize) {
        let worth = {
            let mail = &mut *lock(&self.mail);
            mail.applied = (through, mail.applied.1 + bytes);
            mail.is_worth()
        };
        if worth {
            self.announce();
        }
    }

    /// Notes that the machine begins anew.
    pub(crate) fn reset(&self) {
        lock(&self.mail).applied = Default::default();
    }

    /// The next report, or else what `between` gives, or else the next request.
    pub(crate) fn next(&self, between: impl FnOnce() -> Option<Message>) -> Option<Message> {
        let mail = &mut *lock(&self.mail);
        if mail.is_worth() {
            mail.applied.1 = 0;
            return Some(Message::Input(Input::Applied(mail.applied.0)));
        }
        let report = mail.reports.pop_front().or_else(between);
        report.or_else(|| mail.requests.pop_front())
    }

    /// True if there is an input.
    pub(crate) fn has_mail(&self) -> bool {
        let mail = lock(&self.mail);
        mail.is_worth() || !mail.reports.is_empty() || !mail.requests.is_empty()
    }
}

impl Mail {
    const fn is_worth(&self) -> bool {
        self.applied.1 >= APPLIED_WORTH
    }
}
