//! The requests of callers and handlers that wait for the loop.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::functions::Request;

use crate::sync::{
    cell::lock,
    inbox::Queued,
    source::{Inbox, Source},
};

/// Requests for the core of functions, in the order in which they were made.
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

    /// Gives the loop a request.
    pub(super) fn post(&self, request: Request) {
        lock(&self.requests).push_back(request);
        if self.queued.raise() {
            self.inbox.push(Source::Functions);
        }
    }

    /// Gives the loop several requests at once.
    pub(super) fn post_all(&self, all: impl IntoIterator<Item = Request>) {
        let mut all = all.into_iter().peekable();
        if all.peek().is_none() {
            return;
        }
        lock(&self.requests).extend(all);
        if self.queued.raise() {
            self.inbox.push(Source::Functions);
        }
    }

    /// Takes all requests, for the loop.
    pub(super) fn take(&self) -> VecDeque<Request> {
        self.queued.lower();
        std::mem::take(&mut *lock(&self.requests))
    }
}
