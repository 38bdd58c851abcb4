//! One channel between the event loop and the transport: a receive buffer, a write queue, and the
//! read and write tasks.

use std::{
    collections::VecDeque,
    future::{Future, poll_fn},
    pin::pin,
    sync::{Arc, Mutex},
    task::Poll,
};

use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    internal::unpin_chunks,
    limits,
    links::DownReason,
    wire::{CloseCode, Head, Protocol},
};

use super::frame_assembler::Assembler;
use crate::{
    sync::{
        event_source::{Inbox, Source},
        inbox::Queued,
        watch::lock,
    },
    transport::{ChunkRead, ChunkWrite},
};

/// The number of buffered bytes at which the read task stops reading from the transport.
const RECEIVE_BUFFER_BYTES: usize = 256 * 1024;
/// The number of drained bytes that wakes the event loop; fewer are reported with the next wake-up.
const DRAIN_REPORT_BYTES: u32 = limits::DRAIN_REPORT as u32;
/// The maximum size of one write to the transport, in bytes.
const MAX_WRITE_BYTES: usize = 128 * 1024;
/// The size that the buffers of a transport are taken to have: that of the largest datagram.
const DATAGRAM_BYTES: usize = 64 * 1024;
/// Small writes are joined up to this size, because many small ones are slow in quinn.
const JOIN_BYTES: usize = 16 * 1024;

/// The events of a channel that the event loop has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct PendingEvents {
    /// The received data, in order.
    pub(crate) chunks: VecDeque<Bytes>,
    /// The number of bytes that the transport has accepted for sending.
    pub(crate) drained: u32,
    /// Why the channel closed, to be reported after the chunks.
    pub(crate) ended: Option<DownReason>,
    /// True once the peer has received all written bytes, or can no longer receive them.
    pub(crate) settled: bool,
}

#[derive(Debug, Default)]
struct State {
    events: PendingEvents,
    waiting: usize,
    writes: VecDeque<(Head, Bytes)>,
    /// The code with which the loop closed the channel.
    closed: Option<CloseCode>,
    /// True once the write task has ended: the peer has all written bytes, or can no longer get
    /// them.
    settled: bool,
}

/// The state of a channel that the event loop shares with the channel's read and write tasks.
#[derive(Debug)]
pub(crate) struct Channel {
    pub(crate) id: ChannelId,
    pub(crate) link: LinkId,
    /// The protocol, if this node opened the channel. The peer's bytes then start at a frame
    /// boundary, and our consumers bound how many are buffered.
    opened: Option<Protocol>,
    queued: Queued,
    state: Mutex<State>,
    /// Wakes the read task when the receive buffer has space or the channel is closed.
    reader: AtomicWaker,
    /// Wakes the write task when data is queued or the channel is closed.
    writer: AtomicWaker,
}

impl Channel {
    /// Creates a channel whose read and write tasks have not been started.
    pub(crate) fn new(id: ChannelId, link: LinkId, opened: Option<Protocol>) -> Self {
        Self {
            id,
            link,
            opened,
            queued: Queued::default(),
            state: Mutex::default(),
            reader: AtomicWaker::new(),
            writer: AtomicWaker::new(),
        }
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Takes all pending events, including ownership of the received chunks.
    pub(crate) fn take(&self) -> PendingEvents {
        self.queued.clear();
        let (events, waited) = {
            let mut state = lock(&self.state);
            let waited = std::mem::take(&mut state.waiting);
            let events =
                PendingEvents { settled: state.settled, ..std::mem::take(&mut state.events) };
            (events, waited)
        };
        // Below this size the read task waits for data, not for buffer space.
        if waited >= RECEIVE_BUFFER_BYTES {
            self.reader.wake();
        }
        events
    }

    /// Queues a frame for the write task. The core limits how much it writes ahead.
    pub(crate) fn write(&self, head: Head, body: Bytes) {
        lock(&self.state).writes.push_back((head, body));
        self.writer.wake();
    }

    /// Closes the channel in both directions. Returns `true` if written bytes may still be in
    /// flight.
    pub(crate) fn close(&self, code: CloseCode) -> bool {
        let settled = {
            let mut state = lock(&self.state);
            state.closed.get_or_insert(code);
            state.settled
        };
        self.reader.wake();
        self.writer.wake();
        !settled
    }

    pub(crate) fn notify_loop(&self, inbox: &Inbox) {
        if self.queued.set() {
            inbox.push(Source::Channel(self.id));
        }
    }

    // --- called by the read and write tasks ------------------------------------------------

    fn end(&self, reason: DownReason, inbox: &Inbox) {
        lock(&self.state).events.ended.get_or_insert(reason);
        self.notify_loop(inbox);
    }

    /// Reads from the transport into the receive buffer until the channel closes.
    pub(crate) async fn read_task(self: Arc<Self>, mut read: impl ChunkRead, inbox: Arc<Inbox>) {
        let mut packets = Vec::new();
        let mut ready = VecDeque::new();
        let mut frames = self.opened.map(|protocol| Assembler::new(protocol, &Arc::default()));
        loop {
            let result = match self.or_closed(read.read(&mut packets)).await {
                Ok(result) => result,
                Err(code) => return read.stop(code),
            };
            unpin_chunks(&mut packets, DATAGRAM_BYTES);
            match &mut frames {
                Some(frames) => frames.assemble(&mut packets, &mut ready),
                None => ready.extend(packets.drain(..)),
            }
            if !matches!(result, Ok(true)) {
                ready.extend(frames.as_mut().and_then(Assembler::remainder));
            }
            let mut full = false;
            if !ready.is_empty() {
                {
                    let mut state = lock(&self.state);
                    if let Some(code) = state.closed {
                        return read.stop(code);
                    }
                    state.waiting += ready.iter().map(Bytes::len).sum::<usize>();
                    state.events.chunks.append(&mut ready);
                    full = state.waiting >= RECEIVE_BUFFER_BYTES;
                }
                self.notify_loop(&inbox);
            }
            match result {
                Ok(true) => {}
                Ok(false) => return self.end(DownReason::Finished, &inbox),
                Err(reason) => return self.end(reason, &inbox),
            }
            if full {
                self.wait_for_space().await;
            }
        }
    }

    /// Waits until the receive buffer has space or the channel is closed.
    async fn wait_for_space(&self) {
        poll_fn(|cx| {
            self.reader.register(cx.waker());
            let state = lock(&self.state);
            if state.closed.is_some() || state.waiting < RECEIVE_BUFFER_BYTES {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Runs a read until it is ready or the loop closes the channel.
    async fn or_closed<R>(&self, read: impl Future<Output = R>) -> Result<R, CloseCode> {
        let mut read = pin!(read);
        poll_fn(|cx| {
            if let Poll::Ready(result) = read.as_mut().poll(cx) {
                return Poll::Ready(Ok(result));
            }
            self.reader.register(cx.waker());
            match lock(&self.state).closed {
                Some(code) => Poll::Ready(Err(code)),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Writes queued data to the transport until the channel is closed and the peer has received
    /// it.
    pub(crate) async fn write_task<W: ChunkWrite>(self: Arc<Self>, write: W, inbox: Arc<Inbox>) {
        self.write_out(write, &inbox).await;
        lock(&self.state).settled = true;
        self.notify_loop(&inbox);
    }

    async fn write_out<W: ChunkWrite>(&self, mut write: W, inbox: &Inbox) {
        let mut taken = VecDeque::new();
        loop {
            let closed = poll_fn(|cx| {
                self.writer.register(cx.waker());
                self.next_writes(&mut taken)
            })
            .await;
            if let Some(code) = closed {
                if graceful(code) {
                    write.finish();
                } else {
                    write.reset(code);
                }
                if code == CloseCode::GRACEFUL_SHUTDOWN {
                    write.settled().await;
                }
                return;
            }
            while let Some((mut head, mut body)) = join(&mut taken) {
                // A large body is written in pieces, so that the core sees progress.
                while head.len() + body.len() > 0 {
                    let piece = body.split_to(body.len().min(MAX_WRITE_BYTES));
                    let bytes = (head.len() + piece.len()) as u32;
                    match write.write(head, piece).await {
                        Ok(()) => {}
                        // A peer that closes gracefully stops reading, but its last bytes may still
                        // be in flight. The read task reports the close after them.
                        Err(DownReason::Closed(code)) if graceful(code) => return,
                        Err(reason) => return self.end(reason, inbox),
                    }
                    head = Head::new();
                    self.drained(bytes, inbox);
                }
            }
        }
    }

    /// Waits until there are queued writes, and takes them, or until the channel must close, and
    /// returns the close code. A graceful close waits for the last write.
    fn next_writes(&self, taken: &mut VecDeque<(Head, Bytes)>) -> Poll<Option<CloseCode>> {
        let mut state = lock(&self.state);
        match state.closed {
            Some(code) if !graceful(code) || state.writes.is_empty() => Poll::Ready(Some(code)),
            _ if state.writes.is_empty() => Poll::Pending,
            _ => {
                std::mem::swap(taken, &mut state.writes);
                Poll::Ready(None)
            }
        }
    }

    fn drained(&self, bytes: u32, inbox: &Inbox) {
        let report = {
            let mut state = lock(&self.state);
            state.events.drained += bytes;
            state.events.drained >= DRAIN_REPORT_BYTES
        };
        if report {
            self.notify_loop(inbox);
        }
    }
}

/// Returns `true` for close codes that flush written bytes before closing the channel.
pub(crate) fn graceful(code: CloseCode) -> bool {
    code == CloseCode::SUCCESS || code == CloseCode::GRACEFUL_SHUTDOWN
}

/// Pops the next write, coalescing consecutive small ones.
fn join(writes: &mut VecDeque<(Head, Bytes)>) -> Option<(Head, Bytes)> {
    let (head, body) = writes.pop_front()?;
    let size = |head: &Head, body: &Bytes| head.len() + body.len();
    let mut total = size(&head, &body);
    let more = writes.front().is_some_and(|(h, b)| total + size(h, b) <= JOIN_BYTES);
    if !more {
        return Some((head, body));
    }
    let mut joined = BytesMut::with_capacity(JOIN_BYTES);
    joined.extend_from_slice(head.as_slice());
    joined.extend_from_slice(&body);
    while let Some((head, body)) = writes.pop_front_if(|(h, b)| total + size(h, b) <= JOIN_BYTES) {
        total += size(&head, &body);
        joined.extend_from_slice(head.as_slice());
        joined.extend_from_slice(&body);
    }
    Some((Head::new(), joined.freeze()))
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// A send half whose peer has stopped reading, so that every write fails.
    struct StoppedWriter(CloseCode);

    impl ChunkWrite for StoppedWriter {
        async fn write(&mut self, _: Head, _: Bytes) -> Result<(), DownReason> {
            Err(DownReason::Closed(self.0))
        }

        fn finish(&mut self) {}

        fn reset(&mut self, _: CloseCode) {}
    }

    /// A receive half that returns these chunks and then ends.
    struct QueuedReader(Vec<Bytes>);

    impl ChunkRead for QueuedReader {
        async fn read(&mut self, into: &mut Vec<Bytes>) -> Result<bool, DownReason> {
            into.extend(self.0.pop());
            Ok(!into.is_empty())
        }

        fn stop(&mut self, _: CloseCode) {}
    }

    fn run(future: impl Future<Output = ()>) {
        let done = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(done, Poll::Ready(()));
    }

    /// Returns the events of a channel that the peer closed with `code` during a write, before and
    /// after the remaining bytes are read.
    fn after_a_write(code: CloseCode) -> [PendingEvents; 2] {
        let channel = Arc::new(Channel::new(ChannelId(1), LinkId(1), None));
        let inbox = Arc::default();
        channel.write(Head::new(), Bytes::from_static(b"credit"));
        run(Arc::clone(&channel).write_task(StoppedWriter(code), Arc::clone(&inbox)));
        let before = channel.take();
        run(Arc::clone(&channel).read_task(QueuedReader(vec![Bytes::from_static(b"items")]), inbox));
        [before, channel.take()]
    }

    #[test]
    fn str_13_a_graceful_close_is_reported_after_the_last_byte() {
        let [before, after] = after_a_write(CloseCode::GRACEFUL_SHUTDOWN);
        assert_eq!(before.ended, None, "the other end may still be writing");
        assert_eq!(after.chunks, [Bytes::from_static(b"items")]);
        assert_eq!(after.ended, Some(DownReason::Finished));
    }

    #[test]
    fn an_abort_is_reported_immediately() {
        let [before, _] = after_a_write(CloseCode::CANCELLED);
        assert_eq!(before.ended, Some(DownReason::Closed(CloseCode::CANCELLED)));
    }

    /// A send half that records its bytes.
    struct RecordingWriter(Arc<Mutex<Vec<u8>>>);

    impl ChunkWrite for RecordingWriter {
        async fn write(&mut self, head: Head, body: Bytes) -> Result<(), DownReason> {
            lock(&self.0).extend([head.as_slice(), &body].concat());
            Ok(())
        }

        fn finish(&mut self) {}

        fn reset(&mut self, _: CloseCode) {}
    }

    #[test]
    fn writes_stay_in_order_whether_or_not_the_write_task_has_started() {
        let channel = Arc::new(Channel::new(ChannelId(1), LinkId(1), Some(Protocol::Stream)));
        let written = Arc::default();
        let half = RecordingWriter(Arc::clone(&written));
        let mut task = pin!(Arc::clone(&channel).write_task(half, Arc::default()));
        let mut cx = Context::from_waker(Waker::noop());
        let write = |text: &'static str| {
            channel.write(Head::new().with(&text.as_bytes()[..1]), text[1..].into());
        };
        write("early ");
        assert!(task.as_mut().poll(&mut cx).is_pending());
        write("later ");
        write("last.");
        channel.close(CloseCode::SUCCESS);
        assert!(task.as_mut().poll(&mut cx).is_ready());
        assert_eq!(&lock(&written)[..], b"early later last.");
        assert_eq!(channel.take().drained, 17, "all written bytes are reported as drained");
    }
}
