//! Flows: the streams of calls, as handles and the loop share them.

use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::Stream;
use mosaik_proto::{
    functions::{Flow, Request},
    limits,
    streams::item,
};

use super::outbox::Outbox;
use crate::{datum::Datum, sync::cell::lock};

/// Bytes of items from which on a batch does not wait for more.
const BATCH: usize = 16 * 1024;
/// Bytes taken before the core hears of it.
const TOLD: u64 = limits::FLOW_WINDOW / 4;

/// The pipes of all calls with streams of one node.
#[derive(Debug)]
pub(super) struct Pipes {
    open: Mutex<BTreeMap<Flow, Arc<Pipe>>>,
    outbox: Arc<Outbox>,
}

impl Pipes {
    pub(super) fn new(outbox: Arc<Outbox>) -> Self {
        Self { open: Mutex::default(), outbox }
    }

    /// Does something with one end of a call with streams, if somebody has it still.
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

/// The bytes that arrived at one end of a call with streams, and the number that may leave it.
#[derive(Debug, Default)]
pub(super) struct Pipe(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    came: VecDeque<Bytes>,
    /// The other end has sent everything.
    ended: bool,
    /// The function of an upload has returned or was stopped, so nothing more is accepted.
    released: bool,
    reader: Option<Waker>,
    given: u64,
    allowed: u64,
    writer: Option<Waker>,
}

impl Pipe {
    /// Takes bytes of the other end; none are its end.
    pub(super) fn come(&self, bytes: Bytes) {
        self.change(|state| {
            if state.released {
                return None;
            } else if bytes.is_empty() {
                state.ended = true;
            } else {
                state.came.push_back(bytes);
            }
            state.reader.take()
        });
    }

    /// Notes that the call has ended.
    pub(super) fn end(&self) {
        self.come(Bytes::new());
    }

    /// Notes the bytes that may go out in all.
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

    /// The next bytes, or `None` behind the last.
    fn poll(&self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, ReadError>>> {
        let state = &mut *lock(&self.0);
        match state.came.pop_front() {
            Some(bytes) => Poll::Ready(Some(Ok(bytes))),
            None if state.ended => Poll::Ready(None),
            None if state.released => Poll::Ready(Some(Err(ReadError::Aborted))),
            None => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Waits until something may go out, and counts so many bytes as given.
    fn poll_give(&self, bytes: usize, cx: &Context<'_>) -> Poll<()> {
        let state = &mut *lock(&self.0);
        if state.given < state.allowed {
            state.given += bytes as u64;
            return Poll::Ready(());
        }
        state.writer = Some(cx.waker().clone());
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

/// One end of a call with streams. The loop knows it as long as this lives.
#[derive(Debug)]
pub(super) struct End {
    flow: Flow,
    pipe: Arc<Pipe>,
    pipes: Arc<Pipes>,
}

/// A stream has an item without an encoding, or a larger one than a call may carry.
#[derive(Debug, thiserror::Error)]
#[error("an item of a stream cannot be sent: {0}")]
pub(super) struct Unsendable(String);

/// Why a reader has no next item.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("the received bytes are not a stream of items")]
    Malformed,
    #[error("the stream ended within an item")]
    Truncated,
    #[error("the call ended before the stream")]
    Aborted,
}

impl End {
    pub(super) fn new(pipes: &Arc<Pipes>, flow: Flow) -> Self {
        let pipe = Arc::<Pipe>::default();
        lock(&pipes.open).insert(flow, Arc::clone(&pipe));
        Self { flow, pipe, pipes: Arc::clone(pipes) }
    }

    pub(super) fn guard(&self) -> UploadGuard {
        UploadGuard(Arc::clone(&self.pipe))
    }

    /// Sends all items of a stream, as the other end has room. Ends with the stream's own error, behind the items before it.
    pub(super) async fn pour<T: Datum, E>(
        &self,
        items: impl Stream<Item = Result<T, E>>,
    ) -> Result<Result<(), E>, Unsendable> {
        let (mut items, mut batch) = (pin!(items), BytesMut::new());
        loop {
            // A lone item leaves at once; load makes batches.
            let next = poll_fn(|cx| match items.as_mut().poll_next(cx) {
                Poll::Pending if !batch.is_empty() => Poll::Ready(None),
                next => next.map(Some),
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
                poll_fn(|cx| self.pipe.poll_give(batch.len(), cx)).await;
                self.send(batch.split().freeze());
            }
            if let Some(over) = over {
                return over;
            }
        }
    }

    /// Marks the upload as complete. Waits until a handler has begun, because the core would drop an earlier mark.
    pub(super) async fn finish(&self) {
        poll_fn(|cx| {
            let state = &mut *lock(&self.pipe.0);
            state.writer = Some(cx.waker().clone());
            if state.allowed > 0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.send(Bytes::new());
    }

    fn send(&self, bytes: Bytes) {
        self.pipes.outbox.post(Request::Send(self.flow, bytes));
    }
}

impl Drop for End {
    fn drop(&mut self) {
        lock(&self.pipes.open).remove(&self.flow);
    }
}

fn append<T: Datum>(batch: &mut BytesMut, item: &T) -> Result<(), Unsendable> {
    let bytes = item.encode().map_err(|error| Unsendable(error.to_string()))?;
    if bytes.len() > limits::CALL_BYTES {
        return Err(Unsendable(format!("it has {} bytes", bytes.len())));
    }
    item::append(batch, &bytes);
    Ok(())
}

/// Cuts what comes into items.
#[derive(Debug)]
pub(super) struct Reader {
    end: Arc<End>,
    buffer: BytesMut,
    /// Bytes taken of which the core has not heard.
    untold: u64,
}

impl Reader {
    pub(super) fn new(end: Arc<End>) -> Self {
        Self { end, buffer: BytesMut::new(), untold: 0 }
    }

    /// Waits until the [`UploadGuard`] is dropped.
    pub(super) fn poll_released(&self, cx: &Context<'_>) -> Poll<()> {
        let state = &mut *lock(&self.end.pipe.0);
        state.reader = Some(cx.waker().clone());
        if state.released { Poll::Ready(()) } else { Poll::Pending }
    }

    /// The next item, or `None` behind the last.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, ReadError>>> {
        loop {
            match cut(&mut self.buffer) {
                Ok(Some(item)) => return Poll::Ready(Some(Ok(item))),
                Ok(None) => {}
                Err(malformed) => return Poll::Ready(Some(Err(malformed))),
            }
            match self.end.pipe.poll(cx) {
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(Some(Ok(bytes))) => {
                    self.untold += bytes.len() as u64;
                    self.buffer.extend_from_slice(&bytes);
                    if self.untold >= TOLD {
                        let taken = std::mem::take(&mut self.untold);
                        self.end.pipes.outbox.post(Request::Took(self.end.flow, taken));
                    }
                }
                Poll::Ready(None) if self.buffer.is_empty() => return Poll::Ready(None),
                Poll::Ready(None) => {
                    self.buffer.clear();
                    return Poll::Ready(Some(Err(ReadError::Truncated)));
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Takes the first item off, if it is whole.
fn cut(buffer: &mut BytesMut) -> Result<Option<Bytes>, ReadError> {
    let length = match **buffer {
        [first, second, ..] if first & 0x80 == 0 => {
            usize::from(u16::from_be_bytes([first, second]))
        }
        [first, b, c, d, ..] => u32::from_be_bytes([first & 0x7f, b, c, d]) as usize,
        _ => return Ok(None),
    };
    if length > limits::CALL_BYTES {
        return Err(ReadError::Malformed);
    }
    let Ok((at, length)) = item::locate(buffer, 0) else { return Ok(None) };
    buffer.advance(at);
    Ok(Some(buffer.split_to(length).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_come_whole_whatever_the_pieces() {
        let sizes = [0, 1, 100, item::LONG_FROM - 1, item::LONG_FROM, 100_000];
        let mut all = BytesMut::new();
        sizes.iter().for_each(|size| item::append(&mut all, &vec![*size as u8; *size]));
        for piece in [1, 7, 4_096, all.len()] {
            let (mut buffer, mut came) = (BytesMut::new(), Vec::new());
            for part in all.chunks(piece) {
                buffer.extend_from_slice(part);
                while let Some(item) = cut(&mut buffer).expect("items") {
                    came.push(item.len());
                }
            }
            assert_eq!((came, buffer.len()), (sizes.to_vec(), 0));
        }
        let mut huge = BytesMut::from(&item::long(limits::CALL_BYTES + 1)[..]);
        assert!(cut(&mut huge).is_err(), "nobody waits for more than an item may have");
    }
}
