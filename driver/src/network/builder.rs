//! Configuring a node, and starting it on a runtime.

use std::{
    collections::BTreeSet, fmt, marker::PhantomData, net::SocketAddr, ops::Deref, path::PathBuf,
    sync::Arc,
};

use mosaik_proto::{
    NetworkId,
    crypto::SecretKey,
    discovery::PeerEntry,
    ids::Tag,
    links::LinkLimits,
    reach::RelayMode,
    tickets::{TicketValidator, Zone},
};

use super::{Network, config::Config, error::Error};
use crate::{
    book::{Books, seed::Seeds},
    discovery::ConfigBuilder,
    groups::FoundersArg,
    guard::guard,
    inspect::Inspection,
    one_or_many::{OneOrMany, Variant},
};

/// A runtime on which nodes are started: what a driver crate adds to [`NetworkBuilder`]. The
/// default value is the runtime for programs that name none.
pub trait Launch: Default {
    /// Starts a node.
    ///
    /// # Errors
    /// [`Error`] says what was wrong; nothing is running then.
    fn launch(self, config: Config) -> Result<Network, Error>;
}

/// Configures a node; [`build`](Self::build) starts it.
#[must_use = "a node is started by build()"]
pub struct NetworkBuilder<L> {
    config: Config,
    launch: L,
}

impl<L: Launch> NetworkBuilder<L> {
    /// The defaults for a network.
    pub fn new(network: impl Into<NetworkId>) -> Self {
        Self { config: Config::new(crate::inspect::names::declare(network)), launch: L::default() }
    }

    /// The runtime to start on. Default: the one that the driver crate names.
    pub fn with_runtime(mut self, launch: L) -> Self {
        self.launch = launch;
        self
    }

    /// The network.
    pub fn with_network_id(mut self, network: impl Into<NetworkId>) -> Self {
        self.config.network = crate::inspect::names::declare(network);
        self
    }

    /// The home of the node, one directory for each: its key, so that it is the same peer after every
    /// start, and what its groups must not forget ([`GroupBuilder::with_data_dir`] names another place for
    /// one of them). It is made if it is not there. Restoring it from a copy counts as losing the groups'
    /// part of it.
    ///
    /// Such a node looks for others from its start, as with
    /// [`with_local_discovery(true)`](ConfigBuilder::with_local_discovery).
    ///
    /// [`GroupBuilder::with_data_dir`]: crate::groups::GroupBuilder::with_data_dir
    pub fn with_data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.config.identity.data_dir = Some(path.into());
        self
    }

    /// The key, and with it the identity. Default: that of the data directory, else a fresh one.
    ///
    /// Beside a data directory it must be the key of the node that lives there. It is not saved: the next
    /// start needs it again.
    pub fn with_secret_key(mut self, key: impl Into<SecretKey>) -> Self {
        self.config.identity.key = key.into();
        self.config.identity.given = true;
        self
    }

    /// The address to bind, or several, replacing earlier ones. Default: all interfaces, a free
    /// port.
    pub fn with_addresses<V>(mut self, addrs: impl Addresses<V>) -> Self {
        self.config.addrs = addrs.into_addresses();
        self
    }

    /// Addresses under which others reach the node, besides those of its interfaces and of earlier
    /// calls: of a router or a container host that passes packets on.
    pub fn with_announced_addresses<V>(mut self, addrs: impl OneOrMany<SocketAddr, V>) -> Self {
        self.config.reach.stated.extend(addrs.into_items());
        self
    }

    /// An address under which others reach the node although no interface has it: a forwarded port, the public address of
    /// a cloud machine. It is announced from the first moment, and a peer checks it
    /// ([`Network::reachability`]). The same as [`with_announced_addresses`](Self::with_announced_addresses) for one.
    pub fn with_external_addr(mut self, addr: SocketAddr) -> Self {
        self.config.reach.stated.insert(addr);
        self
    }

    /// The node's part in hole punching and relays. Default: [`RelayMode::Auto`].
    pub fn with_relay_mode(mut self, mode: RelayMode) -> Self {
        self.config.reach.mode = mode;
        self
    }

    /// The bytes per second that the node relays for all others together; with zero it only introduces them. Default:
    /// 16 MiB.
    pub fn with_relay_rate(mut self, bytes_per_second: u64) -> Self {
        self.config.reach.relay_rate = bytes_per_second;
        self
    }

    /// The configuration of discovery. Peers and tags of [`with_bootstrap`](Self::with_bootstrap)
    /// and [`with_tags`](Self::with_tags) are added to it, in whichever order the calls come.
    pub fn with_discovery(mut self, discovery: ConfigBuilder) -> Self {
        self.config.discovery = discovery;
        self
    }

    /// A peer to begin with, or several, besides those of earlier calls: by id, by id and address, or by the name and port
    /// of a host (`"seed.example:4400"`), behind which there may be many. They are tried from the first moment and never
    /// forgotten; names are resolved again while a node behind them is missing.
    ///
    /// A new group or collection does not bootstrap until one of these seeds has admitted the node. If the
    /// node is one of the seeds, it waits for a majority of them. See
    /// [`with_solo_bootstrap`](Self::with_solo_bootstrap).
    ///
    /// The node that answers behind a name proves its key, and has to be in the same network. `"<peer id>@seed.example:4400"` takes
    /// only that peer.
    pub fn with_bootstrap<V>(mut self, peers: impl Seeds<V>) -> Self {
        self.config.besides.bootstrap.extend(peers.into_seeds());
        self
    }

    /// Allows new groups and collections to bootstrap while the [seeds](Self::with_bootstrap) are
    /// unreachable. Default: `false`.
    ///
    /// If the group already exists behind the seeds, this creates a second cluster, and the writes
    /// of one of the two are lost when they meet.
    pub fn with_solo_bootstrap(mut self, allowed: bool) -> Self {
        self.config.rendezvous.solo = allowed;
        self
    }

    /// Sets the founders of every group and collection on this node that names none itself; see
    /// [`GroupBuilder::with_founders`](crate::groups::GroupBuilder::with_founders).
    pub fn with_founders(mut self, founders: impl Into<FoundersArg>) -> Self {
        self.config.founders = founders.into().0;
        self
    }

    /// A label that the node gives itself, or several, besides those of earlier calls.
    pub fn with_tags<V>(mut self, tags: impl OneOrMany<Tag, V>) -> Self {
        self.config.besides.tags.extend(tags.into_items());
        self
    }

    /// Admits only peers whose entry passes this test; see
    /// [`Admission::require`](super::admission::Admission::require).
    pub fn with_admission(
        mut self,
        test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.config.policy.require(guard(test));
        self
    }

    /// Admits only peers with a ticket that this validator accepts; see
    /// [`Admission::require_ticket`](super::admission::Admission::require_ticket).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.policy.require_ticket(validator);
        self
    }

    /// The peers that may see inside the node with `mosaik top` and `mosaik why`. Default: whom `MOSAIK_INSPECTION` in the
    /// environment names (`anybody`, or peer ids), else nobody. It costs nothing while nobody looks.
    pub fn with_inspection(mut self, inspection: Inspection) -> Self {
        self.config.identity.inspection = Some(inspection);
        self
    }

    /// Has the whole node in a zone: it has links with members only.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        for validator in zone.validators() {
            self.config.policy.require_ticket(Arc::clone(validator));
        }
        self
    }

    /// Whether the node finds others on the local network, and they find it, by multicast DNS. Default: yes, once it searches
    /// for peers. Books that the program [names](Self::with_books) are left as they are. `MOSAIK_MDNS=off` in the environment
    /// says no for all nodes.
    pub fn with_mdns(mut self, wanted: bool) -> Self {
        self.config.rendezvous.mdns = wanted;
        self
    }

    /// Finds others of the network, and lets them find this node, through a Mainline DHT. Default: none.
    ///
    /// Whoever knows the network's name can then learn the addresses of some of its nodes.
    #[cfg(feature = "dht")]
    pub fn with_dht(mut self, dht: crate::book::Dht) -> Self {
        self.config.rendezvous.dht = Some(dht);
        self
    }

    /// Whether the node asks its gateway to forward a port, by PCP or NAT-PMP, and by UPnP with the feature `upnp`: from
    /// its start, or never. Default: once peers have found it closed behind a NAT, unless it has an external address or
    /// [books of its own](Self::with_books). `MOSAIK_PORT_MAPPING=off` in the environment says never for all nodes.
    pub fn with_port_mapping(mut self, wanted: bool) -> Self {
        self.config.rendezvous.port_mapping = Some(wanted);
        self
    }

    /// The address books to use. Default: those that all nodes of this process and host share
    /// ([`Books::standard`]).
    pub fn with_books(mut self, books: Books) -> Self {
        self.config.rendezvous.books = Some(books);
        self
    }

    /// Shows every event and action of the node to `tap`.
    #[cfg(feature = "conformance")]
    pub fn with_tap(mut self, tap: Arc<dyn crate::conformance::Tap>) -> Self {
        self.config.tap = Some(tap);
        self
    }

    /// Has groups that name no store of their own keep their logs there.
    #[cfg(feature = "conformance")]
    pub fn with_stores(mut self, stores: Arc<dyn crate::conformance::Stores>) -> Self {
        self.config.stores = Some(stores);
        self
    }

    /// The limits on what others may make the node hold; see
    /// [`Admission::set_limits`](super::admission::Admission::set_limits).
    pub fn with_link_limits(mut self, limits: LinkLimits) -> Self {
        self.config.limits = limits;
        self
    }

    /// Serve this process's metrics in Prometheus' text format at this address. All nodes of a
    /// process share one exporter: one address is enough, and asking for it again is no error.
    #[cfg(feature = "prometheus")]
    pub fn with_prometheus_addr(mut self, addr: impl Into<Option<SocketAddr>>) -> Self {
        self.config.prometheus = addr.into();
        self
    }

    /// Starts the node. Works without a network, and without any other node.
    ///
    /// # Errors
    /// [`Error`] says what was wrong; nothing is running then.
    pub async fn build(self) -> Result<NetworkOn<L>, Error> {
        let config = self.config.settle().await?;
        self.launch.launch(config).map(NetworkOn::new_running)
    }
}

impl<L> fmt::Debug for NetworkBuilder<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkBuilder").field("config", &self.config).finish()
    }
}

/// A running node with the constructors of one runtime. Dereferences to the neutral [`Network`],
/// where its methods are; that is also what functions for nodes on any runtime take. Clones are the same
/// node, which ends when the last of them is dropped.
pub struct NetworkOn<L> {
    network: Network,
    launched: PhantomData<fn() -> L>,
}

impl<L: Launch> NetworkOn<L> {
    /// Starts a node with the defaults. Works without any network, within milliseconds.
    ///
    /// # Errors
    /// [`Error::Bind`] if no socket can be bound.
    ///
    /// # Panics
    /// On tokio outside of a tokio runtime with timers and I/O enabled; on smol never.
    pub async fn new(network: impl Into<NetworkId>) -> Result<Self, Error> {
        Self::builder(network).build().await
    }

    /// Configures a node.
    pub fn builder(network: impl Into<NetworkId>) -> NetworkBuilder<L> {
        NetworkBuilder::new(network)
    }
}

impl<L> NetworkOn<L> {
    pub(crate) const fn new_running(network: Network) -> Self {
        Self { network, launched: PhantomData }
    }
}

impl<L> Clone for NetworkOn<L> {
    fn clone(&self) -> Self {
        Self::new_running(self.network.clone())
    }
}

impl<L> Deref for NetworkOn<L> {
    type Target = Network;

    fn deref(&self) -> &Network {
        &self.network
    }
}

impl<L> AsRef<Network> for NetworkOn<L> {
    fn as_ref(&self) -> &Network {
        &self.network
    }
}

impl<L> fmt::Debug for NetworkOn<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.network, f)
    }
}

/// One address to bind, or several: what [`NetworkBuilder::with_addresses`] takes. `V` tells the kinds
/// apart and is inferred.
pub trait Addresses<V> {
    /// The addresses, as a set.
    fn into_addresses(self) -> BTreeSet<SocketAddr>;
}

impl<T: Into<BTreeSet<SocketAddr>>> Addresses<Variant<0>> for T {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.into()
    }
}

impl Addresses<Variant<1>> for SocketAddr {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        [self].into()
    }
}

impl<I: Into<std::net::IpAddr>> Addresses<Variant<1>> for (I, u16) {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        [self.into()].into()
    }
}

impl Addresses<Variant<1>> for Vec<SocketAddr> {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.into_iter().collect()
    }
}

impl Addresses<Variant<1>> for &[SocketAddr] {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.iter().copied().collect()
    }
}
