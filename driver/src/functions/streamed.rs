//! Functions whose answer or argument is a stream, at the handler.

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
    definition::CallContext,
    flow::{End, Reader},
    handler::{Builder, BuilderError, Handler, argument, encode},
    registry::{Outcome, Run},
    requests::Requests,
    stats::{Counted, Stats},
};
use crate::datum::Datum;

impl<Req: Datum, Res: Datum, E: Datum> Builder<'_, Req, Res, E> {
    /// Serves a closure whose answer is a stream of results, for callers that use
    /// [`Caller::stream`](super::Caller::stream). An error ends the stream. Items are made as the caller takes them: a stream
    /// is polled while there is room for its items. It is dropped when nobody waits for it any more.
    ///
    /// # Errors
    /// [`BuilderError`] if this node serves the function already, or cannot advertise it.
    pub fn serve_stream<F, S>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> S + Send + Sync + 'static,
        S: Stream<Item = Result<Res, E>> + Send + 'static,
    {
        let call = move |request, context| -> BoxStream<'static, Result<Res, E>> {
            Box::pin(function(request, context))
        };
        self.start(|stats| Arc::new(Streamed { call: Box::new(call), stats }))
    }

    /// Serves a closure that is given a stream of requests and returns one result, for callers that use
    /// [`Caller::upload`](super::Caller::upload). Callers send as the function takes; it may return before the last request.
    /// [`Requests`] describes aborted uploads.
    ///
    /// # Errors
    /// [`BuilderError`] if this node serves the function already, or cannot advertise it.
    pub fn serve_upload<F, Fut>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Requests<Req>, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let call = move |requests, context| -> BoxFuture<'static, Result<Res, E>> {
            Box::pin(function(requests, context))
        };
        self.start(|stats| Arc::new(Fed { call: Box::new(call), stats }))
    }
}

type StreamedCall<Req, Res, E> =
    Box<dyn Fn(Req, CallContext) -> BoxStream<'static, Result<Res, E>> + Send + Sync>;

/// A function whose answer is a stream, with its types.
struct Streamed<Req, Res, E> {
    call: StreamedCall<Req, Res, E>,
    stats: Arc<Stats>,
}

impl<Req: Datum, Res: Datum, E: Datum> Run for Streamed<Req, Res, E> {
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
        end: Option<End>,
    ) -> BoxFuture<'static, Outcome> {
        let counted = Counted::begin(&self.stats);
        let (items, end) = match (argument(&bytes, &context), end) {
            (Ok(request), Some(end)) => ((self.call)(request, context), end),
            (Err(code), _) => return Box::pin(async move { Err(code) }),
            (Ok(_), None) => return Box::pin(async { Err(CloseCode::FUNCTION_OTHER_FORM) }),
        };
        Box::pin(async move {
            let mut counted = counted;
            let outcome = match end.pour(items).await {
                Ok(Ok(())) => Ok(Returned::Ok(Bytes::new())),
                Ok(Err(error)) => encode(&error).map(Returned::Err),
                Err(error) => {
                    tracing::error!(%error, "a stream of answers ends, its caller is told");
                    Err(CloseCode::FUNCTION_FAILED)
                }
            };
            counted.served = outcome.is_ok();
            outcome
        })
    }
}

type FedCall<Req, Res, E> =
    Box<dyn Fn(Requests<Req>, CallContext) -> BoxFuture<'static, Result<Res, E>> + Send + Sync>;

/// A function whose argument is a stream, with its types.
struct Fed<Req, Res, E> {
    call: FedCall<Req, Res, E>,
    stats: Arc<Stats>,
}

impl<Req: Datum, Res: Datum, E: Datum> Run for Fed<Req, Res, E> {
    fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    fn form(&self) -> Form {
        Form { fed: true, ..Form::PLAIN }
    }

    fn run(&self, _: Bytes, context: CallContext, end: Option<End>) -> BoxFuture<'static, Outcome> {
        let counted = Counted::begin(&self.stats);
        let Some(end) = end else {
            return Box::pin(async { Err(CloseCode::FUNCTION_OTHER_FORM) });
        };
        let guard = end.guard();
        let (broken, breaks) = AbortHandle::new_pair();
        let result =
            (self.call)(Requests::new(Reader::new(Arc::new(end)), broken.clone()), context);
        Box::pin(async move {
            let (mut counted, _guard) = (counted, guard);
            // An undecodable item fails the call, even if the function ignores the error.
            let returned = match Abortable::new(result, breaks).await {
                Ok(Ok(value)) if !broken.is_aborted() => encode(&value).map(Returned::Ok),
                Ok(Err(error)) => encode(&error).map(Returned::Err),
                _ => Err(CloseCode::FUNCTION_BAD_ARGUMENT),
            };
            counted.served = returned.is_ok();
            returned
        })
    }
}
