//! Settings of a node before it starts.

use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, sync::Arc};

use mosaik_proto::{
    NetworkId,
    crypto::SecretKey,
    ids::Tag,
    links::{LinkLimits, Policy},
    raft::Founders,
    reach,
};

use super::error::Error;
use crate::{
    book::{
        Books,
        seed::{Name, ParseSeedError, Seed},
    },
    discovery::ConfigBuilder,
    home::Home,
    inspect::Inspection,
    quic::given_back,
};

/// All settings of a node before it starts. Driver crates have a builder over them.
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) network: NetworkId,
    pub(crate) identity: Identity,
    pub(crate) addrs: BTreeSet<SocketAddr>,
    pub(crate) reach: reach::Config,
    pub(crate) discovery: ConfigBuilder,
    pub(super) besides: Besides,
    pub(crate) rendezvous: Rendezvous,
    pub(crate) policy: Policy,
    pub(crate) limits: LinkLimits,
    pub(crate) founders: Founders,
    #[cfg(feature = "prometheus")]
    pub(crate) prometheus: Option<SocketAddr>,
    #[cfg(feature = "conformance")]
    pub(crate) tap: Option<Arc<dyn crate::conformance::Tap>>,
    #[cfg(feature = "conformance")]
    pub(crate) stores: Option<Arc<dyn crate::conformance::Stores>>,
}

/// The ways in which a node finds others, and lets itself be found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rendezvous {
    /// Peers to begin with that are known by name.
    pub(crate) names: Vec<Name>,
    /// True if groups may bootstrap before any seed is reached.
    pub(crate) solo: bool,
    pub(crate) books: Option<Books>,
    /// True if the standard books include that of the local network.
    pub(crate) mdns: bool,
    #[cfg(feature = "dht")]
    pub(crate) dht: Option<crate::book::Dht>,
    /// The program's word on port mapping, if it said any.
    pub(crate) port_mapping: Option<bool>,
}

/// The key of a node, the directory that holds it, and what the node tells of itself.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) key: SecretKey,
    /// True if the program gave the key, false if it was drawn.
    pub(super) given: bool,
    pub(super) data_dir: Option<PathBuf>,
    /// The data directory, once the node has it or waits for it.
    pub(crate) home: Option<Arc<Home>>,
    /// The peers that may inspect the node, if the program says.
    pub(crate) inspection: Option<Inspection>,
}

/// Settings of discovery that were made outside of its own configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Besides {
    pub(super) bootstrap: Vec<Result<Seed, ParseSeedError>>,
    pub(super) tags: Vec<Tag>,
}

impl Config {
    /// The defaults for a network: a fresh key, all interfaces, a free port.
    #[must_use]
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            identity: Identity {
                key: SecretKey::generate(),
                given: false,
                data_dir: None,
                home: None,
                inspection: None,
            },
            addrs: BTreeSet::new(),
            reach: reach::Config::default(),
            discovery: ConfigBuilder::default(),
            besides: Besides::default(),
            rendezvous: Rendezvous { mdns: true, ..Rendezvous::default() },
            policy: Policy::everybody(),
            limits: LinkLimits::default(),
            founders: Founders::Anybody,
            #[cfg(feature = "prometheus")]
            prometheus: None,
            #[cfg(feature = "conformance")]
            tap: None,
            #[cfg(feature = "conformance")]
            stores: None,
        }
    }

    /// The key that the node proves itself with.
    #[must_use]
    pub const fn key(&self) -> &SecretKey {
        &self.identity.key
    }

    /// The addresses to bind; empty for all interfaces and a free port.
    #[must_use]
    pub const fn addrs(&self) -> &BTreeSet<SocketAddr> {
        &self.addrs
    }

    /// The network that the node will be in.
    #[must_use]
    pub const fn network(&self) -> &NetworkId {
        &self.network
    }

    /// Uses these address books, unless the program asked for others.
    #[must_use]
    pub fn or_books(mut self, books: Books) -> Self {
        self.rendezvous.books.get_or_insert(books);
        self
    }

    /// Joins the parts of the configuration, takes the data directory, and lets others give back the
    /// ports that were asked for.
    pub(super) async fn settle(mut self) -> Result<Self, Error> {
        let Besides { bootstrap, tags } = std::mem::take(&mut self.besides);
        let mut peers = Vec::new();
        for seed in bootstrap {
            match seed? {
                Seed::Peer(peer) => peers.push(peer),
                Seed::Name(name) => self.rendezvous.names.push(name),
            }
        }
        self.discovery = self.discovery.with_bootstrap(peers).with_tags(tags);
        let identity = &mut self.identity;
        if let Some(dir) = identity.data_dir.take() {
            let given = identity.given.then(|| identity.key.clone());
            let (home, key) = Home::open(dir, given).await?;
            (identity.home, identity.key) = (Some(home), key);
            self.discovery.look_at_once();
        }
        given_back(&self.addrs).await;
        Ok(self)
    }

    /// Uses this tap, unless there is another one.
    #[cfg(feature = "conformance")]
    #[must_use]
    pub fn or_tap(mut self, tap: Arc<dyn crate::conformance::Tap>) -> Self {
        self.tap.get_or_insert(tap);
        self
    }
}
