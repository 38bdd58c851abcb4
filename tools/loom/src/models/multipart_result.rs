//! Models `MultipartResult`, which passes a write's outcome from two threads to its caller.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use loom::{future::block_on, thread};

use crate::sync::multipart_result::MultipartResult;

fn add(answer: &MultipartResult<u32>, part: u32) {
    if let Some(waker) = answer.add(1, part, |before, part| before + part) {
        waker.wake();
    }
}

fn wait(answer: &MultipartResult<u32>) -> u32 {
    block_on(poll_fn(|cx| answer.poll(cx)))
}

/// The event loop and the executor each complete one part, and the last one wakes the caller.
pub(super) fn the_last_part_wakes() {
    let answer = Arc::new(MultipartResult::new(2));
    let others = [1, 2].map(|part| {
        let shared = Arc::clone(&answer);
        thread::spawn(move || add(&shared, part))
    });
    assert_eq!(wait(&answer), 3);
    others.into_iter().for_each(|other| other.join().unwrap());
}

/// A future that is polled in one task and then awaited in another is still woken.
pub(super) fn a_moved_future_is_woken() {
    let answer = Arc::new(MultipartResult::new(1));
    let shared = Arc::clone(&answer);
    let other = thread::spawn(move || add(&shared, 1));
    if answer.poll(&mut Context::from_waker(Waker::noop())) == Poll::Pending {
        assert_eq!(wait(&answer), 1);
    }
    other.join().unwrap();
}
