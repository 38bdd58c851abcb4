//! [`Api`], the list of the handles that a service exposes.

mod keeper;
mod publisher;

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex, atomic::AtomicBool},
};

use futures::{
    FutureExt, StreamExt,
    channel::{mpsc, oneshot},
    future::{OptionFuture, join},
};
use mosaik_collections::Store;
use mosaik_driver::{
    Datum, Network, functions::handler::BuilderError, internal::WriteContext,
    streams::consumer::Consumer,
};
use mosaik_proto::tickets::{TicketValidator, Zone};
use serde::{Serialize, de::DeserializeOwned};

use self::{keeper::Keeper, publisher::Publisher};
use crate::{
    access::{Access, Policy},
    audience::Audience,
    memory::Buffers,
    resource::{Context, Resource, names::Names},
    server::OPEN_STREAMS,
    wait::before,
    wire::{self, MAX_NAMES, NAMES},
};

/// Serves collections, streams and functions as JSON.
///
/// Nobody has access until [`readers`](Self::readers) and [`writers`](Self::writers) say so. Serve
/// the same names on several nodes for failover, and several `Api`s on one node for different
/// audiences. An audience that names peers or a ticket can only be narrowed by a later call.
///
/// Refusals and destructive operations are logged under the `tracing` target `mosaik::audit`.
///
/// **The serving node acts with its own rights.** Clients need none of the tickets that an exposed
/// collection, stream or function requires, and a function sees this node as its caller. A handler on
/// this node also gets the [client](mosaik_driver::functions::CallContext::client).
///
/// # Examples
/// ```no_run
/// use mosaik::{collections::Map, json::{Api, Audience}};
///
/// # async fn example(network: mosaik::Network, tool: mosaik::PeerId) -> Result<(), Box<dyn std::error::Error>> {
/// let api = Api::new(&network)
///     .readers(Audience::anybody())
///     .writers(Audience::only(tool))
///     .with("stock", Map::<String, u32>::new(&network, "stock"));
/// tokio::spawn(api.serve()?);
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is served until `serve()` is called"]
pub struct Api {
    network: Network,
    policy: Policy,
    zone: Option<Zone>,
    resources: Vec<(String, Resource)>,
    store: Option<Store>,
    /// A method whose later call would drop the restriction of an earlier one.
    repeated: Option<&'static str>,
}

/// Why an [`Api`] cannot be served. None of its names is served then.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// A name is not 1 to 128 ASCII letters, digits, `_`, `-`, `.` or `:`, or begins with one of the last three.
    #[error("{0:?} is not a valid name: {rule}", rule = wire::NAME_RULE)]
    InvalidName(String),
    /// This node serves the name already, in this `Api` or in another.
    #[error("this node serves the name `{0}` twice; give each handle its own name")]
    DuplicateName(String),
    /// The `Api` has more than 256 names, the node has 16 others, or it cannot advertise more functions.
    #[error("cannot serve so many names: {0}")]
    TooMany(String),
    /// Two names have producers of the same type without a stream id, which makes them one stream.
    #[error(
        "`{0}` and `{1}` are one stream, because only their type identifies it; give the producer \
         and the consumers of each an id with `with_stream_id`"
    )]
    SameStream(String, String),
    /// This method was called twice, and the second call would drop the restriction of the first.
    #[error("a second call of `Api::{0}` would drop the first one's restriction; call it once")]
    Repeated(&'static str),
    /// The `Api` has creators, but no store in which they could create names.
    #[error("`Api::creators` has no effect without `with_store`; add a store, or remove the call")]
    NoStore,
}

impl Api {
    /// Creates an `Api` without names and without audiences.
    pub fn new(network: &Network) -> Self {
        Self {
            network: network.clone(),
            policy: Policy::default(),
            zone: None,
            resources: Vec::new(),
            store: None,
            repeated: None,
        }
    }

    /// Sets who may read: `get`, `list`, `watch`, `ttl`, `stats`, `dead_letters`, `jobs`, `read`, `lag` and `tail`.
    pub fn readers(mut self, audience: Audience) -> Self {
        if !self.policy.readers.narrow(audience) {
            self.repeated = Some("readers");
        }
        self
    }

    /// Sets who may use all other operations. It does not include the reads, but the results of
    /// conditions, `pop`, `take` and `add` reveal data too.
    pub fn writers(mut self, audience: Audience) -> Self {
        if !self.policy.writers.narrow(audience) {
            self.repeated = Some("writers");
        }
        self
    }

    /// Sets who may create names in the [store](Self::with_store), and drop them with their data.
    /// It includes neither reads nor writes.
    pub fn creators(mut self, audience: Audience) -> Self {
        if !self.policy.creators.narrow(audience) {
            self.repeated = Some("creators");
        }
        self
    }

    /// Sets the nodes of the HTTP servers whose word for the [name of a token] an exposed function gets.
    /// Each can claim any name. This node always counts as one, and a gateway must be a writer too.
    ///
    /// [name of a token]: mosaik_driver::functions::CallContext::token_name
    pub fn gateways(mut self, audience: Audience) -> Self {
        if !self.policy.gateways.narrow(audience) {
            self.repeated = Some("gateways");
        }
        self
    }

    /// Limits each peer of the audiences to the names that its JWT tickets grant. The claims `read` and
    /// `write` list names and prefixes, as in `"mails,config*"` or `["*"]`. A malformed claim grants nothing.
    ///
    /// `write` does not include `read`. A request that returns or compares a stored value, such as `take` or
    /// a conditional `put`, needs both. Creating and dropping a name need `write`. A peer's open
    /// requests end when its ticket expires, is revoked or is replaced by a narrower one.
    ///
    /// **Set this on every node that serves the names**, because a client that is refused tries the others.
    ///
    /// # Examples
    /// ```no_run
    /// use mosaik::{collections::Map, json::{Api, Audience}, tickets::Jwt};
    ///
    /// # fn example(network: &mosaik::Network, issuer: Jwt) -> Result<(), Box<dyn std::error::Error>> {
    /// let api = Api::new(network)
    ///     .readers(Audience::anybody())
    ///     .writers(Audience::anybody())
    ///     .rights(issuer)
    ///     .with("stock", Map::<String, u32>::new(network, "stock"));
    /// tokio::spawn(api.serve()?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn rights(mut self, validator: impl TicketValidator) -> Self {
        if self.policy.rights.replace(Arc::new(validator)).is_some() {
            self.repeated = Some("rights");
        }
        self
    }

    /// Hides the names from peers outside the zone. Clients need its tickets besides being in an
    /// audience, and use [`Client::in_zone`](crate::Client::in_zone). After several calls, the names are
    /// in the last zone, and the tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(zone.clone().within(self.zone.as_ref()));
        self
    }

    /// Exposes a collection, a `Producer`, a `Caller` or a `Handler`. Pass a clone to keep using a
    /// collection or a producer, and a reference to keep a handler. A reader handle offers only reads.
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

    /// Also serves the names that the [creators](Self::creators) [create](crate::Client::create) in
    /// this store at run time. `mosaik serve` is such an `Api`, on the store `data`.
    ///
    /// A name is the store's `Map<String, Document>`, `Queue<Document>`, `Log<Document>` or `Lock` of
    /// that name, or the stream of [`Document`](crate::Document)s with the id `mosaik.json/topic/NAME`.
    /// A network, or each of its zones, can have one such store.
    ///
    /// **A peer that may join the store needs no audience.** If the audiences are narrow, limit the
    /// members with [`CollectionConfig::require`](mosaik_collections::CollectionConfig::require) or
    /// tickets. The same limit applies to the streams of topics, and this node must be within it.
    ///
    /// # Examples
    /// ```no_run
    /// use mosaik::{collections::Store, json::{Api, Audience}};
    ///
    /// # fn example(network: &mosaik::Network, operator: mosaik::PeerId) -> Result<(), Box<dyn std::error::Error>> {
    /// let api = Api::new(network)
    ///     .readers(Audience::anybody())
    ///     .writers(Audience::anybody())
    ///     .creators(Audience::only(operator))
    ///     .with_store(&Store::new(network, "data"));
    /// tokio::spawn(api.serve()?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_store(mut self, store: &Store) -> Self {
        self.store = Some(store.clone());
        self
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
    /// [`ServeError`] if a name is invalid or used twice, two names are one stream, or there are too many.
    /// Also if a restriction was replaced, or there are creators but no store.
    pub fn serve(self) -> Result<impl Future<Output = ()> + Send + 'static, ServeError> {
        self.check_names()?;
        let Self { network, policy, zone, resources, store, repeated } = self;
        if let Some(method) = repeated {
            return Err(ServeError::Repeated(method));
        }
        if store.is_none() && !policy.creators.is_nobody() {
            return Err(ServeError::NoStore);
        }
        let is_open = policy.lets_anybody_write() && zone.is_none();
        let can_refuse = policy.can_refuse(store.is_some());
        let (stop, stopping) = oneshot::channel();
        let (tasks, spawned) = mpsc::channel(OPEN_STREAMS);
        let tasks = Arc::new(Mutex::new(tasks));
        let spawn = Context::spawner(&tasks);
        let clock = network.local().clone();
        let access = Arc::new(Access::new(policy, &network, &spawn));
        let table = Arc::default();
        let fixed = resources.iter().map(|(name, _)| name.clone()).collect();
        let names = store.map(|store| Arc::new(Names::new(&network, store, zone.clone(), fixed)));
        let directory = publisher::directory(&table, names.clone());
        let publisher = Publisher {
            functions: network.functions().clone(),
            zone,
            context: Context {
                clock,
                directory,
                access,
                groups: network.groups().clone(),
                stopping: stopping.shared(),
                buffers: Buffers::of(&network),
                spawn,
                tasks,
            },
            streams: Arc::default(),
            table,
            is_complete: Arc::new(AtomicBool::new(names.is_none())),
        };
        let mut served = Vec::new();
        for (name, resource) in resources {
            let resource = resource.kept_open(&publisher.context);
            served.push(publisher.publish(&name, resource).map_err(|why| not_served(&name, &why))?);
        }
        let listing = publisher.serve_listing(can_refuse).map_err(ServeError::TooMany)?;
        let keeper = names.map(|names| Keeper::new(names, publisher));
        let mut keeper = keeper.transpose().map_err(|why| not_served(NAMES, &why))?;
        let tasks = spawned.for_each_concurrent(None, |task| task).boxed();
        let serving = async move {
            let mut catalog = network.discovery().catalog_watch();
            let closed = network.closed();
            if is_open && !network.admission().is_private() {
                warn_if_open(&network).await;
            }
            // Like other handles, this one does not keep the node running.
            drop(network);
            let running = async { while catalog.changed().await.is_ok() {} };
            before(running, join(tasks, OptionFuture::from(keeper.as_mut().map(Keeper::run))))
                .await;
            drop(stop);
            closed.await;
            drop((served, listing, keeper));
        };
        // An async block is compiled by the crate that polls it, and this one reaches every kind of
        // collection. As a trait object, it is compiled here instead of in each application.
        Ok(WriteContext::EXEMPT.run(serving).boxed())
    }

    fn check_names(&self) -> Result<(), ServeError> {
        for (at, (name, resource)) in self.resources.iter().enumerate() {
            wire::is_valid_name(name).ok_or_else(|| ServeError::InvalidName(name.clone()))?;
            let mut same_name = self.resources[..at].iter().filter(|(other, _)| other == name);
            if same_name.any(|(_, other)| other.kind != resource.kind) {
                return Err(ServeError::DuplicateName(name.clone()));
            }
            let stream = resource.unnamed_stream;
            for (first, other) in &self.resources[..at] {
                if stream.is_some() && other.unnamed_stream == stream && first != name {
                    return Err(ServeError::SameStream(first.clone(), name.clone()));
                }
            }
        }
        if self.resources.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() > MAX_NAMES {
            return Err(ServeError::TooMany(format!("an `Api` has at most {MAX_NAMES}")));
        }
        Ok(())
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api")
            .field("readers", &self.policy.readers)
            .field("writers", &self.policy.writers)
            .field("creators", &self.policy.creators)
            .field("gateways", &self.policy.gateways)
            .field("has_rights", &self.policy.rights.is_some())
            .field("resources", &self.resources)
            .finish_non_exhaustive()
    }
}

fn not_served(name: &str, error: &BuilderError) -> ServeError {
    match error {
        BuilderError::AlreadyExists => ServeError::DuplicateName(name.into()),
        error => ServeError::TooMany(error.to_string()),
    }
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
