//! The traits that `function!` implements.

use futures::Stream;
#[cfg(doc)]
use mosaik_driver::functions::Caller;
use mosaik_driver::{
    Datum, Network,
    functions::{
        CallContext, Handler, Requests,
        handler::{self, BuilderError},
    },
};

/// A declared function that this program can serve.
pub trait FunctionHandler {
    /// The request type.
    type Req: Datum;
    /// The response type.
    type Res: Datum;
    /// The application error type.
    type Err: Datum;

    /// Returns a handler builder with the declared settings.
    fn handler_builder(network: &Network) -> handler::Builder<'_, Self::Req, Self::Res, Self::Err>;

    /// Serves the function with this closure.
    ///
    /// # Errors
    /// [`BuilderError`] if the node serves the function already.
    fn handler<F, Fut>(network: &Network, function: F) -> Result<HandlerOf<Self>, BuilderError>
    where
        F: Fn(Self::Req, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Self::Res, Self::Err>> + Send + 'static,
    {
        Self::handler_builder(network).serve(function)
    }

    /// Serves the function with a closure that returns a stream of responses, for
    /// [`Caller::stream`].
    ///
    /// # Errors
    /// [`BuilderError`] if the node serves the function already.
    fn stream_handler<F, S>(network: &Network, function: F) -> Result<HandlerOf<Self>, BuilderError>
    where
        F: Fn(Self::Req, CallContext) -> S + Send + Sync + 'static,
        S: Stream<Item = Result<Self::Res, Self::Err>> + Send + 'static,
    {
        Self::handler_builder(network).serve_stream(function)
    }

    /// Serves the function with a closure that is given a stream of requests, for [`Caller::upload`].
    ///
    /// # Errors
    /// [`BuilderError`] if the node serves the function already.
    fn upload_handler<F, Fut>(
        network: &Network,
        function: F,
    ) -> Result<HandlerOf<Self>, BuilderError>
    where
        F: Fn(Requests<Self::Req>, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Self::Res, Self::Err>> + Send + 'static,
    {
        Self::handler_builder(network).serve_upload(function)
    }
}

/// A declared function that this program can call.
pub trait FunctionCaller {
    /// The type that calls the function.
    type Caller;

    /// Creates a caller with the declared settings.
    fn caller(network: &Network) -> Self::Caller;

    /// Creates a caller, and resolves once a handler is available.
    fn online_caller(
        network: &Network,
    ) -> impl Future<Output = Self::Caller> + Send + Sync + 'static;
}

/// The handler type of a declared function.
pub type HandlerOf<F> =
    Handler<<F as FunctionHandler>::Req, <F as FunctionHandler>::Res, <F as FunctionHandler>::Err>;
/// The caller type of a declared function.
pub type CallerOf<F> = <F as FunctionCaller>::Caller;

/// The id of a function that is declared without one.
#[must_use]
pub fn id_of_types(names: &[&str]) -> mosaik_driver::functions::FunctionId {
    names.concat().as_str().into()
}
