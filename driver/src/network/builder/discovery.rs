//! The settings that decide how a node finds peers, and what its record tells them.

use mosaik_proto::{discovery::Location, ids::Tag};

use super::{Launch, NetworkBuilder};
use crate::{
    bootstrap::{address_book::Books, seed::Seeds},
    discovery::ConfigBuilder,
    shared::one_or_many::OneOrMany,
};

impl<L: Launch> NetworkBuilder<L> {
    /// Sets the discovery configuration. Peers from [`with_bootstrap`](Self::with_bootstrap) and
    /// tags from [`with_tags`](Self::with_tags) are added to it, regardless of the order of the
    /// calls.
    pub fn with_discovery(mut self, discovery: ConfigBuilder) -> Self {
        self.config.discovery = discovery;
        self
    }

    /// Adds one or more seed (bootstrap) peers: by id, by id and address, or by host name and port
    /// (`"seed.example:4400"`). A host name may resolve to several nodes. A string may list several
    /// seeds, separated by commas, and the default port is 4400. An empty list is an error. A seed
    /// that is written `tcp://host:port` is reached at its [TCP address](Self::with_tcp_address).
    ///
    /// Seeds are dialled from the start and are never forgotten. A host name is resolved again
    /// while one of its nodes is not connected. A seed with an address turns off
    /// [mDNS](Self::with_mdns), unless that is requested.
    ///
    /// The first group or collection of a network waits for all of these seeds, and later ones for a
    /// majority. Give every node the same names or addresses, which should outlive their hosts.
    ///
    /// Any authenticated node of the same network is accepted at a host name. Write `"<peer
    /// id>@seed.example:4400"` to accept only that peer.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let seeds = ["a.example:4400", "b.example:4400"];
    /// let builder = mosaik::Network::builder("my-app").with_secret_file("network.secret");
    /// let network = builder.with_bootstrap(seeds).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_bootstrap<V>(mut self, peers: impl Seeds<V>) -> Self {
        self.config.extras.bootstrap.extend(peers.into_seeds());
        self
    }

    /// Adds one or more tags, which are labels that the node advertises about itself.
    ///
    /// Gossip carries only a hash of each. The text is in the log, and in the reports of
    /// [inspection](Self::with_inspection). A tag that is passed as `Tag::from(text)` has none.
    pub fn with_tags<V>(mut self, tags: impl OneOrMany<Tag, V>) -> Self {
        self.config.extras.tags.extend(crate::shared::tag_names::declare(tags));
        self
    }

    /// Declares where the node is; see
    /// [`Discovery::set_location`](crate::discovery::Discovery::set_location).
    pub fn with_location(mut self, location: Location) -> Self {
        self.config.location = Some(location);
        self
    }

    /// Enables or disables discovery on the local network by multicast DNS. Default: enabled, once
    /// the node searches for peers, unless it has seeds or [no credentials](Self::with_open_access).
    ///
    /// With mDNS, nodes on one LAN that have the same network name and secret join each other,
    /// whatever their seeds. A seed that is given only by its id leaves the default enabled.
    ///
    /// This does not affect address books set with [`with_books`](Self::with_books). The
    /// environment variable `MOSAIK_MDNS=off` disables it for all nodes, and `on` enables it for
    /// those with seeds too.
    pub fn with_mdns(mut self, wanted: bool) -> Self {
        self.config.peer_sources.mdns = wanted;
        self.config.peer_sources.is_mdns_requested = wanted;
        self
    }

    /// Alias of [`with_mdns`](Self::with_mdns).
    #[doc(hidden)]
    pub fn with_mdns_discovery(self, wanted: bool) -> Self {
        self.with_mdns(wanted)
    }

    /// Enables discovery through a Mainline DHT, both to find peers and to be found. Default:
    /// disabled.
    ///
    /// Anyone who knows the network's name can then learn the addresses of some of its nodes,
    /// unless the network has a [secret](Self::with_secret).
    #[cfg(feature = "dht")]
    pub fn with_dht(mut self, dht: crate::bootstrap::dht::Dht) -> Self {
        self.config.peer_sources.dht = Some(dht);
        self
    }

    /// Sets the address books, which are the sources in which the node looks up peers. Default:
    /// those that all nodes of this process and host share ([`Books::standard`]).
    pub fn with_books(mut self, books: Books) -> Self {
        self.config.peer_sources.books = Some(books);
        self
    }

    /// Makes the node discover only the nodes of this process that have the same scope, such as the
    /// name of a test, so that parallel tests do not form one cluster.
    ///
    /// Seeds and explicit dials still work. This replaces [`with_books`](Self::with_books).
    pub fn with_test_scope(self, scope: impl AsRef<str>) -> Self {
        self.with_books(Books::of_scope(scope.as_ref()))
    }
}
