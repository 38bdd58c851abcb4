//! Checks that `Inbox` and `Queued` lose no notification while the event loop goes to sleep.

use std::{collections::VecDeque, future::poll_fn, sync::Arc, task::Poll};

use loom::{future::block_on, sync::Mutex, thread};

use crate::sync::{
    inbox::{Inbox, Queued},
    watch::lock,
};

/// An event source, such as a channel, with its pending events and its queued flag.
#[derive(Debug, Default)]
struct Source {
    events: Mutex<VecDeque<u32>>,
    queued: Queued,
}

impl Source {
    fn notify(self: &Arc<Self>, events: u32, inbox: &Inbox<Arc<Self>>) {
        lock(&self.events).push_back(events);
        if self.queued.set() {
            inbox.push(Arc::clone(self));
        }
    }

    fn take(&self) -> VecDeque<u32> {
        self.queued.clear();
        std::mem::take(&mut lock(&self.events))
    }
}

/// Imitates `driver/src/event_loop.rs`: registers its waker, empties the ready queue and sleeps.
fn run(inbox: &Inbox<Arc<Source>>, most: usize) -> Vec<u32> {
    let mut received = Vec::new();
    block_on(poll_fn(|cx| {
        inbox.register(cx.waker());
        while let Some(source) = inbox.pop() {
            received.extend(source.take());
        }
        if received.len() >= most { Poll::Ready(()) } else { Poll::Pending }
    }));
    received
}

pub(super) fn no_notification_is_lost() {
    let (inbox, source) = (Arc::new(Inbox::default()), Arc::new(Source::default()));
    let (shared, notifier) = (Arc::clone(&inbox), Arc::clone(&source));
    let notifying = thread::spawn(move || {
        notifier.notify(1, &shared);
        notifier.notify(2, &shared);
    });
    assert_eq!(run(&inbox, 2), [1, 2]);
    notifying.join().unwrap();
}

pub(super) fn a_source_is_queued_once() {
    let (inbox, source) = (Arc::new(Inbox::default()), Arc::new(Source::default()));
    let (shared, notifier) = (Arc::clone(&inbox), Arc::clone(&source));
    let notifying = thread::spawn(move || notifier.notify(1, &shared));
    source.notify(2, &inbox);
    notifying.join().unwrap();
    assert_eq!(std::iter::from_fn(|| inbox.pop()).count(), 1);
}

pub(super) fn two_sources_wake_one_loop() {
    let inbox = Arc::new(Inbox::default());
    let notify = |events| {
        let inbox = Arc::clone(&inbox);
        thread::spawn(move || Arc::new(Source::default()).notify(events, &inbox))
    };
    let (one, two) = (notify(1), notify(2));
    let mut received = run(&inbox, 2);
    received.sort_unstable();
    assert_eq!(received, [1, 2]);
    one.join().unwrap();
    two.join().unwrap();
}
