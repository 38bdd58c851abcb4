//! Dial requests that other tasks send to the event loop's transport.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    task::{Wake, Waker},
};

use futures_util::task::AtomicWaker;

use super::dial::{DialPurpose, DialTarget};
use crate::sync::watch::lock;

type DialRequest = (DialPurpose, VecDeque<DialTarget>);

/// The queue of dial requests that the event loop has not started yet.
#[derive(Debug, Default)]
pub(super) struct DialRequests {
    /// The pending requests, or `None` once the queue is closed.
    queue: Mutex<Option<Vec<DialRequest>>>,
    /// The event loop's waker, which the sockets also use.
    pub(super) owner: Arc<AtomicWaker>,
}

impl DialRequests {
    pub(super) fn open() -> Self {
        Self { queue: Mutex::new(Some(Vec::new())), owner: Arc::default() }
    }

    /// Registers the waker of the event loop's task.
    pub(super) fn watch(&self, waker: &Waker) {
        self.owner.register(waker);
    }

    /// Queues a dial request. Returns the goal as an error if the event loop has stopped.
    pub(super) fn add(
        &self,
        purpose: DialPurpose,
        targets: VecDeque<DialTarget>,
    ) -> Result<(), DialPurpose> {
        match &mut *lock(&self.queue) {
            Some(queue) => queue.push((purpose, targets)),
            None => return Err(purpose),
        }
        self.owner.wake();
        Ok(())
    }

    /// Takes all pending dial requests.
    pub(super) fn take(&self) -> Vec<DialRequest> {
        lock(&self.queue).as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Closes the queue and returns the pending requests.
    pub(super) fn close(&self) -> Vec<DialRequest> {
        lock(&self.queue).take().unwrap_or_default()
    }
}

/// Wakes the event loop.
impl Wake for DialRequests {
    fn wake(self: Arc<Self>) {
        self.owner.wake();
    }
}
