//! The settings that decide whom a node admits, and what it presents to others.

use std::{path::PathBuf, sync::Arc};

use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    tickets::{Ticket, TicketValidator, Zone},
};

use super::{Launch, NetworkBuilder};
use crate::{network::inspect::Inspection, shared::catch_panics::guard};

impl<L: Launch> NetworkBuilder<L> {
    /// Lets the node leave its host, and connect only to peers that prove the same secret.
    ///
    /// Both ends prove it before they send anything else, and the node's mDNS and DHT names derive
    /// from it. Generate one with `mosaik secret generate` or `openssl rand -hex 32`.
    /// [`build`](Self::build) fails with [`Error::Secret`](crate::network::error::Error::Secret) if it has fewer than 22 characters or is
    /// a simple pattern, if it is a key file, or if it looks like a mistake, such as a placeholder, or
    /// text with quotes, a comment or a `NAME=` prefix. The [text](mosaik_proto::links::Secrets) may
    /// end with a newline.
    ///
    /// Each call adds a secret, and two nodes connect if they have one in common. To rotate, give
    /// every node both secrets, and then only the new one: by restarts, through
    /// [`with_secret_file`](Self::with_secret_file), or with
    /// [`Admission::set_secrets`](crate::network::admission::Admission::set_secrets). Ids and stored data do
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
    /// [`build`](Self::build) fails with [`Error::SecretFile`](crate::network::error::Error::SecretFile) if the file is missing or invalid.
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
    /// directory. [`build`](Self::build) then fails with [`Error::NoCredentials`](crate::network::error::Error::NoCredentials) if a seed or an
    /// address is not on loopback, if mDNS, the DHT or port mapping was requested, or if the data
    /// directory has group members on other hosts.
    ///
    /// Credentials still apply to an open node. Default: off, unless the environment variable
    /// `MOSAIK_OPEN_ACCESS` is `on`. Simulated hosts are open.
    pub fn with_open_access(mut self) -> Self {
        self.config.access.is_open = true;
        self
    }

    /// Makes [`build`](Self::build) fail with [`Error::OpenNetwork`](crate::network::error::Error::OpenNetwork) unless the node has a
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

    /// Names a setting of the program that serves other hosts, so that the node needs credentials.
    #[doc(hidden)]
    pub fn with_exposed_setting(mut self, name: &'static str) -> Self {
        self.config.access.leaves_host = Some(name);
        self
    }

    /// Fills the deny list before the first connection. Unlike a predicate, it admits nobody.
    /// These peers are not stored in the data directory.
    #[doc(hidden)]
    pub fn with_denied(mut self, peers: &[PeerId]) -> Self {
        self.config.policy.denied().extend(peers);
        self
    }

    /// Adds a ticket that the node presents from its first connection on.
    ///
    /// A ticket is usually bound to the node's id, so the node needs a known key: see
    /// [`with_secret_key`](Self::with_secret_key) and [`with_data_dir`](Self::with_data_dir).
    /// [`Discovery::add_ticket`](crate::discovery::Discovery::add_ticket) adds one to a running node,
    /// which peers can refuse until then. [`build`](Self::build) fails with [`Error::Entry`](crate::network::error::Error::Entry) if the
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

    /// Admits only peers whose entry satisfies this predicate; see
    /// [`Admission::require`](crate::network::admission::Admission::require). If called repeatedly, every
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
    /// [`Admission::require_ticket`](crate::network::admission::Admission::require_ticket).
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
}
