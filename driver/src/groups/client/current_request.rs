//! The request of a client that this thread is polling. See [`deadline`](super::deadline).

use std::cell::RefCell;

use mosaik_proto::{ids::GroupId, time::Instant};

thread_local! {
    static CURRENT: RefCell<Option<Request>> = const { RefCell::new(None) };
}

pub(super) struct Request {
    pub(super) group: GroupId,
    pub(super) deadline: Option<Instant>,
    /// The number of its last command. It has awaited the earlier ones.
    pub(super) last: Option<u64>,
}

/// Makes a request current, until this is dropped.
pub(super) struct Entered<'a>(&'a mut Option<Request>);

/// Records a queued command in the current request, if there is one, and returns its deadline.
#[inline]
pub(super) fn on_queued(group: &GroupId, command: u64) -> Option<Instant> {
    CURRENT.with_borrow_mut(|current| {
        let request = current.as_mut().filter(|request| request.group == *group)?;
        request.last = Some(command);
        request.deadline
    })
}

impl<'a> Entered<'a> {
    pub(super) fn new(request: &'a mut Option<Request>) -> Self {
        *request = CURRENT.replace(request.take());
        Self(request)
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.0 = CURRENT.replace(self.0.take());
    }
}
