//! The configuration of a node, as collected by its builder.

use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, sync::Arc};

use mosaik_proto::{
    NetworkId,
    crypto::SecretKey,
    discovery::Location,
    groups::MemberOptions,
    ids::Tag,
    internal::address::Address,
    limits,
    links::{LinkLimits, Policy},
    raft::Founders,
    reach,
    tickets::Ticket,
};
use mosaik_storage::internal::Background;

use super::{inspect::Inspection, secrets::SecretSources};
use crate::{
    bootstrap::{
        address_book::Books,
        seed::{Name, ParseSeedError, Seed},
    },
    data_dir::DataDirectory,
    discovery::ConfigBuilder,
    groups::{self, persist::stored_groups::StoredGroups},
    network::error::Error,
    shared::access_settings::AccessSettings,
    streams,
    transport::quic::CongestionControl,
};

/// The complete configuration of a node that has not started yet. Driver crates wrap it in a
/// builder.
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) network: NetworkId,
    pub(crate) identity: Identity,
    pub(crate) addrs: BTreeSet<SocketAddr>,
    /// True if the user has not chosen `addrs`, so that a private node may move them to loopback.
    pub(crate) has_default_addrs: bool,
    /// True if the program has bound the socket, and the system seems to have chosen its port.
    pub(crate) has_ephemeral_port: bool,
    /// True if the node may listen on TCP at its UDP addresses, unless it is given TCP addresses.
    pub(crate) has_default_tcp: bool,
    pub(crate) reach: reach::Config,
    pub(crate) discovery: ConfigBuilder,
    pub(super) extras: DiscoveryExtras,
    pub(crate) location: Option<Location>,
    /// The tickets in the node's first entry.
    pub(crate) tickets: Vec<Ticket>,
    pub(crate) peer_sources: BootstrapConfig,
    pub(crate) policy: Policy,
    pub(crate) secrets: SecretSources,
    pub(crate) access: AccessSettings,
    pub(crate) limits: LinkLimits,
    pub(crate) founders: Founders,
    pub(crate) member_options: MemberOptions,
    pub(crate) streams: streams::Config,
    pub(crate) groups: groups::Config,
    /// The log size that triggers a snapshot and the size kept after one, unless the defaults apply.
    pub(crate) log_bytes: Option<(u64, u64)>,
    pub(crate) memory_budget: u64,
    pub(crate) memory_limit: Option<u64>,
    pub(crate) congestion_control: CongestionControl,
    pub(crate) bulk_over_tcp: bool,
    pub(crate) crypto_provider: Option<Arc<rustls::crypto::CryptoProvider>>,
    pub(crate) prometheus: Option<SocketAddr>,
    #[cfg(feature = "conformance")]
    pub(crate) tap: Option<Arc<dyn crate::shared::event_tap::Tap>>,
    #[cfg(feature = "conformance")]
    pub(crate) stores: Option<Arc<dyn crate::storage::store_factory::Stores>>,
}

/// The settings for how a node finds peers and how peers find it.
#[derive(Clone, Debug, Default)]
pub(crate) struct BootstrapConfig {
    /// Seed peers that are given by host name.
    pub(crate) names: Vec<Name>,
    /// True if groups may bootstrap before any seed is reached.
    pub(crate) solo: bool,
    pub(crate) books: Option<Books>,
    /// True if the standard address books include mDNS on the local network.
    pub(crate) mdns: bool,
    /// True if the program has enabled mDNS, rather than left the default.
    pub(super) is_mdns_requested: bool,
    #[cfg(feature = "dht")]
    pub(crate) dht: Option<crate::bootstrap::dht::Dht>,
    /// Whether port mapping is enabled; `None` if the program did not choose.
    pub(crate) port_mapping: Option<bool>,
}

impl BootstrapConfig {
    pub(super) fn requests_mdns(&self) -> bool {
        self.is_mdns_requested || crate::shared::env_flags::is_switched_on("MOSAIK_MDNS")
    }
}

/// A node's secret key, its data directory and its inspection policy.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) key: SecretKey,
    /// True if the program supplied the key, false if it was generated.
    pub(super) given: bool,
    pub(super) data_dir: Option<PathBuf>,
    /// The data directory, once the node has locked it or is waiting for the lock.
    pub(crate) opened_dir: Option<Arc<DataDirectory>>,
    /// The groups that the data directory holds.
    pub(crate) stored: StoredGroups,
    /// The peers that may inspect the node; `None` if the program did not choose.
    pub(crate) inspection: Option<Inspection>,
}

/// Seeds and tags that were set on the node's builder, to be merged into the discovery
/// configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct DiscoveryExtras {
    pub(super) bootstrap: Vec<Result<Seed, ParseSeedError>>,
    pub(super) tags: Vec<Tag>,
}

impl Config {
    /// Returns the configured local addresses. Without any for UDP, the node binds all interfaces.
    pub(crate) fn listen_addrs(&self) -> impl Iterator<Item = Address> {
        let udp = self.addrs.iter().copied().map(Address::Udp);
        udp.chain(self.reach.tcp.iter().copied().map(Address::Tcp))
    }

    /// Replaces the UDP addresses with those that the user has chosen.
    pub(crate) fn set_addrs(&mut self, addrs: BTreeSet<SocketAddr>) {
        self.has_default_addrs = addrs.is_empty();
        self.addrs = addrs;
    }

    pub(crate) fn has_fixed_port(&self) -> bool {
        !self.has_ephemeral_port && self.listen_addrs().any(|addr| addr.socket().port() != 0)
    }

    /// Returns true if only holders of a secret or a ticket can connect.
    pub(super) fn has_credentials(&self) -> bool {
        self.secrets.is_set() || !self.policy.validators().is_empty()
    }

    /// NODE-07: lets a node with credentials listen on TCP at its fixed UDP ports. A free port would
    /// be of no use, because no firewall is opened for it.
    pub(crate) fn apply_default_tcp(&mut self) {
        self.has_default_tcp &=
            self.reach.tcp.is_empty() && self.bulk_over_tcp && self.has_credentials();
        if self.has_default_tcp {
            let excluded = [0, self.prometheus.map_or(0, |addr| addr.port())];
            self.reach.tcp.extend(self.addrs.iter().filter(|it| !excluded.contains(&it.port())));
        }
    }

    /// Returns true if the user has not asked for the TCP listeners, and no setting depends on them.
    pub(crate) fn is_tcp_optional(&self) -> bool {
        let is_advertised = self.reach.external.iter().any(|addr| addr.is_tcp());
        self.has_default_tcp && !self.reach.tcp_only && !is_advertised
    }

    /// Creates the default configuration for a network: a new key, and a free port.
    #[must_use]
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            identity: Identity {
                key: SecretKey::generate(),
                given: false,
                data_dir: None,
                opened_dir: None,
                stored: StoredGroups::default(),
                inspection: None,
            },
            addrs: BTreeSet::new(),
            has_default_addrs: true,
            has_ephemeral_port: false,
            has_default_tcp: false,
            reach: reach::Config::default(),
            discovery: ConfigBuilder::default(),
            extras: DiscoveryExtras::default(),
            location: None,
            tickets: Vec::new(),
            peer_sources: BootstrapConfig { mdns: true, ..BootstrapConfig::default() },
            policy: Policy::everybody(),
            secrets: SecretSources::default(),
            access: AccessSettings::default(),
            limits: LinkLimits::default(),
            founders: Founders::Anybody,
            member_options: MemberOptions::default(),
            streams: streams::Config::default(),
            groups: groups::Config::default(),
            log_bytes: None,
            memory_budget: limits::MEMORY_BUDGET,
            memory_limit: None,
            congestion_control: CongestionControl::default(),
            bulk_over_tcp: true,
            crypto_provider: None,
            prometheus: None,
            #[cfg(feature = "conformance")]
            tap: None,
            #[cfg(feature = "conformance")]
            stores: None,
        }
    }

    /// Turns off the default mDNS of a node with seeds, which would join it to deployments that have
    /// other seeds (REACH-20). A seed that is only an id does not count, since mDNS may have to find it.
    pub(crate) fn apply_default_mdns(&mut self) {
        let sources = &mut self.peer_sources;
        let has_address = self.discovery.core.bootstrap.iter().any(|seed| !seed.addrs.is_empty());
        if has_address || !sources.names.is_empty() {
            sources.mdns &= sources.requests_mdns();
        }
    }

    /// Turns all seeds of a node for TCP only into TCP seeds, and turns off what needs UDP (TCP-26).
    pub(crate) fn apply_tcp_only(&mut self) {
        if !self.reach.tcp_only {
            return;
        }
        let sources = &mut self.peer_sources;
        sources.mdns = false;
        sources.port_mapping = Some(false);
        for name in &mut sources.names {
            name.use_tcp();
        }
        for peer in self.discovery.core.bootstrap.extract_if(.., |peer| !peer.addrs.is_empty()) {
            sources.names.extend(peer.addrs.iter().map(|addr| Name::tcp_at(peer.id, *addr)));
        }
        if self.reach.tcp.is_empty() && sources.names.is_empty() {
            tracing::warn!(
                "this node uses only TCP, but has neither a TCP address nor a seed with an address, \
                 so only nodes on this host can find it; add `with_tcp_address` (`--listen-tcp`) or \
                 `with_bootstrap` (`--bootstrap`)"
            );
        }
    }

    /// Returns the secret key that the node authenticates with.
    #[must_use]
    pub const fn key(&self) -> &SecretKey {
        &self.identity.key
    }

    /// The addresses to bind; empty for all interfaces and a free port.
    #[must_use]
    pub const fn addrs(&self) -> &BTreeSet<SocketAddr> {
        &self.addrs
    }

    /// Returns the id of the network that the node will join.
    #[must_use]
    pub const fn network(&self) -> &NetworkId {
        &self.network
    }

    /// The node's memory budget in bytes; see
    /// [`with_memory_budget`](super::builder::NetworkBuilder::with_memory_budget).
    #[must_use]
    pub const fn memory_budget(&self) -> u64 {
        self.memory_budget
    }

    /// Uses these address books, unless the program has already set some.
    #[doc(hidden)]
    #[must_use]
    pub fn or_books(mut self, books: Books) -> Self {
        self.peer_sources.books.get_or_insert(books);
        self
    }

    /// Merges the seeds, tags and timeouts that were set in several places.
    pub(super) fn merge_extras(mut self) -> Result<Self, Error> {
        let DiscoveryExtras { bootstrap, tags } = std::mem::take(&mut self.extras);
        let mut peers = Vec::new();
        for seed in bootstrap {
            match seed? {
                Seed::Peer(peer) => peers.push(peer),
                Seed::Name(name) => self.peer_sources.names.push(name),
            }
        }
        self.discovery = self.discovery.with_bootstrap(peers).with_tags(tags);
        if let Some(timeout) = self.groups.handshake_timeout {
            self.limits.handshake_timeout = timeout;
        }
        Ok(self)
    }

    /// Opens the data directory, if there is one, and takes the node's key from it.
    pub(super) async fn open_data_dir(mut self, background: &Background) -> Result<Self, Error> {
        let identity = &mut self.identity;
        if let Some(dir) = identity.data_dir.take() {
            let given = identity.given.then(|| identity.key.clone());
            let (opened_dir, key) =
                DataDirectory::open(dir, given, background).await.map_err(Error::from_data_dir)?;
            identity.stored = StoredGroups::find(opened_dir.dir().to_owned(), background).await;
            (identity.opened_dir, identity.key) = (Some(opened_dir), key);
            self.discovery.search_at_start();
        }
        Ok(self)
    }

    /// Uses this tap (an observer of events and actions), unless one is already set.
    #[cfg(feature = "conformance")]
    #[doc(hidden)]
    #[must_use]
    pub fn or_tap(mut self, tap: Arc<dyn crate::shared::event_tap::Tap>) -> Self {
        self.tap.get_or_insert(tap);
        self
    }

    /// Turns off everything that would reach the real host of a simulated node: environment
    /// variables, the runtime directory, mDNS, port mapping, the DHT and the metrics endpoint.
    #[doc(hidden)]
    #[must_use]
    pub fn without_real_host(mut self) -> Self {
        self.access.is_open = true;
        self.identity.inspection.get_or_insert_with(Inspection::nobody);
        let sources = &mut self.peer_sources;
        sources.mdns = false;
        sources.books = sources.books.take().map(Books::without_lan);
        sources.port_mapping = Some(false);
        #[cfg(feature = "dht")]
        {
            sources.dht = None;
        }
        self.prometheus = None;
        self.secrets.ignore_env = true;
        self
    }
}
