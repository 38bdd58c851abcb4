//! [`Api`], the list of the handles that a service exposes.

use std::{
    any::Any,
    collections::BTreeSet,
    fmt,
    future::ready,
    sync::{Arc, Mutex},
};

use futures::{
    FutureExt, StreamExt,
    channel::{mpsc, oneshot},
};
use mosaik_driver::{
    Datum, Network,
    functions::{
        CallContext,
        handler::{Builder, BuilderError},
    },
    streams::consumer::Consumer,
};
use mosaik_proto::tickets::Zone;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    audience::Audience,
    clock::{Clock, before},
    resource::{Context, Resource},
    server::{OPEN_STREAMS, Server},
    wire::{self, Description, Function, LISTINGS},
};

/// The names of one `Api`. Each needs up to three of the 1,024 functions that a node can advertise.
const NAMES: usize = 256;

/// Serves collections, streams and functions as JSON. See the [crate's example](crate).
///
/// Nobody has access until [`readers`](Self::readers) and [`writers`](Self::writers) say so. Serve
/// the same names on several nodes for failover, and several `Api`s on one node for different
/// audiences.
///
/// **The serving node acts with its own rights.** Clients need none of the tickets that an exposed
/// collection, stream or function requires, and a function sees this node as its caller.
#[must_use = "nothing is served until `serve()` is called"]
pub struct Api {
    network: Network,
    readers: Audience,
    writers: Audience,
    zone: Option<Zone>,
    resources: Vec<(String, Resource)>,
}

/// Why an [`Api`] cannot be served. None of its names is served then.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// A name is not [valid](crate::is_valid_name).
    #[error(
        "{0:?} is not a valid name: use 1 to 128 ASCII letters, digits, `_`, `-`, `.` or `:`, and \
         start with a letter, a digit or `_`"
    )]
    InvalidName(String),
    /// This node serves the name already, in this `Api` or in another.
    #[error("this node serves the name `{0}` twice; give each handle its own name")]
    DuplicateName(String),
    /// The `Api` has more than 256 names, the node has 16 others, or it cannot advertise more functions.
    #[error("cannot serve so many names: {0}")]
    TooMany(String),
}

/// A function that is served until this is dropped.
type Served = Box<dyn Any + Send>;

impl Api {
    /// Creates an `Api` without names and without audiences.
    pub fn new(network: &Network) -> Self {
        Self {
            network: network.clone(),
            readers: Audience::nobody(),
            writers: Audience::nobody(),
            zone: None,
            resources: Vec::new(),
        }
    }

    /// Sets who may read: `get`, `list`, `watch`, `stats`, `dead_letters`, `jobs`, `read`, `lag` and `tail`.
    pub fn readers(mut self, audience: Audience) -> Self {
        self.readers = audience;
        self
    }

    /// Sets who may use all other operations. It does not include the reads, but the results of
    /// conditions, `pop`, `take` and `add` reveal data too.
    pub fn writers(mut self, audience: Audience) -> Self {
        self.writers = audience;
        self
    }

    /// Hides the names from peers outside the zone. Clients need its tickets besides being in an
    /// audience, and use [`Client::in_zone`](crate::Client::in_zone).
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(zone.clone());
        self
    }

    /// Exposes a collection, a `Producer` or a `Caller`. Pass a clone to keep using a collection or
    /// a producer. A reader handle offers only reads.
    ///
    /// A `Caller` or a `Producer` reaches this node's own handlers and consumers only if the caller
    /// or the consumer was built `with_own(true)`.
    pub fn with(mut self, name: impl Into<String>, handle: impl Into<Resource>) -> Self {
        self.resources.push((name.into(), handle.into()));
        self
    }

    /// Exposes a stream for reading. Each `tail` gets a consumer of its own from `consumer`. The
    /// stream's producer can have the same name.
    ///
    /// A slow client misses items, and never makes a producer wait. Its consumer does count as one,
    /// so it releases sends that wait for a consumer.
    pub fn with_tail<D: Datum + Serialize + DeserializeOwned>(
        self,
        name: impl Into<String>,
        consumer: impl Fn() -> Consumer<D> + Send + Sync + 'static,
    ) -> Self {
        self.with(name, Resource::tail(consumer))
    }

    /// Starts serving, and returns a future that any runtime can run. It resolves when the node has
    /// stopped. The collections need not be online yet.
    ///
    /// # Cancel safety
    /// Dropping the future withdraws all names and drops their handles. Clients continue their reads
    /// on other nodes, and writes in flight have an unknown outcome. A shutdown of the node lets
    /// them finish.
    ///
    /// # Errors
    /// [`ServeError`] if a name is invalid or used twice, or there are too many.
    pub fn serve(mut self) -> Result<impl Future<Output = ()> + Send + 'static, ServeError> {
        self.check_names()?;
        let (stop, stopping) = oneshot::channel();
        let (tasks, spawned) = mpsc::channel(OPEN_STREAMS);
        let tasks = Arc::new(Mutex::new(tasks));
        let clock = Clock::new(self.network.local());
        let context = Context { clock, stopping: stopping.shared(), tasks };
        let streams = Arc::default();
        let mut servers = Vec::new();
        let mut served = Vec::new();
        for (name, resource) in std::mem::take(&mut self.resources) {
            let node = self.network.local().id();
            let streams = Arc::clone(&streams);
            let server =
                Arc::new(Server { node, name, resource, context: context.clone(), streams });
            self.serve_name(&server, &mut served).map_err(|error| match error {
                BuilderError::AlreadyExists => ServeError::DuplicateName(server.name.clone()),
                error => ServeError::TooMany(error.to_string()),
            })?;
            servers.push(server);
        }
        served.push(self.serve_listing(&servers)?);
        let Self { network, writers, zone, .. } = self;
        Ok(async move {
            let mut catalog = network.discovery().catalog_watch();
            let closed = network.closed();
            if writers.is_anybody() && zone.is_none() {
                warn_if_open(&network).await;
            }
            // Like other handles, this one does not keep the node running.
            drop(network);
            let running = async { while catalog.changed().await.is_ok() {} };
            before(running, spawned.for_each_concurrent(None, |task| task)).await;
            drop(stop);
            closed.await;
            drop(served);
        })
    }

    fn check_names(&self) -> Result<(), ServeError> {
        for (at, (name, resource)) in self.resources.iter().enumerate() {
            if !wire::is_valid_name(name) {
                return Err(ServeError::InvalidName(name.clone()));
            }
            let mut same_name = self.resources[..at].iter().filter(|(other, _)| other == name);
            if same_name.any(|(_, other)| other.kind != resource.kind) {
                return Err(ServeError::DuplicateName(name.clone()));
            }
        }
        if self.resources.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() > NAMES {
            return Err(ServeError::TooMany(format!("an `Api` has at most {NAMES}")));
        }
        Ok(())
    }

    fn serve_name(
        &self,
        server: &Arc<Server>,
        served: &mut Vec<Served>,
    ) -> Result<(), BuilderError> {
        let streams = [
            (Function::Read, &self.readers, server.resource.read.is_some()),
            (Function::Wait, &self.writers, server.resource.wait.is_some()),
        ];
        for (function, audience, _) in streams.into_iter().filter(|(.., is_served)| *is_served) {
            let handler = audience.restrict(self.handler(function.of(&server.name)));
            let server = Arc::clone(server);
            let read = move |request, _| Arc::clone(&server).read(function, request);
            served.push(Box::new(handler.serve_stream(read)?));
        }
        if server.resource.write.is_some() {
            let handler = self.writers.restrict(self.handler(Function::Write.of(&server.name)));
            let server = Arc::clone(server);
            let write = move |upload, call: CallContext| {
                Arc::clone(&server).write(upload, call.caller().id())
            };
            served.push(Box::new(handler.serve_upload(write)?));
        }
        Ok(())
    }

    /// Serves the first listing function that no other `Api` of this node has.
    fn serve_listing(&self, servers: &[Arc<Server>]) -> Result<Served, ServeError> {
        let servers: Arc<[_]> = servers.into();
        for slot in 0..LISTINGS {
            let servers = Arc::clone(&servers);
            let audiences = [self.readers.clone(), self.writers.clone()];
            let list = move |(): (), call: CallContext| {
                let [reads, writes] = audiences.each_ref().map(|it| it.includes(call.caller()));
                let names: Vec<_> =
                    servers.iter().filter_map(|it| describe(it, reads, writes)).collect();
                ready(serde_json::to_string(&names).map_err(drop))
            };
            match self.handler(wire::listing_name(slot)).serve(list) {
                Ok(handler) => return Ok(Box::new(handler)),
                Err(BuilderError::AlreadyExists) => {}
                Err(error) => return Err(ServeError::TooMany(error.to_string())),
            }
        }
        Err(ServeError::TooMany(format!("a node serves at most {LISTINGS} `Api`s")))
    }

    fn handler<Req: Datum, Res: Datum, E: Datum>(&self, name: String) -> Builder<'_, Req, Res, E> {
        let handler = self.network.functions().handler().with_function_id(name);
        self.zone.iter().fold(handler, Builder::in_zone)
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api")
            .field("readers", &self.readers)
            .field("writers", &self.writers)
            .field("resources", &self.resources)
            .finish_non_exhaustive()
    }
}

/// Describes a name for a caller that is in these audiences, unless it may do nothing (JSON-01).
fn describe(server: &Server, reads: bool, writes: bool) -> Option<Description> {
    let resource = &server.resource;
    let reads = reads && resource.read.is_some();
    let writes = writes && resource.write.is_some();
    let permitted =
        resource.kind.operations().iter().filter(|it| if it.writes { writes } else { reads });
    (reads || writes).then(|| Description {
        name: server.name.clone(),
        kind: resource.kind,
        rust_type: resource.rust_type.clone(),
        operations: permitted.map(|operation| operation.name.into()).collect(),
        nodes: vec![server.node],
    })
}

async fn warn_if_open(network: &Network) {
    let secrets = network.inspect().await.and_then(|report| report.secrets);
    if secrets.is_some_and(|secrets| secrets.is_empty()) {
        tracing::warn!(
            "the JSON API lets anybody write, and the network has no secret; unless it requires \
             tickets, anyone who can reach this node can change its data"
        );
    }
}
