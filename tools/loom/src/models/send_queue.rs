//! Models the send queue between a producer's handles and the event loop.

use std::{
    future::{Future, poll_fn},
    sync::Arc,
    task::Poll,
};

use bytes::BytesMut;
use loom::{
    future::block_on,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use crate::sync::{
    inbox::Inbox,
    send_memory::SendMemory,
    send_queue::{Dequeued, Refused, SendQueue},
    watch::Watched,
};

/// A minimal producer with the same send queue, online flag and ready queue as
/// `driver/src/streams/producer/shared_state.rs`.
struct Producer {
    queue: SendQueue,
    status: Watched<bool>,
    online: AtomicBool,
    inbox: Inbox<()>,
}

/// The items and state changes that the event loop took from the send queue, in order.
#[derive(Debug, Default, PartialEq)]
struct Received {
    opened: bool,
    items: Vec<u8>,
    closed: bool,
}

impl Producer {
    /// Creates a producer with one handle and a send queue of `most` items.
    fn new(most: usize, window: u64, online: bool) -> Arc<Self> {
        let queue = SendQueue::new(most, SendMemory::default());
        assert!(queue.try_add_handle());
        queue.open_window(window, u64::MAX);
        let (status, online) = (Watched::new(online), AtomicBool::new(online));
        Arc::new(Self { queue, status, online, inbox: Inbox::default() })
    }

    /// Creates a producer that the event loop has already opened.
    fn opened(most: usize, window: u64, online: bool) -> Arc<Self> {
        let producer = Self::new(most, window, online);
        assert!(matches!(producer.queue.take(|| true), Dequeued::Open));
        producer
    }

    fn is_online(&self) -> bool {
        self.online.load(Ordering::Acquire)
    }

    fn notify_loop(&self) {
        if self.queue.mark_ready() {
            self.inbox.push(());
        }
    }

    fn push(&self, item: u8, reserved: bool) -> Result<(), Refused<()>> {
        let write = |batch: &mut BytesMut, _| {
            batch.extend_from_slice(&[0, 1, item]);
            Ok(1)
        };
        if self.queue.push(reserved, || self.is_online(), write)? {
            self.notify_loop();
        }
        Ok(())
    }

    /// Waits until the producer is online and its queue has capacity, as the driver's `send` does.
    fn ready(&self, reserve: bool) -> impl Future<Output = bool> {
        let (mut room, mut online) = (None, None);
        poll_fn(move |cx| {
            match self.status.poll_until(&mut online, cx, |online| online.then_some(())) {
                Poll::Ready(()) => self.queue.poll_capacity(&mut room, reserve, cx),
                Poll::Pending => Poll::Pending,
            }
        })
    }

    /// Sends an item as the driver's `send` does. Returns false once the producer is closed.
    fn send(&self, item: u8) -> bool {
        loop {
            match self.push(item, false) {
                Ok(()) => return true,
                Err(Refused::Full | Refused::Offline) => {}
                Err(_) => return false,
            }
            if !block_on(self.ready(false)) {
                return false;
            }
        }
    }

    /// Drops a handle, as `Producer::drop` does.
    fn leave(&self) {
        if self.queue.leave() {
            self.notify_loop();
        }
    }

    /// Takes batches as `next_of_send_queue` in `driver/src/streams/loop_handler.rs` does: it stops
    /// after a batch that is not full.
    fn next_of_send_queue(&self, received: &mut Received) {
        loop {
            match self.queue.take(|| self.is_online()) {
                Dequeued::Open => received.opened = true,
                Dequeued::Batch { items, payload, data } => {
                    assert!(!received.closed && u64::from(items) == payload);
                    assert_eq!(data.len(), 3 * items as usize);
                    received.items.extend(data.chunks(3).map(|item| item[2]));
                    if !self.queue.has_ended() {
                        return;
                    }
                }
                Dequeued::Close => {
                    assert!(!std::mem::replace(&mut received.closed, true), "once");
                    return;
                }
                Dequeued::Nothing => return,
            }
        }
    }

    /// Runs the event loop until `enough` returns true.
    fn run(&self, received: &mut Received, enough: impl Fn(&Received) -> bool) {
        block_on(poll_fn(|cx| {
            self.inbox.register(cx.waker());
            while self.inbox.pop().is_some() {
                self.next_of_send_queue(received);
            }
            if enough(received) { Poll::Ready(()) } else { Poll::Pending }
        }));
    }

    fn receive(&self, count: usize) -> Vec<u8> {
        let mut received = Received::default();
        self.run(&mut received, |received| received.items.len() >= count);
        received.items
    }
}

pub(super) fn items_reach_the_loop_in_order() {
    let producer = Producer::opened(4, 10, true);
    let sender = Arc::clone(&producer);
    let sending = thread::spawn(move || assert!(sender.send(1) && sender.send(2)));
    assert_eq!(producer.receive(2), [1, 2]);
    sending.join().unwrap();
}

pub(super) fn a_sender_waits_for_room() {
    let producer = Producer::opened(1, 10, true);
    let sender = Arc::clone(&producer);
    let sending = thread::spawn(move || assert!(sender.send(1) && sender.send(2)));
    assert_eq!(producer.receive(2), [1, 2]);
    sending.join().unwrap();
}

/// The core opens the window while an item arrives.
pub(super) fn a_new_window_releases_queued_items() {
    let producer = Producer::opened(4, 0, true);
    let sender = Arc::clone(&producer);
    let sending = thread::spawn(move || assert!(sender.send(1)));
    producer.next_of_send_queue(&mut Received::default());
    producer.queue.open_window(1, u64::MAX);
    if producer.queue.has_queued() {
        producer.notify_loop();
    }
    assert_eq!(producer.receive(1), [1]);
    sending.join().unwrap();
}

/// The loop changes status and flag under the status's lock, as the driver does.
pub(super) fn a_sender_waits_for_online() {
    let producer = Producer::opened(1, 10, false);
    let sender = Arc::clone(&producer);
    let sending = thread::spawn(move || assert!(sender.send(1)));
    producer.status.change(|status| {
        *status = true;
        producer.online.store(true, Ordering::Release);
    });
    if producer.queue.has_queued() {
        producer.notify_loop();
    }
    assert_eq!(producer.receive(1), [1]);
    sending.join().unwrap();
}

/// When the queue closes, every accepted item has been taken by the loop or is returned as unsent.
pub(super) fn closing_wakes_a_sender() {
    let producer = Producer::opened(1, 10, true);
    let sender = Arc::clone(&producer);
    let sending = thread::spawn(move || usize::from(sender.send(1)) + usize::from(sender.send(2)));
    let mut received = Received::default();
    producer.next_of_send_queue(&mut received);
    let left: usize = producer.queue.end().iter().map(|batch| batch.len() / 3).sum();
    assert_eq!(sending.join().unwrap(), received.items.len() + left);
}

/// Two sinks compete for one queue slot. Releasing it, used or not, must wake the other.
pub(super) fn a_released_slot_wakes_another_sender() {
    let producer = Producer::opened(1, 10, true);
    let held = Arc::new(AtomicBool::new(false));
    let (other, shared) = (Arc::clone(&producer), Arc::clone(&held));
    let cancelling = thread::spawn(move || {
        assert!(block_on(other.ready(true)));
        assert!(!shared.swap(true, Ordering::AcqRel), "two senders reserved the same slot");
        shared.store(false, Ordering::Release);
        other.queue.release();
    });
    assert!(block_on(producer.ready(true)));
    assert!(!held.swap(true, Ordering::AcqRel), "two senders reserved the same slot");
    assert!(matches!(producer.push(0, false), Err(Refused::Full)), "the slot is reserved");
    held.store(false, Ordering::Release);
    producer.push(1, true).unwrap();
    let mut received = Received::default();
    producer.next_of_send_queue(&mut received);
    assert_eq!(received.items, [1]);
    cancelling.join().unwrap();
    assert!(producer.push(2, false).is_ok(), "no slot is reserved any more");
}

pub(super) fn the_last_handle_closes_after_its_items() {
    let producer = Producer::new(4, 10, true);
    producer.queue.join();
    let (one, two) = (Arc::clone(&producer), Arc::clone(&producer));
    let first = thread::spawn(move || {
        assert!(one.send(1));
        one.leave();
    });
    let second = thread::spawn(move || two.leave());
    let mut received = Received::default();
    producer.run(&mut received, |received| received.closed);
    assert_eq!(received, Received { opened: true, items: vec![1], closed: true });
    first.join().unwrap();
    second.join().unwrap();
}

/// A new handle is opened while the last one is dropped: it either keeps the producer alive or
/// fails.
pub(super) fn a_new_handle_races_with_the_last_drop() {
    let producer = Producer::opened(4, 10, true);
    let other = Arc::clone(&producer);
    let adopting = thread::spawn(move || {
        let alive = other.queue.try_add_handle();
        (alive, alive && other.send(1))
    });
    producer.leave();
    let mut received = Received::default();
    producer.run(&mut received, |received| {
        received.closed || !received.items.is_empty() || !producer.queue.has_ended()
    });
    let (alive, sent) = adopting.join().unwrap();
    producer.next_of_send_queue(&mut received);
    assert_eq!(alive, !received.closed);
    assert_eq!(sent, !received.items.is_empty());
}
