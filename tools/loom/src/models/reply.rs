//! Checks that each request is either answered or cancelled, and that the event loop knows which.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, Waker},
};

use loom::{future::block_on, sync::atomic::AtomicBool, thread};
use mosaik_proto::discovery::CommandError;

use crate::sync::reply::{Replies, Reply};

pub(super) fn a_reply_reaches_its_waiter() {
    let replies = Arc::new(Replies::default());
    let id = replies.open().unwrap();
    let reply = Reply::new(Arc::clone(&replies), Ok(id), |_| {
        panic!("an awaited request must not be cancelled")
    });
    let answering = thread::spawn(move || replies.answer(id, Err(CommandError::Busy)));
    assert_eq!(block_on(reply), Err(CommandError::Busy));
    answering.join().unwrap();
}

/// A reply wakes the current task after the request's future has moved between tasks.
pub(super) fn a_reply_wakes_the_latest_waker() {
    let replies = Arc::new(Replies::default());
    let id = replies.open().unwrap();
    let mut reply = Reply::new(Arc::clone(&replies), Ok(id), |_| {
        panic!("an awaited request must not be cancelled")
    });
    let answering = thread::spawn(move || replies.answer(id, Ok(())));
    let first = Pin::new(&mut reply).poll(&mut Context::from_waker(Waker::noop()));
    if first == Poll::Pending {
        assert_eq!(block_on(reply), Ok(()));
    }
    answering.join().unwrap();
}

/// The event loop is notified of a cancellation exactly if it has not yet replied.
pub(super) fn a_request_is_cancelled_or_answered() {
    let replies = Arc::new(Replies::default());
    let id = replies.open().unwrap();
    let flag = || Arc::new(AtomicBool::new(false));
    let (cancelled, begun, answered) = (flag(), flag(), flag());
    let notifying = Arc::clone(&cancelled);
    let on_drop = move |_| assert!(!notifying.swap(true, Ordering::SeqCst), "once");
    let mut reply = Reply::new(Arc::clone(&replies), Ok(id), on_drop);
    let (begin, end) = (Arc::clone(&begun), Arc::clone(&answered));
    let answering = thread::spawn(move || {
        begin.store(true, Ordering::SeqCst);
        replies.answer(id, Ok(()));
        end.store(true, Ordering::SeqCst);
    });
    let polled = Pin::new(&mut reply).poll(&mut Context::from_waker(Waker::noop()));
    let answered = answered.load(Ordering::SeqCst);
    drop(reply);
    let begun = begun.load(Ordering::SeqCst);
    let cancelled = cancelled.load(Ordering::SeqCst);
    assert!(
        !cancelled || !answered && polled.is_pending(),
        "an answered request must not be cancelled"
    );
    assert!(cancelled || begun, "an unanswered request must be cancelled");
    answering.join().unwrap();
}

pub(super) fn shutdown_fails_all_requests() {
    let replies = Arc::new(Replies::default());
    let ours = Arc::clone(&replies);
    let ending = thread::spawn(move || replies.close());
    // One request is given up and one is awaited, both opened before the end or during it.
    let dropped = Reply::new(Arc::clone(&ours), ours.open(), |_| {});
    let waiting = Reply::new(Arc::clone(&ours), ours.open(), |_| {});
    drop(dropped);
    assert_eq!(block_on(waiting), Err(CommandError::ShuttingDown));
    ending.join().unwrap();
    assert_eq!(ours.open(), Err(CommandError::ShuttingDown));
}
