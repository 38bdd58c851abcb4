//! The builder that configures a node and starts it on an async runtime.

use std::{convert::identity, fmt, net::SocketAddr, path::PathBuf, pin::Pin, sync::Arc};

use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::{Location, PeerEntry},
    ids::Tag,
    internal::address::Address,
    links::LinkLimits,
    reach::RelayMode,
    tickets::{Ticket, TicketValidator, Zone},
};
use mosaik_storage::internal::Background;

use super::{
    access,
    addresses::Addresses,
    config::Config,
    environment::{self, Environment},
    error::Error,
    failure_domain,
    inspect::Inspection,
    launch::Launch,
    network_on::NetworkOn,
};
use crate::{
    bootstrap::{address_book::Books, seed::Seeds},
    discovery::ConfigBuilder,
    groups::FoundersArg,
    outlined::Outlined,
    shared::{catch_panics::guard, one_or_many::OneOrMany},
};

/// Configures a node; [`build`](Self::build) starts it.
#[must_use = "the node is not started until `build()` is called"]
pub struct NetworkBuilder<L> {
    config: Outlined<Config>,
    launch: L,
    /// What `with_env` has left for `build` to apply or refuse.
    environment: Option<Outlined<Environment>>,
}

impl<L: Launch> NetworkBuilder<L> {
    /// Creates a builder with default settings for a node in the given network.
    pub fn new(network: impl Into<NetworkId>) -> Self {
        Self {
            config: Outlined::new(Config::new(crate::telemetry::id_names::declare(network))),
            launch: L::default(),
            environment: None,
        }
    }

    /// Sets the runtime that the node runs on. Default: the driver crate's default runtime.
    pub fn with_runtime(mut self, launch: L) -> Self {
        self.launch = launch;
        self
    }

    /// Sets the id of the network to join.
    pub fn with_network_id(mut self, network: impl Into<NetworkId>) -> Self {
        self.config.network = crate::telemetry::id_names::declare(network);
        self
    }

    /// Configures the node from the environment variables of `mosaik serve`, so that one binary
    /// runs on every host, and the same variables work for the CLI.
    ///
    /// | variable | example | method |
    /// |---|---|---|
    /// | `MOSAIK_BOOTSTRAP` | `a,b,c:4401` | [`with_bootstrap`](Self::with_bootstrap) |
    /// | `MOSAIK_LISTEN` | `4400`, `10.0.0.7:4400` | [`with_addresses`](Self::with_addresses) |
    /// | `MOSAIK_LISTEN_TCP` | `4400` | [`with_tcp_address`](Self::with_tcp_address) |
    /// | `MOSAIK_DATA_DIR` | `/var/lib/app` | [`with_data_dir`](Self::with_data_dir) |
    /// | `MOSAIK_TAG` | `api,eu` | [`with_tags`](Self::with_tags) |
    /// | `MOSAIK_NAME` | `api-1` | [`Inspection::named`] |
    /// | `MOSAIK_FAILURE_DOMAIN` | `zone-a` | [`with_failure_domain`](Self::with_failure_domain) |
    /// | `MOSAIK_AUTOPILOT` | `off` | [`without_autopilot`](Self::without_autopilot); `on` is [`with_autopilot`](Self::with_autopilot) |
    /// | `MOSAIK_EXISTING` | `on` | [`with_existing_network`](Self::with_existing_network) |
    /// | `MOSAIK_METRICS` | `127.0.0.1:9400` | `with_prometheus_addr`, with the feature `prometheus` |
    /// | `MOSAIK_SERVE_FOUNDERS` | `2` | [`with_founders`](Self::with_founders) |
    ///
    /// A variable replaces an earlier call of its method, and a later call acts as if the variable
    /// had been the first: `with_tcp_address` then adds an address. Seeds and tags are always added,
    /// and `MOSAIK_NAME` applies in any order. An empty variable counts as unset. Only the first
    /// call of this method has an effect, and none in the simulator.
    ///
    /// With `MOSAIK_BOOTSTRAP`, two defaults change, as in `mosaik serve`: the node listens on UDP
    /// port 4400, and its founders are a majority of those seeds, and at least 2. For a second node
    /// on the same host, set another port, or `MOSAIK_LISTEN=0` for a free one.
    ///
    /// Every node reads `MOSAIK_SECRET`, `MOSAIK_SECRET_FILE`, `MOSAIK_OPEN_ACCESS`, `MOSAIK_STRICT`,
    /// `MOSAIK_FOUNDERS`, `MOSAIK_INSPECTION`, `MOSAIK_MDNS` and `MOSAIK_PORT_MAPPING`, also without
    /// this call. Other settings, such as `MOSAIK_KEY` or a different
    /// `MOSAIK_NETWORK`, are ignored with a warning.
    ///
    /// # Errors
    /// [`build`](Self::build) fails with [`Error::Environment`] if a value is invalid, or if a
    /// variable restricts access in `mosaik serve` and would not do so here. Those are
    /// `MOSAIK_REQUIRE_TICKET` and its rules, `MOSAIK_DENY`, `MOSAIK_MEMBERS`, `MOSAIK_RIGHTS`, the
    /// readers, writers and creators, and a secret beside the program's own.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// // MOSAIK_BOOTSTRAP=a,b,c MOSAIK_SECRET_FILE=network.secret MOSAIK_TAG=api my-app
    /// let builder = mosaik::Network::builder("my-app").with_data_dir("data");
    /// let network = builder.with_env().build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("from_env", "environment"))]
    pub fn with_env(mut self) -> Self {
        if L::READS_ENVIRONMENT && self.environment.is_none() {
            let environment = self.environment.insert(Outlined::new(Environment::of_process()));
            environment.apply(&mut self.config, L::BINDS_REAL_PORTS);
        }
        self
    }

    /// Lets the node leave its host, and connect only to peers that prove the same secret.
    ///
    /// Both ends prove it before they send anything else, and the node's mDNS and DHT names derive
    /// from it. Generate one with `mosaik secret generate` or `openssl rand -hex 32`.
    /// [`build`](Self::build) fails with [`Error::Secret`] if it has fewer than 22 characters or is
    /// a simple pattern, if it is a key file, or if it looks like a mistake, such as a placeholder, or
    /// text with quotes, a comment or a `NAME=` prefix. The [text](mosaik_proto::links::Secrets) may
    /// end with a newline.
    ///
    /// Each call adds a secret, and two nodes connect if they have one in common. To rotate, give
    /// every node both secrets, and then only the new one: by restarts, through
    /// [`with_secret_file`](Self::with_secret_file), or with
    /// [`Admission::set_secrets`](super::admission::Admission::set_secrets). Ids and stored data do
    /// not depend on the secret.
    ///
    /// Default: the file that `MOSAIK_SECRET_FILE` names, or else the value of `MOSAIK_SECRET`. If
    /// neither variable is set, see [`with_open_access`](Self::with_open_access).
    ///
    /// This is unrelated to [`with_secret_key`](Self::with_secret_key), the identity of one node.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let secret = std::env::var("APP_SECRET")?;
    /// let network = mosaik::Network::builder("my-app").with_secret(secret).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_secret(mut self, secret: impl AsRef<str>) -> Self {
        self.config.secrets.given.push(secret.as_ref().parse());
        self
    }

    /// Like [`with_secret`](Self::with_secret), but reads the secrets from a file, one per line.
    /// A node has one such file.
    ///
    /// [`build`](Self::build) fails with [`Error::SecretFile`] if the file is missing or invalid.
    /// The running node reads it again every second and applies changes. While it is invalid, the
    /// node keeps its previous secrets and logs a warning.
    pub fn with_secret_file(mut self, path: impl Into<PathBuf>) -> Self {
        let earlier = self.config.secrets.file.replace(path.into());
        if earlier.is_some() && earlier != self.config.secrets.file {
            self.config.access.repeated = Some("with_secret_file");
        }
        self
    }

    /// Declares the network open: without a secret or tickets, the node admits **every host that knows
    /// the network's name**, which can then read and write its data.
    ///
    /// By default, a node needs credentials to leave its host: a [secret](Self::with_secret), a
    /// [ticket requirement](Self::require_ticket) or a [predicate](Self::with_admission). Without
    /// them it binds loopback, and admits only processes of its own user that share its runtime
    /// directory. [`build`](Self::build) then fails with [`Error::NoCredentials`] if a seed or an
    /// address is not on loopback, if mDNS, the DHT or port mapping was requested, or if the data
    /// directory has group members on other hosts.
    ///
    /// Credentials still apply to an open node. Default: off, unless the environment variable
    /// `MOSAIK_OPEN_ACCESS` is `on`. Simulated hosts are open.
    pub fn with_open_access(mut self) -> Self {
        self.config.access.is_open = true;
        self
    }

    /// Makes [`build`](Self::build) fail with [`Error::OpenNetwork`] unless the node has a
    /// [secret](Self::with_secret) or [requires tickets](Self::require_ticket), even on loopback.
    /// Neither a predicate nor [open access](Self::with_open_access) suffices.
    ///
    /// Default: off, unless the environment variable `MOSAIK_STRICT` is set to anything but `off`.
    ///
    /// # Examples
    /// ```no_run
    /// # use mosaik_driver::{Launch, NetworkBuilder};
    /// # async fn example<L: Launch>(builder: NetworkBuilder<L>) -> Result<(), Box<dyn std::error::Error>> {
    /// // Fails if the deployment has set neither MOSAIK_SECRET nor MOSAIK_SECRET_FILE.
    /// let network = builder.with_strict_access().build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_strict_access(mut self) -> Self {
        self.config.access.is_strict = true;
        self
    }

    /// Sets the node's data directory, which is created if it does not exist. Every node needs its
    /// own.
    ///
    /// The directory holds the node's secret key, so that the peer id survives restarts, and the
    /// persistent state of its groups ([`GroupBuilder::with_data_dir`] overrides the location for
    /// one group). Restoring the directory from a copy counts as losing that group state.
    ///
    /// A node with a data directory searches for peers as soon as it starts, as with
    /// [`with_local_discovery(true)`](ConfigBuilder::with_local_discovery).
    ///
    /// [`GroupBuilder::with_data_dir`]: crate::groups::GroupBuilder::with_data_dir
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_data_dir("/var/lib/app").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.config.identity.data_dir = Some(path.into());
        self
    }

    /// Sets the secret key, which determines the peer id. Default: the key in the data directory,
    /// or else a newly generated one.
    ///
    /// With a data directory, this must be the key of the node that owns the directory. The key is
    /// not saved, so pass it again on every start.
    pub fn with_secret_key(mut self, key: impl Into<SecretKey>) -> Self {
        self.config.identity.key = key.into();
        self.config.identity.given = true;
        self
    }

    /// Sets one or more local addresses to bind, replacing earlier ones. Default: a free port on
    /// all interfaces, or on loopback if the node has [no credentials](Self::with_open_access).
    ///
    /// With only loopback addresses, the node connects to no other host, not even through a relay,
    /// and uses no mDNS, port mapping or public DHT. A [TCP address](Self::with_tcp_address), an
    /// [external address](Self::with_external_addr) or a `tcp://` seed beyond loopback lifts that.
    pub fn with_addresses<V>(mut self, addrs: impl Addresses<V>) -> Self {
        self.config.set_addrs(addrs.into_addresses());
        self
    }

    /// Sets the addresses to bind by default. A node without credentials takes only their port.
    #[doc(hidden)]
    pub fn with_default_addresses<V>(mut self, addrs: impl Addresses<V>) -> Self {
        self.config.addrs = addrs.into_addresses();
        self
    }

    /// Names a setting of the program that serves other hosts, so that the node needs credentials.
    #[doc(hidden)]
    pub fn with_exposed_setting(mut self, name: &'static str) -> Self {
        self.config.access.leaves_host = Some(name);
        self
    }

    /// Fills the deny list before the first connection. Unlike a predicate, it admits nobody.
    #[doc(hidden)]
    pub fn with_denied(mut self, peers: &[PeerId]) -> Self {
        self.config.policy.denied().extend(peers);
        self
    }

    /// Also accepts TCP connections at this local address. May be called again to add more.
    ///
    /// Links still prefer UDP. The address takes their [bulk data](Self::with_bulk_over_tcp) in both
    /// directions, so with the same port as for UDP, a firewall has to admit only that number. Peers
    /// also dial it when UDP gets no response; as a [seed](Self::with_bootstrap) it is written
    /// `tcp://host:port`.
    pub fn with_tcp_address(mut self, addr: SocketAddr) -> Self {
        self.config.add_tcp_address(addr);
        self
    }

    /// Sets whether the node's links to other hosts use only TCP, for networks in which UDP is
    /// unwanted or unreliable. Default: `false`.
    ///
    /// Such a node advertises no UDP address, and ignores UDP packets from other hosts. It dials its
    /// seeds, and the addresses that are passed to `dial` or `sync_with`, over TCP. It uses neither
    /// mDNS nor port mapping. It reaches the peers that
    /// [accept TCP](Self::with_tcp_address) directly. Others dial it if it accepts TCP itself, or
    /// else use a relay.
    pub fn with_tcp_only(mut self, enabled: bool) -> Self {
        self.config.reach.tcp_only = enabled;
        self
    }

    /// Adds addresses that the node advertises in addition to those of its interfaces, such as the
    /// address of a router or container host that forwards packets to it.
    pub fn with_announced_addresses<V>(mut self, addrs: impl OneOrMany<SocketAddr, V>) -> Self {
        self.config.reach.external.extend(addrs.into_items().map(Address::Udp));
        self
    }

    /// Adds an address at which peers can reach the node although no local interface has it, such
    /// as a forwarded port or the public address of a cloud VM.
    ///
    /// The address is advertised from the start, and a peer verifies it
    /// ([`Network::reachability`](super::Network::reachability)). This is
    /// [`with_announced_addresses`](Self::with_announced_addresses) for a single address.
    pub fn with_external_addr(mut self, addr: SocketAddr) -> Self {
        self.config.reach.external.insert(Address::Udp(addr));
        self
    }

    /// Adds an address that is forwarded to the node's [TCP address](Self::with_tcp_address), such
    /// as a published port of a container. The node must listen on TCP.
    ///
    /// Without one, a node that has the same port for UDP and TCP advertises its
    /// [external addresses](Self::with_external_addr) for both.
    pub fn with_external_tcp_addr(mut self, addr: SocketAddr) -> Self {
        self.config.reach.external.insert(Address::Tcp(addr));
        self
    }

    /// Sets the node's role in NAT hole punching and relaying. Default: [`RelayMode::Auto`].
    pub fn with_relay_mode(mut self, mode: RelayMode) -> Self {
        self.config.reach.mode = mode;
        self
    }

    /// Limits the total bytes per second that the node relays for other peers. With zero it only
    /// helps them with hole punching. Default: 16 MiB per second.
    pub fn with_relay_rate(mut self, bytes_per_second: u64) -> Self {
        self.config.reach.relay_rate = bytes_per_second;
        self
    }

    /// Sets the discovery configuration. Peers from [`with_bootstrap`](Self::with_bootstrap) and
    /// tags from [`with_tags`](Self::with_tags) are added to it, regardless of the order of the
    /// calls.
    pub fn with_discovery(mut self, discovery: ConfigBuilder) -> Self {
        self.config.discovery = discovery;
        self
    }

    /// Sets the defaults for all streams of the node.
    pub fn with_streams(mut self, streams: crate::streams::Config) -> Self {
        self.config.streams = streams;
        self
    }

    /// Sets the defaults for all groups and Raft collections of the node.
    pub fn with_groups(mut self, groups: crate::groups::Config) -> Self {
        self.config.groups = groups;
        self
    }

    /// Adds one or more seed (bootstrap) peers: by id, by id and address, or by host name and port
    /// (`"seed.example:4400"`). A host name may resolve to several nodes. A string may list several
    /// seeds, separated by commas, and the default port is 4400. An empty list is an error. A seed
    /// that is written `tcp://host:port` is reached at its [TCP address](Self::with_tcp_address).
    ///
    /// Seeds are dialled from the start and are never forgotten. A host name is resolved again
    /// while one of its nodes is not connected.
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

    /// Allows new groups and collections to bootstrap while the [seeds](Self::with_bootstrap), or
    /// other processes of this host, do not answer. Default: `false`.
    ///
    /// If the group already exists on the seeds' side, this creates a second cluster (split brain),
    /// and one of the two becomes read-only when they connect.
    pub fn with_solo_bootstrap(mut self, allowed: bool) -> Self {
        self.config.peer_sources.solo = allowed;
        self
    }

    /// Sets the default founders (initial members) for the groups and collections on this node; see
    /// [`GroupBuilder::with_founders`](crate::groups::GroupBuilder::with_founders). Default: the
    /// number in the environment variable `MOSAIK_FOUNDERS`, if that is set.
    ///
    /// A node that may meet other hosts, but has neither seeds nor a fixed port, starts no group
    /// without founders.
    pub fn with_founders(mut self, founders: impl Into<FoundersArg>) -> Self {
        self.config.founders = founders.into().0;
        self
    }

    /// Requests autopilot, which is the default: groups and Raft collections move their votes without
    /// an operator. See [`without_autopilot`](Self::without_autopilot) for what that covers.
    ///
    /// The call makes one difference. The indexes of a new group start at the time in microseconds,
    /// so that they keep rising even if all copies of its data were lost. On a node that is confined
    /// to its host, a group with your own state machine counts from 1 instead, unless you call this.
    pub const fn with_autopilot(mut self) -> Self {
        let mut config = self.config.take();
        config.member_options.autopilot = true;
        config.member_options.begins_with_gap = true;
        self.config.put_back(config);
        self
    }

    /// Stops the automatic moving of votes. Set it on all nodes.
    ///
    /// - A group may have an even number of voters.
    /// - Votes do not spread to members that join later.
    /// - A durable voter that [shuts down](super::Network::shutdown) keeps its vote unless another
    ///   member takes it, so [retire](crate::groups::Admin::retire) a host before you remove it.
    ///
    /// The rules that protect data still hold: durable members take the votes of diskless ones, and
    /// unreachable voters are replaced.
    pub const fn without_autopilot(mut self) -> Self {
        let mut config = self.config.take();
        config.member_options.autopilot = false;
        self.config.put_back(config);
        self
    }

    /// Declares that the network already exists, so that this node never founds it.
    ///
    /// The node then creates no group or Raft collection until it or one of its peers has stored a
    /// write of any group. It still joins those that exist. Meanwhile their status is
    /// [`AwaitingNetwork`](mosaik_proto::groups::Blocked::AwaitingNetwork), without a timeout. If all
    /// data is lost, restore a backup, or call [`recover`](crate::groups::Admin::recover) to start empty.
    ///
    /// Without it, a network whose seeds are all empty is founded again, even if other nodes with data are
    /// unreachable. [`with_env`](Self::with_env) sets it from `MOSAIK_EXISTING`.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_existing_network().build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("initial_cluster_state", "join_only"))]
    pub const fn with_existing_network(mut self) -> Self {
        let mut config = self.config.take();
        config.member_options.existing_network = true;
        self.config.put_back(config);
        self
    }

    /// Names the set of hosts that may fail together with this one, such as an availability zone or
    /// a rack. Groups spread their voters over the domains, and need three to survive the loss of any.
    ///
    /// Case and surrounding white space are ignored. An empty name means no domain, which is the
    /// default. A domain is unrelated to a [`Zone`], which controls access.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let zone = std::env::var("MOSAIK_FAILURE_DOMAIN").unwrap_or_default();
    /// let builder = mosaik::Network::builder("my-app");
    /// let network = builder.with_failure_domain(zone).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("availability_zone", "rack"))]
    pub fn with_failure_domain(mut self, name: impl AsRef<str>) -> Self {
        self.config.member_options.failure_domain = failure_domain::id(name.as_ref());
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

    /// Adds a ticket that the node presents from its first connection on.
    ///
    /// A ticket is usually bound to the node's id, so the node needs a known key: see
    /// [`with_secret_key`](Self::with_secret_key) and [`with_data_dir`](Self::with_data_dir).
    /// [`Discovery::add_ticket`](crate::discovery::Discovery::add_ticket) adds one to a running node,
    /// which peers can refuse until then. [`build`](Self::build) fails with [`Error::Entry`] if the
    /// tickets do not fit the node's entry.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let ticket = mosaik::tickets::Jwt::ticket(&std::fs::read_to_string("node.jwt")?);
    /// let builder = mosaik::Network::builder("my-app").with_data_dir("data");
    /// let network = builder.with_ticket(ticket).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_ticket(mut self, ticket: Ticket) -> Self {
        self.config.tickets.push(ticket);
        self
    }

    /// Declares where the node is; see
    /// [`Discovery::set_location`](crate::discovery::Discovery::set_location).
    pub const fn with_location(mut self, location: Location) -> Self {
        let mut config = self.config.take();
        config.location = Some(location);
        self.config.put_back(config);
        self
    }

    /// Admits only peers whose entry satisfies this predicate; see
    /// [`Admission::require`](super::admission::Admission::require). If called repeatedly, every
    /// predicate must hold.
    ///
    /// A predicate counts as credentials, so the node leaves its host. A peer chooses its own tags and
    /// key, so list the ids to admit, or also set a [secret](Self::with_secret).
    pub fn with_admission(
        mut self,
        test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static,
    ) -> Self {
        let earlier = self.config.policy.clone();
        let test = guard(test);
        self.config.policy.require(move |peer| earlier.admits(peer) && test(peer));
        self
    }

    /// Admits only peers with a ticket that this validator accepts; see
    /// [`Admission::require_ticket`](super::admission::Admission::require_ticket).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.policy.require_ticket(validator);
        self
    }

    /// Sets which peers may inspect the node with `mosaik top` and `mosaik why`. Default: the value
    /// of the environment variable `MOSAIK_INSPECTION` (`anybody`, `nobody`, or peer ids), or else
    /// [`Inspection::local`].
    /// Inspection costs nothing while it is not in use.
    ///
    /// [`build`](Self::build) fails if this replaces a setting that names peers or a ticket.
    pub fn with_inspection(mut self, inspection: Inspection) -> Self {
        let earlier = self.config.identity.inspection.replace(inspection);
        if earlier.is_some_and(|earlier| earlier.names_peers()) {
            self.config.access.repeated = Some("with_inspection");
        }
        self
    }

    /// Restricts the whole node to a zone, so that it connects only to members of that zone.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        for validator in zone.validators() {
            self.config.policy.require_ticket(Arc::clone(validator));
        }
        self
    }

    /// Enables or disables discovery on the local network by multicast DNS. Default: enabled, once
    /// the node searches for peers, unless it has [no credentials](Self::with_open_access).
    ///
    /// This does not affect address books set with [`with_books`](Self::with_books). The
    /// environment variable `MOSAIK_MDNS=off` disables it for all nodes.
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
    pub fn with_dht(mut self, dht: crate::bootstrap::address_book::Dht) -> Self {
        self.config.peer_sources.dht = Some(dht);
        self
    }

    /// Sets whether the node asks its gateway to forward a port, by PCP or NAT-PMP, and by UPnP
    /// with the `upnp` feature. With `true` it asks from the start, and with `false` never.
    ///
    /// By default it asks only if it has a [secret](Self::with_secret) or [requires
    /// tickets](Self::require_ticket), once peers have found it unreachable behind a NAT, and
    /// unless it has an external address or [custom address books](Self::with_books).
    ///
    /// The environment variable `MOSAIK_PORT_MAPPING=on` changes the default to `true`, and `off`
    /// disables port mapping for all nodes.
    pub fn with_port_mapping(mut self, wanted: bool) -> Self {
        self.config.peer_sources.port_mapping = Some(wanted);
        self
    }

    /// Sets the congestion control for data that this node sends to other hosts. Default:
    /// [`CongestionControl::Adaptive`](crate::quic::CongestionControl::Adaptive).
    pub fn with_congestion_control(
        mut self,
        algorithm: crate::transport::quic::CongestionControl,
    ) -> Self {
        self.config.congestion_control = algorithm;
        self
    }

    /// Sets whether bulk data to and from hosts on the LAN moves to an encrypted TCP connection
    /// while that is faster. Default: `true`. With `false`, the node neither listens nor connects
    /// for it.
    ///
    /// The connection goes to the [TCP address](Self::with_tcp_address) of either node, or else to an
    /// ephemeral port of the sender.
    pub fn with_bulk_over_tcp(mut self, enabled: bool) -> Self {
        self.config.bulk_over_tcp = enabled;
        self
    }

    /// Sets the rustls provider that encrypts this node's connections. Default: *ring*.
    ///
    /// Pass `rustls::crypto::aws_lc_rs::default_provider()` for a post-quantum key exchange. The
    /// provider must support Ed25519 and `TLS13_AES_128_GCM_SHA256`, or `build` fails. To connect
    /// to nodes with the default provider it must also offer X25519.
    pub fn with_crypto_provider(mut self, provider: rustls::crypto::CryptoProvider) -> Self {
        self.config.crypto_provider = Some(provider.into());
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

    /// Passes every event and action of the node to `tap`, for tests.
    #[cfg(feature = "conformance")]
    pub fn with_tap(mut self, tap: Arc<dyn crate::shared::event_tap::Tap>) -> Self {
        self.config.tap = Some(tap);
        self
    }

    /// Sets the default log storage for groups that do not configure their own, for tests.
    #[cfg(feature = "conformance")]
    pub fn with_stores(mut self, stores: Arc<dyn crate::storage::store_factory::Stores>) -> Self {
        self.config.stores = Some(stores);
        self
    }

    /// Makes all groups and eventual collections take a snapshot after `after` bytes of log, and
    /// keep `tail` bytes of it. For simulations, which are too short to reach the defaults.
    #[doc(hidden)]
    pub const fn with_log_bytes(mut self, after: u64, tail: u64) -> Self {
        let mut config = self.config.take();
        config.log_bytes = Some((after, tail));
        self.config.put_back(config);
        self
    }

    /// Sets the limits on the connections and other resources that peers can use on this node; see
    /// [`Admission::set_limits`](super::admission::Admission::set_limits).
    pub fn with_link_limits(mut self, limits: LinkLimits) -> Self {
        self.config.limits = limits;
        self
    }

    /// Limits the memory for data in flight, in bytes. Default: 256 MiB.
    ///
    /// Flow-control windows grow with the bandwidth-delay product of each path, as far as this
    /// budget allows. A quarter of it is for the transport's send buffers. The rest is shared by
    /// the windows of consumers, the replay buffers of producers, and the growth of call streams
    /// and snapshot transfers. When it is short, default windows and replay buffers shrink, down to
    /// 16 KiB and one item or batch each. One stream gets at most 28 % of the budget. Producers' send
    /// queues share a further sixteenth, and shrink likewise.
    ///
    /// The budget does not cover windows and replay buffers whose size you set, jobs of workers,
    /// requests and responses of calls, or the logs and state of groups. Those have their own limits.
    ///
    /// [`build`](Self::build) fails with [`Error::MemoryBudget`] below 8 MiB.
    pub fn with_memory_budget(mut self, bytes: u64) -> Self {
        self.config.memory_budget = bytes;
        self
    }

    /// Sets the memory that this process may use, in bytes. Before that is reached, writes that add data
    /// to a collection fail with [`Rejection::MemoryFull`](crate::groups::Rejection::MemoryFull), here
    /// and, if this node votes or stores the data, on the other members. Reads, removals and restarts go on.
    /// The node stops receiving what does not fit, and catches up once it does.
    ///
    /// On Linux the limits of the process's cgroups apply too, as far as it can see them. The
    /// machine's total memory applies if no limit is lower. The node logs its limit at the start.
    /// `u64::MAX` turns off all of them.
    ///
    /// On Linux, macOS and Windows, all memory of the process counts, except for mapped files. On other
    /// systems and in the simulator, only an estimate of this node's collections does.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("shop").with_memory_limit(2 << 30).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_memory_limit(mut self, bytes: u64) -> Self {
        self.config.memory_limit = Some(bytes);
        self
    }

    /// Serves this process's metrics in the Prometheus text format at this address. All nodes of a
    /// process share one exporter, so one address is enough, and repeating it is not an error.
    ///
    /// The path `/health` is a liveness probe, which returns 200 unless a node's event loop has not
    /// run for 3 s. `/ready` returns 200 if the running nodes that were given this address are
    /// [ready](super::Network::readiness), and otherwise 503 with the reasons.
    #[cfg(feature = "prometheus")]
    pub fn with_prometheus_addr(mut self, addr: impl Into<Option<SocketAddr>>) -> Self {
        self.config.prometheus = addr.into();
        self
    }

    /// Starts the node.
    ///
    /// Resolves once the sockets are bound. It does not wait for peers, and it succeeds without
    /// network connectivity.
    ///
    /// # Cancel safety
    /// If the future is dropped before it resolves, no node is started. The data directory may
    /// already have been created.
    ///
    /// # Errors
    /// Returns an [`Error`] if the configuration is invalid, an address cannot be bound, or the
    /// data directory cannot be used. Nothing is left running.
    ///
    /// # Examples
    /// ```no_run
    /// # use mosaik_driver::{Launch, NetworkBuilder};
    /// # async fn example<L: Launch>(builder: NetworkBuilder<L>) -> Result<(), Box<dyn std::error::Error>> {
    /// let network = builder
    ///     .with_data_dir("/var/lib/shop")
    ///     .with_secret_file("network.secret")
    ///     .with_bootstrap("seed.example:4400")
    ///     .build()
    ///     .await?;
    /// println!("started as {}", network.local().id());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn build(mut self) -> Result<NetworkOn<L>, Error> {
        let advise = if self.environment.is_some() { environment::advise } else { identity };
        if let Some(environment) = self.environment {
            finish(environment, &mut self.config)?;
        }
        if !L::READS_ENVIRONMENT {
            // Simulated hosts have no strangers, and no runtime directory.
            self.config.secrets.ignore_env = true;
            self.config.access.is_open = true;
        }
        if self.config.identity.data_dir.is_some() {
            self.launch.prepare_data_dir();
        }
        let background =
            if self.launch.has_threads() { Background::threads() } else { Background::inline() };
        let mut config = prepare(self.config, background, L::BINDS_REAL_PORTS).await?;
        self.launch.launch(config.take()).map(NetworkOn::new_running).map_err(advise)
    }
}

impl<L: Launch> NetworkOn<L> {
    /// Starts a node with default settings; see [`NetworkBuilder::build`]. This takes milliseconds
    /// and needs no network connectivity. Unless the environment has a secret, only this user's
    /// processes on this host can connect; see [`NetworkBuilder::with_open_access`].
    ///
    /// # Errors
    /// Returns [`Error::Bind`] if no socket can be bound.
    ///
    /// # Panics
    /// With tokio, panics outside of a runtime that has timers and I/O enabled. Never panics with
    /// smol.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::Network;
    ///
    /// let network = Network::new("my-app").await?;
    /// println!("started as {}", network.local().id());
    /// network.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn new(network: impl Into<NetworkId>) -> Result<Self, Error> {
        Self::builder(network).build().await
    }

    /// Returns a builder for a node in the given network.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_tags("api").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(network: impl Into<NetworkId>) -> NetworkBuilder<L> {
        NetworkBuilder::new(network)
    }
}

fn finish(mut environment: Outlined<Environment>, config: &mut Config) -> Result<(), Error> {
    environment.take().finish(config)
}

/// The part of [`NetworkBuilder::build`] that waits. As a trait object, it is compiled here instead
/// of in each application.
fn prepare(
    mut config: Outlined<Config>,
    background: Background,
    binds_real_ports: bool,
) -> Pin<Box<dyn Future<Output = Result<Outlined<Config>, Error>> + Send + Sync>> {
    Box::pin(async move {
        let mut config = config.take().merge_extras()?;
        environment::read_founders(&mut config)?;
        // Opening the directory writes to it, so a refusal has to come first.
        access::settle(&mut config)?;
        access::check_saved_members(&config, &background).await?;
        let config = config.open_data_dir(&background).await?;
        if binds_real_ports {
            // A node that is shutting down may still hold the requested ports.
            crate::transport::quic::wait_until_free(config.addrs()).await;
        }
        Ok(Outlined::new(config))
    })
}

impl<L> fmt::Debug for NetworkBuilder<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkBuilder").field("config", &*self.config).finish()
    }
}
