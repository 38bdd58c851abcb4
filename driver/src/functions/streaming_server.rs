//! The handler's side of streaming calls: response streams and uploads.

use std::{future::Future, sync::Arc};

use bytes::Bytes;
use futures_util::{
    Stream,
    future::{AbortHandle, Abortable},
};
use mosaik_proto::{
    functions::{Form, Returned},
    wire::CloseCode,
};

use super::{
    byte_pipe::Reader,
    definition::CallContext,
    handler::{Builder, BuilderError, Handler, decode_request, encode, encode_result},
    registry::Run,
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
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it, or if
    /// the function [needs an id](Self::with_function_id).
    pub fn serve_stream<F, S>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> S + Send + Sync + 'static,
        S: Stream<Item = Result<Res, E>> + Send + 'static,
    {
        let run: Run = Box::new(move |bytes, context, end| {
            let items = decode_request(&bytes, &context).map(|request| function(request, context));
            Box::pin(async move {
                let items = items?;
                match end.ok_or(CloseCode::FUNCTION_OTHER_FORM)?.send_all(items).await {
                    Ok(Ok(())) => Ok(Returned::Ok(Bytes::new())),
                    Ok(Err(error)) => encode(&error).map(Returned::Err),
                    Err(error) => {
                        tracing::error!(%error, "aborted a response stream; the caller gets an error");
                        Err(CloseCode::FUNCTION_FAILED)
                    }
                }
            })
        });
        self.start(Form { streamed: true, ..Form::PLAIN }, run)
    }

    /// Serves a closure that reads a stream of requests and returns one result, for callers that
    /// use [`Caller::upload`](super::Caller::upload).
    ///
    /// Callers send only as fast as the function reads. The function may return before the last
    /// request. [`Requests`] describes what happens when an upload is aborted.
    ///
    /// # Errors
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it, or if
    /// the function [needs an id](Self::with_function_id).
    pub fn serve_upload<F, Fut>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Requests<Req>, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let run: Run = Box::new(move |_, context, end| {
            let Some(end) = end else {
                return Box::pin(async { Err(CloseCode::FUNCTION_OTHER_FORM) });
            };
            let guard = end.guard();
            let (abort, registration) = AbortHandle::new_pair();
            let result =
                function(Requests::new(Reader::new(Arc::new(end)), abort.clone()), context);
            Box::pin(async move {
                let _guard = guard;
                // An undecodable item fails the call, even if the function ignores the error.
                match Abortable::new(result, registration).await {
                    Ok(result) if result.is_err() || !abort.is_aborted() => encode_result(result),
                    _ => Err(CloseCode::FUNCTION_BAD_ARGUMENT),
                }
            })
        });
        self.start(Form { fed: true, ..Form::PLAIN }, run)
    }
}
