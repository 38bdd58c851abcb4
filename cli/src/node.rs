//! `mosaik node`: a seed node. It has no streams or groups. Other nodes bootstrap from it and
//! discover each other through it.

use std::{error::Error, io, net::SocketAddr, path::PathBuf, pin::pin, process::ExitCode};

use clap::{ArgAction, Args, builder::BoolishValueParser};
use mosaik::{
    __private::driver::TcpProblem,
    Dht, Network, NetworkBuilder, PeerId,
    discovery::{EndpointAddr, Event, RecvError},
    inspect::Inspection,
    json::internal::AUDIT_TARGET,
    network::{Error as StartError, RelayMode},
    proto::internal::address::Address,
    tickets::{Jwt, WatchedFile},
};
use serde_json::json;
use tracing::field;
use tracing_subscriber::{EnvFilter, filter::LevelFilter};

use crate::{
    connect::Claim,
    format,
    input::{self, Listen, listen, listen_addrs, metrics_addr},
    log, open_files,
    process::{self, Failure, Fallible, Outcome},
    ticket,
};

const DEFAULT_LISTEN: &str = "4400";
/// The crates whose name alone is accepted as a log filter.
const LOGGING_CRATES: [&str; 5] = ["mosaik", "quinn", "rustls", "mdns_sd", "mainline"];

#[derive(Args)]
pub(crate) struct Arguments {
    /// The name or id of the network
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    network: String,
    /// The directory that stores the node's private key, which determines its id
    #[arg(long, env = "MOSAIK_DATA_DIR", value_name = "PATH", default_value = "mosaik-node")]
    #[arg(value_parser = input::path())]
    pub(crate) data_dir: PathBuf,
    /// A private key file (hex or Ed25519 PEM) to use instead of --data-dir; created if missing
    #[arg(long, env = "MOSAIK_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A tag of the node; may be repeated
    #[arg(long, env = "MOSAIK_TAG", value_delimiter = ',', value_parser = input::name)]
    tag: Vec<String>,
    /// The name of the node in `mosaik top`
    #[arg(long, env = "MOSAIK_NAME", default_value = "seed", value_parser = input::name)]
    name: String,
    /// Print events as JSON lines
    #[arg(long)]
    json: bool,
    /// Log level on standard error: error, warn, info, debug, trace, or a RUST_LOG filter. The audit
    /// log stays on, unless this is off or names mosaik::audit
    #[arg(long, env = "MOSAIK_LOG", value_name = "FILTER", default_value = "info")]
    pub(crate) log: String,
    /// Serve Prometheus metrics, /health and /ready over HTTP at this TCP port or address, without
    /// authentication; a port alone is on loopback
    #[arg(long, env = "MOSAIK_METRICS", value_name = "ADDRESS", value_parser = metrics_addr)]
    pub(crate) metrics: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) reach: ConnectivityOptions,
    #[command(flatten)]
    pub(crate) access: AccessOptions,
}

/// The options for discovery, listening and NAT traversal.
#[derive(Args)]
#[command(next_help_heading = "Connectivity")]
pub(crate) struct ConnectivityOptions {
    /// The UDP port or address to listen on; may be repeated [default: 4400, which is on loopback for a
    /// node without credentials]
    #[arg(short, long, env = "MOSAIK_LISTEN", value_name = "ADDRESS")]
    #[arg(value_delimiter = ',', value_parser = listen)]
    pub(crate) listen: Vec<Listen>,
    /// A TCP port or address to listen on too, for bulk data and for peers whose UDP is blocked, or `off`; may be
    /// repeated [default: with a secret or --require-ticket, the UDP addresses that have a fixed port]
    #[arg(long, env = "MOSAIK_LISTEN_TCP", value_name = "ADDRESS")]
    #[arg(value_delimiter = ',', value_parser = input::listen_tcp)]
    listen_tcp: Vec<Option<Listen>>,
    /// Use only TCP for connections to peers, and dial all seeds over TCP; see --listen-tcp
    #[arg(long, env = "MOSAIK_TCP_ONLY", value_name = "on|off", default_value = "off")]
    #[arg(num_args = 0..=1, default_missing_value = "on")]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    tcp_only: bool,
    /// Another seed node: HOST, HOST:PORT, tcp://HOST:PORT or PEER@HOST:PORT (default port 4400); may be repeated
    #[arg(short, long, env = "MOSAIK_BOOTSTRAP", value_name = "NODE", value_delimiter = ',')]
    #[arg(value_parser = input::seed)]
    pub(crate) bootstrap: Vec<String>,
    /// Whether to discover nodes on the local network with mDNS [default: on, except for a node with
    /// seeds or without credentials]
    #[arg(long, env = "MOSAIK_MDNS", value_name = "on|off")]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    mdns: Option<bool>,
    /// Discover peers through a Mainline DHT: `public`, or HOST:PORT of your own DHT nodes
    #[arg(long, env = "MOSAIK_DHT", value_name = "NODES", value_parser = input::dht)]
    pub(crate) dht: Option<Dht>,
    /// Whether to ask the router to forward the port [default: with a secret or --require-ticket,
    /// if peers cannot reach it]
    #[arg(long, env = "MOSAIK_PORT_MAPPING", value_name = "on|off")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) port_mapping: Option<bool>,
    /// A public address that is forwarded to this node: IP:PORT or tcp://IP:PORT; may be repeated
    #[arg(long, env = "MOSAIK_EXTERNAL_ADDR", value_name = "ADDRESS", value_delimiter = ',')]
    #[arg(value_parser = external_addr)]
    pub(crate) external_addr: Vec<Address>,
    /// Relay mode: auto, client, only or off
    #[arg(long, env = "MOSAIK_RELAY", value_name = "MODE", default_value = "auto")]
    relay: RelayMode,
    /// Limit on relayed bytes per second, for all peers together [default: 16MiB]
    #[arg(long, env = "MOSAIK_RELAY_RATE", value_name = "BYTES", value_parser = input::byte_rate)]
    relay_rate: Option<u64>,
}

/// The options that control which peers may connect to the node and inspect it.
#[derive(Args)]
#[command(next_help_heading = "Access")]
pub(crate) struct AccessOptions {
    #[command(flatten)]
    pub(crate) secret: input::SecretOption,
    /// Who may inspect the node: anybody, nobody, or a comma-separated list of peer ids [default: this user on this host]
    #[arg(long, env = "MOSAIK_INSPECTION", value_name = "WHO")]
    pub(crate) inspection: Option<Inspection>,
    /// A peer that is never admitted; may be repeated
    #[arg(long, env = "MOSAIK_DENY", value_name = "PEER", value_delimiter = ',')]
    deny: Vec<PeerId>,
    /// Admit only peers with a JWT ticket that the key or JWKS in this file verifies; the file
    /// is reloaded on change
    #[arg(long, env = "MOSAIK_REQUIRE_TICKET", value_name = "FILE")]
    pub(crate) require_ticket: Option<PathBuf>,
    /// An accepted ticket issuer (`iss`); may be repeated
    #[arg(long, env = "MOSAIK_ISSUER", value_name = "NAME", requires = "require_ticket")]
    issuer: Vec<String>,
    /// An accepted ticket audience (`aud`); may be repeated
    #[arg(long, env = "MOSAIK_AUDIENCE", value_name = "NAME", requires = "require_ticket")]
    audience: Vec<String>,
    #[command(flatten)]
    rules: ticket::Rules,
    /// The node's own JWT ticket, or a file with it that is reloaded on change; may be repeated
    #[arg(long, env = "MOSAIK_TICKET", value_delimiter = ',')]
    ticket: Vec<String>,
}

/// The tickets that a node presents, and those that it requires.
pub(crate) struct Credentials {
    tickets: input::OwnTickets,
    pub(crate) validator: Option<Jwt>,
    key_file: Option<WatchedFile>,
}

impl AccessOptions {
    /// CLI-04: logs the admission rules in effect, so that one that was left out can be seen.
    pub(crate) fn log(&self) {
        let key_file = self.require_ticket.as_ref();
        tracing::info!(
            secret_required = self.secret.is_given(),
            ticket_required = key_file.is_some(),
            issuer_keys = key_file.map(field::debug),
            issuers = key_file.map(|_| field::debug(&self.issuer)),
            ticket_audiences = key_file.map(|_| field::debug(&self.audience)),
            claims = key_file.map(|_| field::debug(self.rules.claims())),
            peer_claim = self.rules.peer_claim().map(field::debug),
            alg = self.rules.algorithm(),
            denied_peers = self.deny.len(),
            "the admission rules of this node"
        );
    }
}

impl Credentials {
    pub(crate) fn read(arguments: &Arguments) -> Fallible<Self> {
        let tickets = input::OwnTickets::read(&arguments.access.ticket)?;
        let (validator, key_file) = validator(&arguments.access)?;
        Ok(Self { tickets, validator, key_file })
    }
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    start_log(&arguments.log)?;
    let credentials = Credentials::read(arguments)?;
    arguments.access.log();
    process::runtime(1)?.block_on(async {
        let mut stop = pin!(process::stop_signal()?);
        let network = start(arguments, credentials, |builder| builder).await?;
        let mut events = network.discovery().events();
        announce(&network, arguments);
        loop {
            let (what, peer) = tokio::select! {
                () = &mut stop => break,
                failure = lock_timed_out(&network, arguments) => return Err(failure.into()),
                event = events.recv() => match event {
                    Ok(Event::PeerDiscovered(entry)) => ("joined", entry.id()),
                    Ok(Event::PeerDeparted(peer)) => ("left", peer),
                    Err(RecvError::Closed) => {
                        errln!("mosaik: the node stopped unexpectedly; see its log");
                        return Ok(ExitCode::FAILURE);
                    }
                    _ => continue,
                },
            };
            let peers = network.discovery().catalog().peers_count();
            let text = format!("{peer} {what}; {} now", format::count(peers, "peer"));
            print_event(arguments, &text, &json!({ "event": what, "id": peer, "peers": peers }));
        }
        network.shutdown().await;
        Ok(ExitCode::SUCCESS)
    })
}

/// Logs what a value of `--log` selects.
pub(crate) fn start_log(filter: &str) -> Fallible<()> {
    let filter = parse_log(filter).map_err(|error| format!("--log: {error}"))?;
    // Reporting a failed write to standard error would panic.
    let logger = tracing_subscriber::fmt().log_internal_errors(false);
    logger.with_env_filter(filter).with_writer(|| log::Writer).init();
    Ok(())
}

/// Starts the node, with the settings that `configure` adds to those of the options.
pub(crate) async fn start(
    arguments: &Arguments,
    credentials: Credentials,
    configure: impl FnOnce(NetworkBuilder) -> NetworkBuilder,
) -> Fallible<Network> {
    open_files::raise_limit();
    let Credentials { tickets, validator, key_file } = credentials;
    let builder = validator.into_iter().fold(builder(arguments)?, NetworkBuilder::require_ticket);
    let network = configure(tickets.apply(builder)).build().await;
    let network = network.map_err(|error| failed_start(error, arguments))?;
    for file in tickets.files(&network)?.into_iter().chain(key_file) {
        tokio::spawn(file.watch(&network));
    }
    if arguments.key.is_none() {
        // The lock of the data directory keeps out other nodes, but not a guest with its key.
        let file = &arguments.data_dir.join("key");
        _ = Claim { file, id: network.local().id(), network: Some(*network.network_id()) }
            .for_node();
    }
    Ok(network)
}

/// STORE-97: resolves if the node has waited too long for the lock of its data directory.
pub(crate) async fn lock_timed_out(network: &Network, arguments: &Arguments) -> Failure {
    failed_start(network.lock_timed_out().await, arguments)
}

/// Explains why the node did not start. A failure that may pass has its own exit code.
fn failed_start(error: StartError, arguments: &Arguments) -> Failure {
    use io::ErrorKind::{
        AlreadyExists, InvalidData, InvalidInput, NotADirectory, PermissionDenied,
    };
    let text = match &error {
        // The error of a TCP listener begins with its address.
        StartError::Bind(error) if error.get_ref().is_some_and(|it| it.is::<TcpProblem>()) => {
            format!("cannot listen on {error}; choose a different address with --listen-tcp")
        }
        StartError::Bind(error) => {
            let addrs = match &arguments.reach.listen[..] {
                [] => "the default address".into(),
                given => format::list(listen_addrs(given)),
            };
            format!("cannot listen on {addrs}: {error}; choose a different address with --listen")
        }
        StartError::Prometheus(_) => format!("{error}; choose a different address with --metrics"),
        error => error.to_string(),
    };
    let may_pass = match error {
        StartError::Bind(error) | StartError::DataDir { error, .. } => !matches!(
            error.kind(),
            AlreadyExists | InvalidData | InvalidInput | NotADirectory | PermissionDenied
        ),
        StartError::Prometheus(_) => true,
        _ => false,
    };
    Failure::new(if may_pass { process::TRY_AGAIN } else { process::FAILED }, text)
}

/// Parses `--log`. `EnvFilter` alone takes an unknown word such as `verbose` for a module name,
/// which turns all logging off.
fn parse_log(text: &str) -> Result<EnvFilter, Box<dyn Error>> {
    let is_known = |word: &&str| {
        word.parse::<LevelFilter>().is_ok()
            || word.contains(['=', '[', ']', ':'])
            || LOGGING_CRATES.iter().any(|name| word.starts_with(name))
    };
    let directives: Vec<_> = text.split(',').map(str::trim).collect();
    if let Some(word) = directives.iter().copied().find(|word| !is_known(word)) {
        let levels = "off, error, warn, info, debug, trace or TARGET=LEVEL";
        return Err(format!("unknown level {word:?}; expected {levels}").into());
    }
    let audit = hides_audit(&directives).then(|| format!(",{AUDIT_TARGET}=info"));
    Ok(EnvFilter::try_new(directives.join(",") + &audit.unwrap_or_default())?)
}

/// Returns true if a filter that only asks for a quieter log would also lose audit lines. One that names
/// their target, or turns the log off, means that.
fn hides_audit(directives: &[&str]) -> bool {
    let levels = directives.iter().filter_map(|directive| match directive.split_once('=') {
        Some((target, level)) => Some((target, level.parse().ok()?)),
        None => {
            Some(directive.parse().map_or((*directive, LevelFilter::TRACE), |level| ("", level)))
        }
    });
    let applying = levels.filter(|(target, _)| AUDIT_TARGET.starts_with(target));
    applying.max_by_key(|(target, _)| target.len()).is_none_or(|(target, level)| {
        target != AUDIT_TARGET && level != LevelFilter::OFF && level < LevelFilter::INFO
    })
}

/// Returns the validator for `--require-ticket`, and its key file unless that is a pipe.
fn validator(access: &AccessOptions) -> Fallible<(Option<Jwt>, Option<WatchedFile>)> {
    let Some(file) = &access.require_ticket else {
        return match access.rules.is_empty() {
            true => Ok((None, None)),
            false => Err("--alg, --claim, --peer-claim and --leeway need --require-ticket".into()),
        };
    };
    let (validator, watched) = input::issuer(file, access.rules.algorithm())?;
    let validator = access.issuer.iter().fold(validator, Jwt::allow_issuer);
    let validator = access.audience.iter().fold(validator, Jwt::allow_audience);
    Ok((Some(access.rules.apply(validator)?), watched))
}

fn builder(arguments: &Arguments) -> Result<NetworkBuilder, Box<dyn Error>> {
    let Arguments { network, tag, reach, access, .. } = arguments;
    let tcp = listen_addrs(&Vec::from_iter(reach.listen_tcp.iter().flatten().cloned()));
    let has_credentials = access.secret.is_given() || access.require_ticket.is_some();
    let has_default_tcp = reach.listen_tcp.is_empty() && has_credentials;
    if tcp.is_empty() && !has_default_tcp && reach.external_addr.iter().any(|addr| addr.is_tcp()) {
        return Err("a tcp:// address in --external-addr needs --listen-tcp".into());
    }
    // The parser ignores an empty variable, which here means `nobody`.
    let inspection =
        access.inspection.clone().unwrap_or_else(Inspection::from_env).named(&arguments.name);
    let mut builder = Network::builder(network)
        .with_default_addresses(listen_addrs(&[listen(DEFAULT_LISTEN)?]))
        .with_discovery(mosaik::discovery::Config::builder().with_local_discovery(true))
        .with_bootstrap(input::seeds(&reach.bootstrap))
        .with_relay_mode(reach.relay)
        .with_default_tcp(has_default_tcp)
        .with_tcp_only(reach.tcp_only)
        .with_prometheus_addr(arguments.metrics)
        .with_tags(tag)
        .with_inspection(inspection.with_labels(tag.iter().chain([network])))
        .with_denied(&access.deny);
    if !reach.listen.is_empty() {
        builder = builder.with_addresses(listen_addrs(&reach.listen));
    }
    if arguments.metrics.is_some_and(is_remote) {
        builder = builder.with_exposed_setting("--metrics");
    }
    builder = reach.mdns.into_iter().fold(builder, NetworkBuilder::with_mdns);
    builder = access.secret.apply(builder);
    builder = tcp.into_iter().fold(builder, NetworkBuilder::with_tcp_address);
    for addr in &reach.external_addr {
        builder = match *addr {
            Address::Udp(addr) => builder.with_external_addr(addr),
            Address::Tcp(addr) => builder.with_external_tcp_addr(addr),
        };
    }
    builder = reach.relay_rate.into_iter().fold(builder, NetworkBuilder::with_relay_rate);
    builder = reach.port_mapping.into_iter().fold(builder, NetworkBuilder::with_port_mapping);
    builder = reach.dht.iter().cloned().fold(builder, NetworkBuilder::with_dht);
    Ok(match &arguments.key {
        Some(file) => {
            let key = input::node_key(file)?;
            Claim { file, id: key.public(), network: Some(network.into()) }.for_node()?;
            builder.with_secret_key(key)
        }
        None => builder.with_data_dir(&arguments.data_dir),
    })
}

/// Returns true if other hosts may reach this address.
pub(crate) const fn is_remote(addr: SocketAddr) -> bool {
    !addr.ip().to_canonical().is_loopback()
}

fn external_addr(text: &str) -> Result<Address, &'static str> {
    let addr = input::name(text)?.parse::<Address>().ok();
    let is_dialable = |addr: SocketAddr| addr.port() != 0 && !addr.ip().is_unspecified();
    let addr = addr.filter(|addr| is_dialable(addr.socket()));
    addr.ok_or("expected an IP address and a port that others can dial, such as 192.0.2.7:4400")
}

/// Prints the node's id and the addresses that other nodes can bootstrap from.
pub(crate) fn announce(network: &Network, arguments: &Arguments) {
    let EndpointAddr { id, addrs } = network.local().addr();
    let mut seeds: Vec<_> = addrs.iter().map(|addr| format!("{id}@{addr}")).collect();
    seeds.extend(network.reachability().tcp.iter().map(|addr| format!("{id}@tcp://{addr}")));
    let advice = match network.admission().is_private() {
        true => format!(
            "It has no credentials, so only this user's processes on this host can connect, at:\n  {}",
            seeds.join("\n  ")
        ),
        false => advice(&seeds),
    };
    let text = format!("This is {id} in the network {}.\n{advice}", arguments.network);
    print_event(arguments, &text, &json!({ "event": "started", "id": id, "bootstrap": seeds }));
}

/// Tells how other nodes can bootstrap from a node with these addresses.
fn advice(seeds: &[String]) -> String {
    if seeds.is_empty() {
        return "It advertises no address, so other hosts cannot bootstrap from it. With \
                --tcp-only, add --listen-tcp PORT."
            .into();
    }
    format!(
        "Bootstrap other nodes from this host's name and port, or from:\n  {}",
        seeds.join("\n  ")
    )
}

fn print_event(arguments: &Arguments, text: &str, json: &serde_json::Value) {
    if arguments.json {
        outln!("{json}");
    } else {
        outln!("{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_that_says_so_turns_the_audit_log_off() {
        let hides = |filter: &str| hides_audit(&Vec::from_iter(filter.split(',')));
        for quiet in ["warn", "ERROR", "mosaik=warn", "info,mosaik=error", "quinn=debug"] {
            assert!(hides(quiet), "{quiet}");
        }
        for kept in
            ["off", "info", "debug", "warn,mosaik", "warn,mosaik::audit=warn", "mosaik::audit=off"]
        {
            assert!(!hides(kept), "{kept}");
        }
    }

    #[test]
    fn a_node_without_addresses_is_not_offered_as_a_seed() {
        assert!(advice(&[]).contains("--listen-tcp"));
        assert!(advice(&["id@10.0.0.1:1".into()]).ends_with("or from:\n  id@10.0.0.1:1"));
    }
}
