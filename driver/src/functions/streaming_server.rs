//! The handler's side of streaming calls: response streams and uploads.

use std::{future::Future, sync::Arc};

use bytes::Bytes;
use futures_util::{
    Stream,
    future::{AbortHandle, Abortable, BoxFuture},
    stream::BoxStream,
};
use mosaik_proto::{
    functions::{Form, Returned},
    wire::CloseCode,
};

use super::{
    byte_pipe::{PipeEnd, Reader},
    definition::CallContext,
    handler::{Builder, BuilderError, Handler, decode_request, encode},
    registry::{ErasedFunction, Outcome},
    stats::{InFlightGuard, Stats},
    upload_stream::Requests,
};
use crate::datum::Datum;

impl<Req: Datum, Res: Datum, E: Datum> Builder<'_, Req, Res, E> {
    /// Serves a closure that returns a stream of results, for callers that use
    /// [`Caller::stream`](super::Caller::stream).
    ///
    /// The stream is polled only while the caller has room for more items (backpressure). An error
    /// ends it. It is dropped when the caller cancels the call or disconnects.
    ///
    /// # Errors
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it.
    pub fn serve_stream<F, S>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> S + Send + Sync + 'static,
        S: Stream<Item = Result<Res, E>> + Send + 'static,
    {
        let call = move |request, context| -> BoxStream<'static, Result<Res, E>> {
            Box::pin(function(request, context))
        };
        self.start(|stats| Arc::new(StreamingFunction { call: Box::new(call), stats }))
    }

    /// Serves a closure that reads a stream of requests and returns one result, for callers that
    /// use [`Caller::upload`](super::Caller::upload).
    ///
    /// Callers send only as fast as the function reads. The function may return before the last
    /// request. [`Requests`] describes what happens when an upload is aborted.
    ///
    /// # Errors
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it.
    pub fn serve_upload<F, Fut>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Requests<Req>, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let call = move |requests, context| -> BoxFuture<'static, Result<Res, E>> {
            Box::pin(function(requests, context))
        };
        self.start(|stats| Arc::new(UploadFunction { call: Box::new(call), stats }))
    }
}

type StreamedCall<Req, Res, E> =
    Box<dyn Fn(Req, CallContext) -> BoxStream<'static, Result<Res, E>> + Send + Sync>;

/// Adapts a typed function that returns a response stream to `ErasedFunction`.
struct StreamingFunction<Req, Res, E> {
    call: StreamedCall<Req, Res, E>,
    stats: Arc<Stats>,
}

impl<Req: Datum, Res: Datum, E: Datum> ErasedFunction for StreamingFunction<Req, Res, E> {
    fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    fn form(&self) -> Form {
        Form { streamed: true, ..Form::PLAIN }
    }

    fn run(
        &self,
        bytes: Bytes,
        context: CallContext,
        end: Option<PipeEnd>,
    ) -> BoxFuture<'static, Outcome> {
        let in_flight = InFlightGuard::begin(&self.stats);
        let (items, end) = match (decode_request(&bytes, &context), end) {
            (Ok(request), Some(end)) => ((self.call)(request, context), end),
            (Err(code), _) => return Box::pin(async move { Err(code) }),
            (Ok(_), None) => return Box::pin(async { Err(CloseCode::FUNCTION_OTHER_FORM) }),
        };
        Box::pin(async move {
            let mut in_flight = in_flight;
            let outcome = match end.send_all(items).await {
                Ok(Ok(())) => Ok(Returned::Ok(Bytes::new())),
                Ok(Err(error)) => encode(&error).map(Returned::Err),
                Err(error) => {
                    tracing::error!(%error, "aborted a response stream; the caller gets an error");
                    Err(CloseCode::FUNCTION_FAILED)
                }
            };
            in_flight.on_outcome(&outcome);
            outcome
        })
    }
}

type UploadCall<Req, Res, E> =
    Box<dyn Fn(Requests<Req>, CallContext) -> BoxFuture<'static, Result<Res, E>> + Send + Sync>;

/// Adapts a typed function that reads a request stream (an upload) to `ErasedFunction`.
struct UploadFunction<Req, Res, E> {
    call: UploadCall<Req, Res, E>,
    stats: Arc<Stats>,
}

impl<Req: Datum, Res: Datum, E: Datum> ErasedFunction for UploadFunction<Req, Res, E> {
    fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    fn form(&self) -> Form {
        Form { fed: true, ..Form::PLAIN }
    }

    fn run(
        &self,
        _: Bytes,
        context: CallContext,
        end: Option<PipeEnd>,
    ) -> BoxFuture<'static, Outcome> {
        let in_flight = InFlightGuard::begin(&self.stats);
        let Some(end) = end else {
            return Box::pin(async { Err(CloseCode::FUNCTION_OTHER_FORM) });
        };
        let guard = end.guard();
        let (abort, registration) = AbortHandle::new_pair();
        let result = (self.call)(Requests::new(Reader::new(Arc::new(end)), abort.clone()), context);
        Box::pin(async move {
            let (mut in_flight, _guard) = (in_flight, guard);
            // An undecodable item fails the call, even if the function ignores the error.
            let returned = match Abortable::new(result, registration).await {
                Ok(Ok(value)) if !abort.is_aborted() => encode(&value).map(Returned::Ok),
                Ok(Err(error)) => encode(&error).map(Returned::Err),
                _ => Err(CloseCode::FUNCTION_BAD_ARGUMENT),
            };
            in_flight.on_outcome(&returned);
            returned
        })
    }
}
