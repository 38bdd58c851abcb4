//! Models `ReceiveQueue`, which holds the items that a consumer has not read yet.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use loom::{future::block_on, thread};

use crate::sync::receive_queue::ReceiveQueue;

fn next(queue: &ReceiveQueue<u32, usize>) -> Option<u32> {
    block_on(poll_fn(|cx| queue.poll_next(Some(cx), |taken, _| *taken += 1)))
}

pub(super) fn items_are_received_in_order() {
    let queue = Arc::new(ReceiveQueue::<u32, usize>::default());
    let shared = Arc::clone(&queue);
    let delivering = thread::spawn(move || {
        shared.deliver_if(1, |_, _| true);
        shared.deliver_if(2, |_, _| true);
        shared.end();
    });
    assert_eq!((next(&queue), next(&queue), next(&queue)), (Some(1), Some(2), None));
    assert_eq!(queue.lock().extra, 2, "the count is updated under the lock");
    delivering.join().unwrap();
}

/// A reader that is polled in one task and then continues in another is still woken.
pub(super) fn a_reader_that_moved_is_woken() {
    let queue = Arc::new(ReceiveQueue::<u32, usize>::default());
    let shared = Arc::clone(&queue);
    let delivering = thread::spawn(move || shared.deliver_if(1, |_, _| true));
    let mut elsewhere = Context::from_waker(Waker::noop());
    let first = queue.poll_next(Some(&mut elsewhere), |_, _| {});
    if first != Poll::Ready(Some(1)) {
        assert_eq!(next(&queue), Some(1));
    }
    delivering.join().unwrap();
}
