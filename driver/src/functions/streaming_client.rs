//! The caller's side of streaming calls: response streams and uploads.

use std::{
    convert::Infallible,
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
    internal::Progress,
};

use super::{
    byte_pipe::{PipeEnd, ReadError, Reader, Unsendable},
    caller::{Caller, Registration, decode_result},
    error::CallError,
    registry::Pending,
};
use crate::{datum::Datum, sync::budget::Budget};

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// Calls a function that responds with a stream
    /// ([`serve_stream`](super::handler::Builder::serve_stream)). The call starts immediately.
    ///
    /// The stream applies backpressure: the handler produces items only as fast as they are read
    /// here. An error is always the last item. Dropping the stream cancels the function.
    ///
    /// The caller's timeout covers only the time until a handler starts; the stream itself may take
    /// any time. If the handler disconnects, the stream ends with [`CallError::Transport`] and does
    /// not fail over to another handler.
    pub fn stream(&self, request: Req) -> Answers<Res, E> {
        let argument = self.encode_request(&request);
        let state = match argument {
            Ok(argument) => {
                let call =
                    self.start_streaming_call(argument, Form { streamed: true, ..Form::PLAIN });
                State::Reading(Reader::new(Arc::clone(&call.end)), call)
            }
            Err(error) => State::Failed(error),
        };
        Answers { state, budget: Arc::clone(&self.open.registry.shared.budget), types: PhantomData }
    }

    /// Calls a function that takes a stream of requests
    /// ([`serve_upload`](super::handler::Builder::serve_upload)), and resolves to its response.
    ///
    /// Requests are sent as fast as the function reads them. If it responds before the last
    /// request, the remaining ones are dropped. The caller's timeout covers only the time until a
    /// handler starts. After that, the upload does not fail over to another handler.
    ///
    /// # Cancel safety
    /// Dropping the future aborts the upload and cancels the function, which may already have read
    /// some requests.
    ///
    /// # Errors
    /// As for [`call`](Self::call). A request that cannot be encoded aborts the upload with
    /// [`CallError::Transport`], because the function may have read earlier ones.
    pub fn upload<S: Stream<Item = Req> + Send>(
        &self,
        requests: S,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + use<S, Req, Res, E> {
        self.clone().run_upload(requests)
    }

    async fn run_upload(
        self,
        requests: impl Stream<Item = Req> + Send,
    ) -> Result<Res, CallError<E>> {
        self.open.registry.shared.budget.proceed_if_stopping().await;
        let call = self.start_streaming_call(Bytes::new(), Form { fed: true, ..Form::PLAIN });
        let answer = poll_fn(|cx| call.pending.poll(cx));
        let sends = async {
            let Ok(()) = call.end.send_all(requests.map(Ok::<_, Infallible>)).await?;
            call.end.finish().await;
            Ok(())
        };
        match select(answer, pin!(sends)).await {
            Either::Left((answer, _)) => decode_result(answer),
            Either::Right((Ok(()), answer)) => decode_result(answer.await),
            Either::Right((Err(error), _)) => {
                Err(CallError::Transport(Box::new(UploadAborted(error))))
            }
        }
    }

    fn start_streaming_call(&self, argument: Bytes, form: Form) -> StreamingCall {
        let (open, registry) = (Arc::clone(&self.open), &self.open.registry);
        let call = registry.next_call_id();
        // Register the pipe before the call, so that the event loop finds it when the first bytes
        // arrive.
        let end = Arc::new(PipeEnd::new(&registry.pipes, Flow::Call(call)));
        let pending = registry.call(call, self.state.id, &self.state, argument, self.terms(form));
        StreamingCall { call, pending, end, open }
    }

    /// Sends the only item of an upload, and resolves once a handler has started the call. The
    /// function cannot see a complete upload before [`Offer::complete`], even if this fails.
    ///
    /// `request` is called once a node has accepted the upload.
    ///
    /// # Errors
    /// As for [`upload`](Self::upload).
    #[doc(hidden)]
    pub async fn offer(
        &self,
        request: impl FnOnce() -> Req,
    ) -> Result<Offer<Res, E>, CallError<E>> {
        self.open.registry.shared.budget.proceed_if_stopping().await;
        let call = self.start_streaming_call(Bytes::new(), Form { fed: true, ..Form::PLAIN });
        let answer = poll_fn(|cx| call.pending.poll(cx));
        let items = futures_util::stream::once(async {
            call.end.accepted().await;
            Ok::<_, Infallible>(request())
        });
        match select(answer, pin!(call.end.send_all(items))).await {
            Either::Left((answer, _)) => {
                decode_result::<Res, E>(answer)?;
                return Err(CallError::Transport(Box::new(EarlyResponse)));
            }
            Either::Right((Err(error), _)) => {
                return Err(CallError::Transport(Box::new(UploadAborted(error))));
            }
            Either::Right((Ok(Ok(())), _)) => {}
        }
        Ok(Offer { call, types: PhantomData })
    }

    /// Makes a streaming call fail if its node falls silent before the call has made this progress,
    /// and another handler is available (FUN-22).
    #[doc(hidden)]
    #[must_use]
    pub const fn probing_until(mut self, progress: Progress) -> Self {
        self.probed_until = progress;
        self
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the upload was aborted, and the function may have read a part of it: {0}")]
struct UploadAborted(#[source] Unsendable);

#[derive(Debug, thiserror::Error)]
#[error("the function responded before the upload was complete")]
struct EarlyResponse;

/// An upload whose item is sent, but not its end. Dropping it aborts the upload.
#[derive(derive_more::Debug)]
#[debug("Offer {{ .. }}")]
pub struct Offer<Res, E> {
    call: StreamingCall,
    types: PhantomData<fn() -> (Res, E)>,
}

impl<Res: Datum, E: Datum> Offer<Res, E> {
    /// Ends the upload, and resolves to the response.
    ///
    /// # Errors
    /// As for [`Caller::upload`].
    pub async fn complete(self) -> Result<Res, CallError<E>> {
        self.call.end.finish().await;
        decode_result(poll_fn(|cx| self.call.pending.poll(cx)).await)
    }
}

/// A streaming call in progress. Dropping it before the call completes cancels the call.
struct StreamingCall {
    call: CallId,
    pending: Arc<Pending>,
    end: Arc<PipeEnd>,
    /// Keeps the caller registered even if its handle is dropped.
    open: Arc<Registration>,
}

impl Drop for StreamingCall {
    fn drop(&mut self) {
        self.open.registry.cancel(self.call);
    }
}

/// The stream of responses to one call, in order. An error is always the last item. Dropping the
/// stream cancels the function.
#[must_use = "dropping the response stream cancels the call"]
#[derive(derive_more::Debug)]
#[debug("Answers {{ .. }}")]
pub struct Answers<Res, E = ()> {
    state: State<E>,
    budget: Arc<Budget>,
    types: PhantomData<fn() -> Res>,
}

enum State<E> {
    Reading(Reader, StreamingCall),
    Failed(CallError<E>),
    Done,
}

impl<Res, E> Answers<Res, E> {
    /// Repeats the call on another node, unless it has ended (FUN-28). This one continues.
    #[doc(hidden)]
    #[must_use]
    pub fn hedge(&self) -> Option<Self> {
        let State::Reading(_, first) = &self.state else { return None };
        let (open, registry) = (Arc::clone(&first.open), &first.open.registry);
        let caller = registry.caller(open.id)?;
        let call = registry.next_call_id();
        let end = Arc::new(PipeEnd::new(&registry.pipes, Flow::Call(call)));
        let reader = Reader::new(Arc::clone(&end));
        let pending = registry.hedge(call, &caller, first.call);
        let state = State::Reading(reader, StreamingCall { call, pending, end, open });
        Some(Self { state, budget: Arc::clone(&self.budget), types: PhantomData })
    }
}

impl<Res: Datum, E: Datum> Stream for Answers<Res, E> {
    type Item = Result<Res, CallError<E>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let answer = match &mut self.state {
            State::Reading(reader, call) => match reader.poll(cx) {
                Poll::Ready(Some(Ok(bytes))) => {
                    Some(Res::decode(&bytes).map_err(|error| CallError::Decode(Box::new(error))))
                }
                // Prefer the error that ended the call, which is more informative than the
                // truncation.
                Poll::Ready(Some(Err(error @ ReadError::Truncated))) => match call.pending.poll(cx)
                {
                    Poll::Ready(Err(failure)) => Some(Err(failure.into())),
                    _ => Some(Err(CallError::Decode(Box::new(error)))),
                },
                Poll::Ready(Some(Err(error))) => Some(Err(CallError::Decode(Box::new(error)))),
                Poll::Ready(None) => match call.pending.poll(cx) {
                    Poll::Ready(Ok(Returned::Ok(_))) => None,
                    Poll::Ready(result) => decode_result::<Res, E>(result).err().map(Err),
                    Poll::Pending => return Poll::Pending,
                },
                Poll::Pending => return Poll::Pending,
            },
            State::Failed(_) => match std::mem::replace(&mut self.state, State::Done) {
                State::Failed(error) => Some(Err(error)),
                _ => None,
            },
            State::Done => return self.budget.poll_if_stopping(cx).map(|()| None),
        };
        if !matches!(answer, Some(Ok(_))) {
            self.state = State::Done;
        }
        Poll::Ready(answer)
    }
}

impl<Res: Datum, E: Datum> FusedStream for Answers<Res, E> {
    fn is_terminated(&self) -> bool {
        matches!(self.state, State::Done)
    }
}

// Only the error in `State::Failed` could be `!Unpin`, and it is never pinned.
impl<Res, E> Unpin for Answers<Res, E> {}
