//! Calls whose answer or argument is a stream, at the caller.

use std::{
    convert::Infallible,
    fmt,
    future::poll_fn,
    marker::PhantomData,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt as _,
    future::{Either, select},
    stream::FusedStream,
};
use mosaik_proto::{
    functions::{Flow, Form, Returned},
    ids::CallId,
};

use super::{
    caller::{Caller, Open, returned},
    error::CallError,
    flow::{End, ReadError, Reader, Unsendable},
    registry::Pending,
};
use crate::datum::Datum;

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// Calls a function whose answer is a stream ([`serve_stream`](super::handler::Builder::serve_stream)). The handler makes
    /// items as they are taken here. An error is the last item; dropping the stream stops the function.
    ///
    /// The caller's time limit is for a handler to begin; the answer may take any time. A stream whose handler is lost ends with
    /// [`CallError::Transport`], and no other handler goes on with it.
    pub fn stream(&self, request: Req) -> Answers<Res, E> {
        let argument = self.argument(&request);
        let state = match argument {
            Ok(argument) => {
                let call = self.ongoing(argument, Form { streamed: true, ..Form::PLAIN });
                State::Reads(Reader::new(Arc::clone(&call.end)), call)
            }
            Err(error) => State::Failed(error),
        };
        Answers { state, types: PhantomData }
    }

    /// Calls a function whose argument is a stream ([`serve_upload`](super::handler::Builder::serve_upload)). Requests are sent
    /// as the function takes them. The answer may come before the last one; the others are dropped then.
    ///
    /// # Errors
    /// As [`call`](Self::call). The caller's time limit is for a handler to begin; no other one goes on if that is lost. An
    /// item that cannot be encoded aborts the upload with [`CallError::Transport`], because the function may have read
    /// earlier ones.
    pub async fn upload(
        &self,
        requests: impl Stream<Item = Req> + Send,
    ) -> Result<Res, CallError<E>> {
        let call = self.ongoing(Bytes::new(), Form { fed: true, ..Form::PLAIN });
        let answer = poll_fn(|cx| call.pending.poll(cx));
        let sends = async {
            let Ok(()) = call.end.pour(requests.map(Ok::<_, Infallible>)).await?;
            call.end.finish().await;
            Ok(())
        };
        match select(answer, pin!(sends)).await {
            Either::Left((answer, _)) => returned(answer),
            Either::Right((Ok(()), answer)) => returned(answer.await),
            Either::Right((Err(error), _)) => {
                Err(CallError::Transport(Box::new(UploadAborted(error))))
            }
        }
    }

    fn ongoing(&self, argument: Bytes, form: Form) -> Ongoing {
        let (open, registry) = (Arc::clone(&self.open), &self.open.registry);
        let call = registry.number();
        // The loop finds it when the first bytes come.
        let end = Arc::new(End::new(&registry.pipes, Flow::Call(call)));
        let pending = registry.call(call, &self.cell, argument, self.terms(form), None);
        Ongoing { call, pending, end, open }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the upload was aborted, and the function may have read a part of it: {0}")]
struct UploadAborted(#[source] Unsendable);

/// A call with streams that goes on. Dropped before its end it is given up.
struct Ongoing {
    call: CallId,
    pending: Arc<Pending>,
    end: Arc<End>,
    /// Keeps the caller open, whose handle may be gone.
    open: Arc<Open>,
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        self.open.registry.give_up(self.call);
    }
}

/// The answers of one call, in their order. An error is the last one. Dropping it stops the function.
#[must_use = "the function is stopped when its answers are dropped"]
pub struct Answers<Res, E = ()> {
    state: State<E>,
    types: PhantomData<fn() -> Res>,
}

enum State<E> {
    Reads(Reader, Ongoing),
    Failed(CallError<E>),
    Over,
}

impl<Res: Datum, E: Datum> Stream for Answers<Res, E> {
    type Item = Result<Res, CallError<E>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let answer = match &mut self.state {
            State::Reads(reader, call) => match reader.poll(cx) {
                Poll::Ready(Some(Ok(bytes))) => {
                    Some(Res::decode(&bytes).map_err(|error| CallError::Decode(Box::new(error))))
                }
                // The reason for which the call ended says more than the partial item.
                Poll::Ready(Some(Err(error @ ReadError::Truncated))) => match call.pending.poll(cx)
                {
                    Poll::Ready(Err(failure)) => Some(Err(failure.into())),
                    _ => Some(Err(CallError::Decode(Box::new(error)))),
                },
                Poll::Ready(Some(Err(error))) => Some(Err(CallError::Decode(Box::new(error)))),
                Poll::Ready(None) => match call.pending.poll(cx) {
                    Poll::Ready(Ok(Returned::Ok(_))) => None,
                    Poll::Ready(result) => returned::<Res, E>(result).err().map(Err),
                    Poll::Pending => return Poll::Pending,
                },
                Poll::Pending => return Poll::Pending,
            },
            State::Failed(_) => match std::mem::replace(&mut self.state, State::Over) {
                State::Failed(error) => Some(Err(error)),
                _ => None,
            },
            State::Over => None,
        };
        if !matches!(answer, Some(Ok(_))) {
            self.state = State::Over;
        }
        Poll::Ready(answer)
    }
}

impl<Res: Datum, E: Datum> FusedStream for Answers<Res, E> {
    fn is_terminated(&self) -> bool {
        matches!(self.state, State::Over)
    }
}

// The error in `State::Failed` is the only field that could mind, and it is never pinned.
impl<Res, E> Unpin for Answers<Res, E> {}

impl<Res, E> fmt::Debug for Answers<Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").finish_non_exhaustive()
    }
}
