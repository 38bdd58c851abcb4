//! The byte pipes that carry streaming calls between handles and the event loop.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker, ready},
};

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::Stream;
use mosaik_proto::{
    functions::{Flow, Request},
    internal::sorted::SortedMap,
    limits,
    streams::item,
};

use super::outbox::Outbox;
use crate::{
    datum::Datum,
    sync::{
        budget::Budget,
        loop_monitor::LoopMonitor,
        watch::{lock, set_waker},
    },
};

/// The size in bytes at which a batch of items is sent without waiting for more.
const BATCH: usize = 16 * 1024;
/// The bytes that a reader consumes before it reports them to the core for new credit.
const CREDIT_REPORT_BYTES: u64 = limits::FLOW_WINDOW / 4;

/// The pipes of all streaming calls on this node.
#[derive(Debug)]
pub(super) struct Pipes {
    open: Mutex<SortedMap<Flow, Arc<Pipe>>>,
    outbox: Arc<Outbox>,
    monitor: Arc<LoopMonitor>,
}

impl Pipes {
    pub(super) fn new(outbox: Arc<Outbox>, monitor: Arc<LoopMonitor>) -> Self {
        Self { open: Mutex::default(), outbox, monitor }
    }

    /// Calls `act` with the pipe of a streaming call, if it is still open.
    pub(super) fn with(&self, flow: Flow, act: impl FnOnce(&Pipe)) {
        let pipe = lock(&self.open).get(&flow).cloned();
        if let Some(pipe) = pipe {
            act(&pipe);
        }
    }

    /// Ends every pipe, because the node has ended. Uploads are aborted when their functions are dropped.
    pub(super) fn end(&self) {
        let open = std::mem::take(&mut *lock(&self.open));
        let calls = open.iter().filter(|(flow, _)| matches!(flow, Flow::Call(_)));
        calls.for_each(|(_, pipe)| pipe.end());
    }
}

/// The received bytes and the send credit of one end of a streaming call.
#[derive(Debug, Default)]
pub(super) struct Pipe(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    received: VecDeque<Bytes>,
    /// True once the peer has sent its last item.
    ended: bool,
    /// The function of an upload has returned or was stopped, so nothing more is accepted.
    released: bool,
    reader: Option<Waker>,
    sent: u64,
    allowed: u64,
    writer: Option<Waker>,
}

impl Pipe {
    /// Appends received bytes. An empty chunk marks the end of the stream.
    pub(super) fn on_received(&self, bytes: Bytes) {
        self.change(|state| {
            if state.released {
                return None;
            } else if bytes.is_empty() {
                state.ended = true;
            } else {
                state.received.push_back(bytes);
            }
            state.reader.take()
        });
    }

    /// Marks the end of the incoming stream, because the call has ended.
    pub(super) fn end(&self) {
        self.on_received(Bytes::new());
    }

    /// Raises the total number of bytes that may be sent.
    pub(super) fn allow(&self, allowed: u64) {
        self.change(|state| {
            state.allowed = state.allowed.max(allowed);
            state.writer.take()
        });
    }

    fn change(&self, change: impl FnOnce(&mut State) -> Option<Waker>) {
        let waker = change(&mut lock(&self.0));
        waker.into_iter().for_each(Waker::wake);
    }

    /// Polls for the next received chunk; `None` at the end of the stream.
    fn poll(&self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, ReadError>>> {
        let mut state = lock(&self.0);
        match state.received.pop_front() {
            Some(bytes) => Poll::Ready(Some(Ok(bytes))),
            None if state.ended => Poll::Ready(None),
            None if state.released => Poll::Ready(Some(Err(ReadError::Aborted))),
            None => {
                set_waker(state, |state| &mut state.reader, cx);
                Poll::Pending
            }
        }
    }

    /// Waits for send credit, and then charges `bytes` against it.
    fn poll_credit(&self, bytes: usize, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.0);
        if state.sent < state.allowed {
            state.sent += bytes as u64;
            return Poll::Ready(());
        }
        set_waker(state, |state| &mut state.writer, cx);
        Poll::Pending
    }
}

/// Held by the function of an upload. Dropping it aborts the upload, unless that is complete.
pub(super) struct UploadGuard(Arc<Pipe>);

impl Drop for UploadGuard {
    fn drop(&mut self) {
        self.0.change(|state| {
            state.released = true;
            state.reader.take()
        });
    }
}

/// One end of a streaming call. It stays registered with the event loop until it is dropped.
#[derive(Debug)]
pub(super) struct PipeEnd {
    flow: Flow,
    pipe: Arc<Pipe>,
    pipes: Arc<Pipes>,
}

/// The error for a stream item that cannot be encoded or exceeds the size limit.
#[derive(Debug, thiserror::Error)]
#[error("a stream item cannot be sent: {0}")]
pub(super) struct Unsendable(String);

/// The error returned when the next item of a streaming call cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("the stream is malformed: an item's length prefix exceeds the size limit")]
    Malformed,
    #[error("the stream ended in the middle of an item")]
    Truncated,
    #[error("the call ended before the stream was complete")]
    Aborted,
}

impl PipeEnd {
    pub(super) fn new(pipes: &Arc<Pipes>, flow: Flow) -> Self {
        let pipe = Arc::<Pipe>::default();
        lock(&pipes.open).insert(flow, Arc::clone(&pipe));
        Self { flow, pipe, pipes: Arc::clone(pipes) }
    }

    pub(super) fn guard(&self) -> UploadGuard {
        UploadGuard(Arc::clone(&self.pipe))
    }

    /// Sends all items of a stream, subject to flow control. If the stream yields an error, returns
    /// it after sending the earlier items.
    pub(super) async fn send_all<T: Datum, E>(
        &self,
        items: impl Stream<Item = Result<T, E>>,
    ) -> Result<Result<(), E>, Unsendable> {
        let (mut items, mut batch) = (pin!(items), BytesMut::new());
        let budget = Budget::new(&self.pipes.monitor);
        loop {
            // A single item is sent immediately; batches form only under load.
            let next = poll_fn(|cx| {
                // The batch is sent before the task yields, so that the loop finds it.
                if batch.is_empty() {
                    ready!(budget.poll(cx));
                } else if budget.is_spent(cx.waker()) {
                    return Poll::Ready(None);
                }
                match budget.track(items.as_mut().poll_next(cx)) {
                    Poll::Pending if !batch.is_empty() => Poll::Ready(None),
                    next => next.map(Some),
                }
            });
            let over = match next.await {
                Some(Some(Ok(item))) => match append(&mut batch, &item) {
                    Ok(()) if batch.len() < BATCH => continue,
                    Ok(()) => None,
                    Err(unsendable) => Some(Err(unsendable)),
                },
                Some(Some(Err(error))) => Some(Ok(Err(error))),
                Some(None) => Some(Ok(Ok(()))),
                None => None,
            };
            if !batch.is_empty() {
                poll_fn(|cx| self.pipe.poll_credit(batch.len(), cx)).await;
                self.send(batch.split().freeze());
            }
            if let Some(over) = over {
                return over;
            }
        }
    }

    /// Marks the upload as complete. First waits until a handler has started, because the core
    /// would drop an earlier end-of-stream marker.
    pub(super) async fn finish(&self) {
        self.accepted().await;
        self.send(Bytes::new());
    }

    /// Resolves when the other end has accepted the stream.
    pub(super) async fn accepted(&self) {
        poll_fn(|cx| {
            let state = lock(&self.pipe.0);
            if state.allowed > 0 {
                return Poll::Ready(());
            }
            set_waker(state, |state| &mut state.writer, cx);
            Poll::Pending
        })
        .await;
    }

    fn send(&self, bytes: Bytes) {
        self.pipes.outbox.post(Request::Send(self.flow, bytes));
    }
}

impl Drop for PipeEnd {
    fn drop(&mut self) {
        // The pipe and its wakers outlive the lock, because this end has a reference too.
        lock(&self.pipes.open).remove(&self.flow);
    }
}

fn append<T: Datum>(batch: &mut BytesMut, item: &T) -> Result<(), Unsendable> {
    let bytes = item.encode().map_err(|error| Unsendable(error.to_string()))?;
    if bytes.len() > limits::CALL_BYTES {
        return Err(Unsendable(format!(
            "its size of {} bytes exceeds the limit of {} bytes",
            bytes.len(),
            limits::CALL_BYTES
        )));
    }
    item::append(batch, &bytes);
    Ok(())
}

/// Splits the received bytes of a streaming call into items.
#[derive(Debug)]
pub(super) struct Reader {
    end: Arc<PipeEnd>,
    buffer: BytesMut,
    /// Consumed bytes that have not been reported to the core yet.
    unreported: u64,
    budget: Budget,
}

impl Reader {
    pub(super) fn new(end: Arc<PipeEnd>) -> Self {
        let budget = Budget::new(&end.pipes.monitor);
        Self { end, buffer: BytesMut::new(), unreported: 0, budget }
    }

    /// Waits until the [`UploadGuard`] is dropped.
    pub(super) fn poll_released(&self, cx: &Context<'_>) -> Poll<()> {
        let state = lock(&self.end.pipe.0);
        if state.released {
            return Poll::Ready(());
        }
        set_waker(state, |state| &mut state.reader, cx);
        Poll::Pending
    }

    /// Polls for the length prefix of the next item. It grants no credit, and leaves errors to `poll`.
    pub(super) fn poll_size(&self, cx: &Context<'_>) -> Poll<usize> {
        let state = lock(&self.end.pipe.0);
        let received = state.received.iter().flat_map(|chunk| chunk.iter());
        let prefix = Vec::from_iter(self.buffer.iter().chain(received).copied().take(4));
        match item_length(&prefix) {
            Some(length) => Poll::Ready(length.min(limits::CALL_BYTES)),
            None if state.ended || state.released => Poll::Ready(0),
            None => {
                set_waker(state, |state| &mut state.reader, cx);
                Poll::Pending
            }
        }
    }

    /// Polls for the next item; `None` at the end of the stream.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, ReadError>>> {
        ready!(self.budget.poll(cx));
        loop {
            if let Some(item) = split_item(&mut self.buffer)? {
                return Poll::Ready(Some(Ok(item)));
            }
            match self.end.pipe.poll(cx)? {
                Poll::Ready(Some(bytes)) => {
                    self.unreported += bytes.len() as u64;
                    self.buffer.extend_from_slice(&bytes);
                    if self.unreported >= CREDIT_REPORT_BYTES {
                        let taken = std::mem::take(&mut self.unreported);
                        self.end.pipes.outbox.post(Request::Took(self.end.flow, taken));
                    }
                }
                Poll::Ready(None) if self.buffer.is_empty() => return Poll::Ready(None),
                Poll::Ready(None) => {
                    self.buffer.clear();
                    return Poll::Ready(Some(Err(ReadError::Truncated)));
                }
                Poll::Pending => return self.budget.track(Poll::Pending),
            }
        }
    }
}

/// Removes the first item from the buffer, if it is complete.
fn split_item(buffer: &mut BytesMut) -> Result<Option<Bytes>, ReadError> {
    let Some(length) = item_length(buffer) else { return Ok(None) };
    (length <= limits::CALL_BYTES).ok_or(ReadError::Malformed)?;
    let Ok((at, length)) = item::locate(buffer, 0) else { return Ok(None) };
    buffer.advance(at);
    Ok(Some(buffer.split_to(length).freeze()))
}

#[inline]
fn item_length(prefix: &[u8]) -> Option<usize> {
    match *prefix {
        [first, second, ..] if first & 0x80 == 0 => {
            Some(u16::from_be_bytes([first, second]).into())
        }
        [first, b, c, d, ..] => Some(u32::from_be_bytes([first & 0x7f, b, c, d]) as usize),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_reassembled_from_chunks_of_any_size() {
        let sizes = [0, 1, 100, item::LONG_FROM - 1, item::LONG_FROM, 100_000];
        let mut all = BytesMut::new();
        sizes.iter().for_each(|size| item::append(&mut all, &vec![*size as u8; *size]));
        for piece in [1, 7, 4_096, all.len()] {
            let (mut buffer, mut received) = (BytesMut::new(), Vec::new());
            for part in all.chunks(piece) {
                buffer.extend_from_slice(part);
                while let Some(item) = split_item(&mut buffer).expect("items") {
                    received.push(item.len());
                }
            }
            assert_eq!((received, buffer.len()), (sizes.to_vec(), 0));
        }
        let mut huge = BytesMut::from(&item::long(limits::CALL_BYTES + 1)[..]);
        assert!(
            split_item(&mut huge).is_err(),
            "an oversized length prefix is rejected immediately"
        );
    }
}
