//! The options of every command that joins a network as a guest.

use std::{
    env,
    fs::{self, File},
    path::PathBuf,
    sync::LazyLock,
    time::Duration,
};

use clap::{Args, builder::ArgPredicate};
use mosaik::{
    __private::driver::book::{Admits, HostBook},
    Dht, Network, NetworkBuilder, NetworkId, SecretKey,
    discovery::Config,
    driver::book::Books,
    inspect::{self, Inspection},
    network::RelayMode,
    tickets::Ticket,
};
use mosaik_proto::internal::delegation;

use super::{
    key_claim::Claim,
    key_pool::{self, Stay},
    new_key,
};
use crate::{
    input::{self, DurationArg},
    process::Fallible,
};

/// The network of `mosaik serve`, unless `--network` is given.
pub(crate) const DEFAULT_NETWORK: &str = "mosaik";
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The default timeout with `--dht`, which includes a lookup and the dials of stale addresses.
const DHT_TIMEOUT: Duration = Duration::from_secs(20);

/// The network that `--dht` implies. `MOSAIK_DHT` may be set for the nodes of this host, so it turns
/// a command neither away from them, nor to an open network of strangers while they are down.
static DHT_NETWORK: LazyLock<Option<&str>> = LazyLock::new(|| {
    let is_set = |name: &str| input::variable(name).is_some_and(|value| !value.is_empty());
    let is_passed = |flag: &str| {
        let mut words = env::args_os().take_while(|word| word != "--");
        words.any(|word| word.to_string_lossy().split('=').next() == Some(flag))
    };
    let has_secret =
        is_set("MOSAIK_SECRET") || is_set("MOSAIK_SECRET_FILE") || is_passed("--secret-file");
    let is_implied = is_passed("--dht")
        || is_set("MOSAIK_DHT") && has_secret && HostBook::standard().nodes().is_empty();
    is_implied.then_some(DEFAULT_NETWORK)
});

/// The options that select the networks to join and the identity to connect with.
#[derive(Args, Clone)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Options {
    /// The name or id of the network; `top` and `why` take several [default: those with nodes on
    /// this host; with --bootstrap or --dht, that of `mosaik serve`]
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    #[arg(default_value_if("bootstrap", ArgPredicate::IsPresent, DEFAULT_NETWORK))]
    #[arg(default_value_if("dht", ArgPredicate::IsPresent, *DHT_NETWORK))]
    pub(crate) network: Vec<String>,
    /// A seed node: HOST, HOST:PORT, tcp://HOST:PORT or PEER@HOST:PORT (default port 4400); may be repeated
    #[arg(short, long, env = "MOSAIK_BOOTSTRAP", value_name = "NODE")]
    #[arg(value_delimiter = ',', value_parser = input::seed)]
    pub(crate) bootstrap: Vec<String>,
    /// Find nodes through a Mainline DHT: `public`, or HOST:PORT of your own DHT nodes. A seed may then be a PEER alone
    #[arg(long, env = "MOSAIK_DHT", value_name = "NODES", value_parser = input::dht)]
    dht: Option<Dht>,
    #[command(flatten)]
    pub(crate) secret: input::SecretOption,
    /// The private key file of this client; created if missing, except for an administrator. One command uses it at a time [default: one of a few reused keys]
    #[arg(id = "guest_key", long = "key", env = "MOSAIK_GUEST_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A JWT ticket for the key of --key, or a file that holds it; may be repeated
    #[arg(long, env = "MOSAIK_GUEST_TICKET", value_delimiter = ',')]
    pub(crate) ticket: Vec<String>,
    /// Timeout for finding a node, and for each request [default: 5s; 20s with --dht; 30s for a call, for a batch
    /// from standard input and for resuming a watch]
    #[arg(long, env = "MOSAIK_TIMEOUT", value_name = "DURATION")]
    pub(crate) timeout: Option<DurationArg>,
}

/// The key of a guest. Keep it until the guest's node has stopped.
pub(crate) struct Identity {
    pub(crate) key: SecretKey,
    /// The locked files that keep other processes from using the key.
    locks: Vec<File>,
}

impl Identity {
    /// Returns a key that no other process uses, and the ticket with which it acts for this one.
    pub(super) fn delegate(&mut self, network: &NetworkId) -> (SecretKey, Ticket) {
        // The pool makes the key the same in each run, so that a cron job does not fill the catalogs.
        let (key, lock) = key_pool::take(Stay::Long).unzip();
        self.locks.extend(lock);
        let mut slot = key.unwrap_or_else(SecretKey::generate).to_bytes().to_vec();
        // A cloned machine or container has a copy of the pool too.
        let boot = fs::read("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.is_empty());
        slot.extend(boot.unwrap_or_else(|| SecretKey::generate().to_bytes().to_vec()));
        let namespace = fs::read_link("/proc/self/ns/net").unwrap_or_default();
        slot.extend(namespace.as_os_str().as_encoded_bytes());
        delegation::delegate(&self.key, network, &slot)
    }
}

impl Options {
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout_or(DEFAULT_TIMEOUT)
    }

    pub(crate) fn timeout_or(&self, default: Duration) -> Duration {
        let default = if self.dht().is_some() { default.max(DHT_TIMEOUT) } else { default };
        self.timeout.map_or(default, |timeout| timeout.0)
    }

    /// Returns the DHT, unless the command is for the networks of this host, which may not use it.
    fn dht(&self) -> Option<&Dht> {
        self.dht.as_ref().filter(|_| !self.network.is_empty())
    }

    /// Returns true if `--key` is given.
    pub(crate) const fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Fails if `--key` names a missing file, for a command that a new key could never run.
    pub(crate) fn require_existing_key(&self) -> Fallible<()> {
        match self.key.as_ref().filter(|file| matches!(file.try_exists(), Ok(false))) {
            Some(file) => Err(format!(
                "the key file {file:?} does not exist; nothing was changed. Correct --key, or create \
                 a key with `mosaik key generate`"
            )
            .into()),
            None => Ok(()),
        }
    }

    /// Checks the options, and returns the key of `--key`, one from the pool, or else a new one.
    pub(crate) fn identity(&self, stay: Stay) -> Fallible<Identity> {
        if self.secret.is_strict_without_secret() && self.ticket.is_empty() {
            return Err(
                "--strict needs credentials: pass --secret-file or --ticket, or set MOSAIK_SECRET"
                    .into(),
            );
        }
        input::SecretOption::print_warnings();
        if let Some(file) = &self.key {
            let is_unlikely = new_key::is_unlikely(file);
            let key = input::node_key(file)?;
            if is_unlikely {
                errln!(
                    "note: created {file:?}, because --key is this client's private key file. The key \
                     of an entry follows the name, as in `mosaik get NAME KEY`"
                );
            }
            let network = match &self.network[..] {
                [name] => Some(name.into()),
                _ => None,
            };
            let claim = Claim { file, id: key.public(), network };
            return Ok(Identity { key, locks: claim.for_guest(stay, self.timeout())? });
        }
        Ok(match key_pool::take(stay) {
            Some((key, lock)) => Identity { key, locks: vec![lock] },
            None => Identity { key: SecretKey::generate(), locks: Vec::new() },
        })
    }

    /// Returns the builder of a guest. Without `--network`, the caller has to dial the nodes on
    /// this host.
    pub(crate) fn builder(&self, id: NetworkId, identity: &Identity) -> NetworkBuilder {
        let searches = !self.network.is_empty() && self.bootstrap.is_empty();
        let discovery = match searches {
            true => Config::builder().with_local_discovery(true),
            false => Config::builder().no_auto_bootstrap(),
        };
        let mut builder = Network::builder(id)
            .with_secret_key(identity.key.clone())
            .with_relay_mode(RelayMode::Client)
            .with_port_mapping(false)
            .with_tags(inspect::GUEST)
            .with_inspection(Inspection::nobody())
            .with_discovery(discovery)
            .with_bootstrap(input::seeds(&self.bootstrap));
        if self.network.is_empty() {
            // If this client registered on the host, other clients would keep seeing the network.
            builder = builder.with_books(Books::isolated());
        }
        if let Some(dht) = self.dht() {
            builder = builder.with_dht(dht.clone());
        }
        if !self.secret.is_given() && self.omits_proof(id) {
            builder = builder.with_open_access();
        }
        self.secret.apply(builder)
    }

    /// Returns true if a guest without a secret must not prove that of its host. A guest serves nothing,
    /// so it follows this user's nodes of the network, or else relies on its ticket.
    fn omits_proof(&self, network: NetworkId) -> bool {
        let local = HostBook::standard().admissions(network);
        let has_ticket = !self.ticket.is_empty();
        let names_nodes = !self.bootstrap.is_empty() || self.dht().is_some();
        if local.contains(&Admits::User) {
            return has_ticket && names_nodes;
        }
        has_ticket || local.contains(&Admits::WithoutSecret)
    }

    /// Where no node was found, and what to try.
    pub(crate) fn no_nodes_hint(&self) -> String {
        match HostBook::standard().problem() {
            None => self.search_hint(),
            // Nodes may well be running here.
            Some(problem) if self.network.is_empty() => format!(
                "{problem} For remote nodes, pass --network NAME and --bootstrap HOST:PORT."
            ),
            // The directory also holds the secret of nodes without credentials, so a seed is no way around it.
            Some(problem) => format!("{} {problem}", self.search_hint()),
        }
    }

    fn search_hint(&self) -> String {
        let networks = self.network.join(", ");
        match (&self.network[..], &self.bootstrap[..]) {
            ([], _) => {
                let demo = match cfg!(feature = "sim") {
                    true => " To see a simulated network, run `mosaik top --demo`.",
                    false => "",
                };
                format!(
                    "No node of this user is running on this host. For remote nodes, pass --network NAME \
                     and --bootstrap HOST:PORT.{demo}"
                )
            }
            (_, seeds) if self.dht.is_some() => format!(
                "No node of the network {networks} was found through the DHT{}. Check the name, the secret \
                 (--secret-file), that a publicly reachable node uses the same DHT, and that outgoing UDP is \
                 allowed. DHT nodes ban an IP address for five minutes if it sends too many requests.",
                String::from_iter(input::seeds(seeds).iter().map(|seed| format!(" or at {seed}")))
            ),
            (_, []) => format!(
                "No node of the network {networks} was found. Without a secret (--secret-file), a ticket or \
                 --open-access, only this user's nodes on this host are searched, and otherwise the LAN too, \
                 where nodes that have seeds are not announced by default. \
                 Check the name and the secret, or pass --bootstrap HOST:PORT. Omit --network to see all networks on this host."
            ),
            (_, seeds) => format!(
                "No node of the network {networks} responds at {}. Check the network name, the secret \
                 (--secret-file), the host name, and that the firewall allows UDP to that port. Where UDP \
                 is blocked, start the node with --listen-tcp PORT and pass --bootstrap tcp://HOST:PORT.",
                input::seeds(seeds).join(", ")
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, CommandFactory as _};

    /// Returns the number of commands that join a network, which are those that take a seed, or a
    /// network and its secret.
    fn check(command: &Command) -> usize {
        let option = |name| command.get_arguments().find(|it| it.get_long() == Some(name));
        let has = |name| option(name).is_some();
        let joins = has("bootstrap") || has("network") && has("secret-file");
        let variable = option("dht").and_then(|it| it.get_env()?.to_str());
        assert_eq!(variable, joins.then_some("MOSAIK_DHT"), "{}", command.get_name());
        usize::from(joins) + command.get_subcommands().map(check).sum::<usize>()
    }

    #[test]
    fn every_command_that_joins_a_network_can_use_the_dht() {
        assert!(check(&crate::Arguments::command()) > 20);
    }
}
