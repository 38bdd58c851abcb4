//! `network.functions()`: the entry point for creating handlers and callers.

use std::sync::Arc;

use super::{
    caller,
    definition::{Function, FunctionDef},
    handler,
    registry::Registry,
};
use crate::datum::Datum;

/// Creates handlers (RPC servers) and callers (RPC clients). Returned by `network.functions()`.
#[derive(Clone, Debug)]
pub struct Functions {
    pub(crate) registry: Arc<Registry>,
}

impl Functions {
    /// Returns a builder for a handler. Its types are inferred from the closure that it serves.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let double = network.functions().handler().with_function_id("double");
    /// let _handler = double.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
    /// network.closed().await; // Serves for as long as `_handler` is alive.
    /// # Ok(())
    /// # }
    /// ```
    pub fn handler<Req: Datum, Res: Datum, E: Datum>(&self) -> handler::Builder<'_, Req, Res, E> {
        handler::Builder::new(&self.registry, None, false)
    }

    /// Returns a builder for a handler of the given function definition.
    pub fn handler_of<Req: Datum, Res: Datum, E: Datum>(
        &self,
        function: FunctionDef<Req, Res, E>,
    ) -> handler::Builder<'_, Req, Res, E> {
        handler::Builder::new(&self.registry, Some(function.id()), function.function_id.is_some())
    }

    /// Returns a builder for a caller (an RPC client).
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let double = network.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    /// assert_eq!(double.call(21).await?, 42);
    /// # Ok(())
    /// # }
    /// ```
    pub fn caller<Req: Datum, Res: Datum, E: Datum>(&self) -> caller::Builder<'_, Req, Res, E> {
        self.caller_of(FunctionDef::new())
    }

    /// Returns a builder for a caller of the given function definition.
    pub fn caller_of<Req: Datum, Res: Datum, E: Datum>(
        &self,
        function: FunctionDef<Req, Res, E>,
    ) -> caller::Builder<'_, Req, Res, E> {
        caller::Builder::new(&self.registry, function.function_id)
    }

    /// Returns a builder for a caller of a type that implements [`Function`].
    pub fn caller_for<F: Function>(&self) -> caller::Builder<'_, F::Req, F::Res, F::Err> {
        caller::Builder::new(&self.registry, Some(F::signature()))
    }
}
