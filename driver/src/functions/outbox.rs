//! The queue of requests from callers and handlers to the event loop.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::functions::Request;

use crate::sync::{
    event_source::{Inbox, Source},
    inbox::Queued,
    watch::lock,
};

/// Pending requests for the functions (RPC) core, in the order in which they were made.
#[derive(Debug)]
pub(super) struct Outbox {
    requests: Mutex<VecDeque<Request>>,
    queued: Queued,
    inbox: Arc<Inbox>,
}

impl Outbox {
    pub(super) fn new(inbox: Arc<Inbox>) -> Self {
        Self { requests: Mutex::default(), queued: Queued::default(), inbox }
    }

    /// Queues a request and wakes the event loop.
    pub(super) fn post(&self, request: Request) {
        lock(&self.requests).push_back(request);
        if self.queued.set() {
            self.inbox.push(Source::Functions);
        }
    }

    /// Queues several requests with a single wake-up of the event loop.
    pub(super) fn post_all(&self, all: impl IntoIterator<Item = Request>) {
        let mut all = all.into_iter().peekable();
        if all.peek().is_none() {
            return;
        }
        lock(&self.requests).extend(all);
        if self.queued.set() {
            self.inbox.push(Source::Functions);
        }
    }

    /// Takes all pending requests. Called by the event loop.
    pub(super) fn take(&self) -> VecDeque<Request> {
        self.queued.clear();
        std::mem::take(&mut *lock(&self.requests))
    }
}
