//! Function definitions: their types, their ids and the context of a call.

use std::{future::Future, marker::PhantomData, sync::Arc, time::Duration};

use mosaik_proto::{PeerId, discovery::PeerEntry, ids::FunctionId};

use super::error::BuilderError;
use crate::{datum::Datum, shared::common_types::is_common};

/// Defines a function by its request, response and error types, and optionally an explicit id.
#[derive(derive_more::Debug)]
pub struct FunctionDef<Req, Res, E = ()> {
    /// The explicit id, or `None` to derive it from the type names.
    pub function_id: Option<FunctionId>,
    #[debug(skip)]
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<Req, Res, E> FunctionDef<Req, Res, E> {
    /// Defines a function whose id is derived from its type names. One of them must have a type
    /// from another crate than `std` and `bytes` in it.
    #[must_use]
    pub const fn new() -> Self {
        Self { function_id: None, types: PhantomData }
    }

    /// Defines a function with an explicit id.
    #[must_use]
    pub const fn with_function_id(id: FunctionId) -> Self {
        Self { function_id: Some(id), types: PhantomData }
    }

    /// The id of the function.
    #[must_use]
    pub fn id(&self) -> FunctionId {
        self.function_id.unwrap_or_else(|| {
            let names = [std::any::type_name::<Req>(), std::any::type_name::<Res>()];
            FunctionId::from(names.concat().as_str())
        })
    }

    /// FUN-31: fails if the type names are too common to identify a function.
    pub(super) fn check_derived_id() -> Result<(), BuilderError> {
        let (request, response) = (std::any::type_name::<Req>(), std::any::type_name::<Res>());
        let is_distinct = !is_common(request) || !is_common(response);
        is_distinct.ok_or(BuilderError::Unnamed { request, response })
    }
}

impl<Req, Res, E> Default for FunctionDef<Req, Res, E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<Req, Res, E> Clone for FunctionDef<Req, Res, E> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Req, Res, E> Copy for FunctionDef<Req, Res, E> {}

/// A function implemented as a type, which can hold state. Closures do not need this trait: see
/// [`Builder::serve`](super::handler::Builder::serve).
pub trait Function: Send + Sync + 'static {
    /// The request type.
    type Req: Datum;
    /// The response type.
    type Res: Datum;
    /// The application error type.
    type Err: Datum;

    /// Handles one call. The future is dropped at its next `await` if the call is cancelled.
    fn call(
        &self,
        request: Self::Req,
        context: CallContext,
    ) -> impl Future<Output = Result<Self::Res, Self::Err>> + Send;

    /// The id of the function. Default: the names of its types.
    #[must_use]
    fn signature() -> FunctionId {
        let names = [
            std::any::type_name::<Self>(),
            std::any::type_name::<Self::Req>(),
            std::any::type_name::<Self::Res>(),
        ];
        FunctionId::from(names.concat().as_str())
    }
}

/// Metadata about a call: the calling peer and its remaining timeout.
#[derive(Clone, Debug)]
pub struct CallContext {
    pub(super) caller: PeerEntry,
    pub(super) left: Duration,
    pub(super) origin: Option<Arc<Origin>>,
}

/// The client of JSON access for which this node makes a call.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) peer: PeerId,
    pub(super) token_name: Option<String>,
}

impl CallContext {
    /// Returns the calling peer's entry, as of when the call arrived.
    #[must_use]
    pub const fn caller(&self) -> &PeerEntry {
        &self.caller
    }

    /// Consumes the context and returns the calling peer's entry.
    #[must_use]
    pub fn into_caller(self) -> PeerEntry {
        self.caller
    }

    /// Returns the authenticated id of the JSON client for which this node's own `json::Api` makes the
    /// call. For a request over HTTP, that is the node of the HTTP server. The [caller](Self::caller) is
    /// then this node.
    ///
    /// It is `None` for any other call, also from an `Api` on another node. Treat such a caller as
    /// unidentified.
    #[must_use]
    pub fn client(&self) -> Option<PeerId> {
        self.origin.as_ref().map(|origin| origin.peer)
    }

    /// Returns the name of the HTTP token of the request, if it has one, and the [client](Self::client)
    /// is this node or one of the `Api`'s `gateways`. Any other client could invent the name.
    #[must_use]
    pub fn token_name(&self) -> Option<&str> {
        self.origin.as_ref()?.token_name.as_deref()
    }

    /// Returns the caller's remaining timeout, as of when the call arrived.
    #[must_use]
    pub const fn time_left(&self) -> Duration {
        self.left
    }
}
