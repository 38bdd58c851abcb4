//! `mosaik node`: a meeting point. It has no streams or groups; others begin with it, and learn of each other there.

use std::{
    error::Error,
    io::{self, Write},
    net::SocketAddr,
    path::PathBuf,
    pin::pin,
    process::ExitCode,
};

use clap::{ArgAction, Args, builder::BoolishValueParser};
use mosaik::{
    Dht, Network, NetworkBuilder, PeerId, SecretKey, Tag,
    discovery::{EndpointAddr, Event, RecvError},
    inspect::Inspection,
    network::RelayMode,
    tickets::Jwt,
};
use serde_json::json;
use tracing_subscriber::EnvFilter;

use crate::{
    input,
    process::{self, Outcome},
    words,
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The name or id of the network
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    network: String,
    /// The directory that keeps the node's key, and so its id
    #[arg(long, env = "MOSAIK_DATA_DIR", value_name = "PATH", default_value = "mosaik-node")]
    data_dir: PathBuf,
    /// A file with the node's key, made if it is missing; then no directory is used
    #[arg(long, env = "MOSAIK_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A tag of the node; may be repeated
    #[arg(long, env = "MOSAIK_TAG", value_delimiter = ',', value_parser = input::name)]
    tag: Vec<String>,
    /// The name of the node in `mosaik top`
    #[arg(long, env = "MOSAIK_NAME", default_value = "meeting-point", value_parser = input::name)]
    name: String,
    /// Print lines of JSON
    #[arg(long)]
    json: bool,
    /// The level of the log on standard error: error, warn, info, debug, or a filter as in RUST_LOG
    #[arg(long, env = "MOSAIK_LOG", value_name = "FILTER", default_value = "info")]
    log: String,
    #[command(flatten)]
    reach: Reach,
    #[command(flatten)]
    access: Access,
}

/// How the node is found and reached.
#[derive(Args)]
#[command(next_help_heading = "Reach")]
struct Reach {
    /// The UDP port or address to listen at; may be repeated
    #[arg(short, long, env = "MOSAIK_LISTEN", value_name = "ADDRESS", default_value = "4400")]
    #[arg(value_delimiter = ',', value_parser = input::listen_addr)]
    listen: Vec<SocketAddr>,
    /// Another node to begin with: HOST:PORT or PEER@ADDRESS:PORT; may be repeated
    #[arg(short, long, env = "MOSAIK_BOOTSTRAP", value_name = "NODE", value_delimiter = ',')]
    bootstrap: Vec<String>,
    /// Whether to find nodes of the local network by multicast DNS
    #[arg(long, env = "MOSAIK_MDNS", value_name = "on|off", default_value = "on")]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    mdns: bool,
    /// Find others, and be found, through a Mainline DHT: `public`, or HOST:PORT of nodes of your own
    #[arg(long, env = "MOSAIK_DHT", value_name = "NODES", value_parser = input::dht)]
    dht: Option<Dht>,
    /// Whether to ask the gateway to forward the port [default: once peers find it closed]
    #[arg(long, env = "MOSAIK_PORT_MAPPING", value_name = "on|off")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    port_mapping: Option<bool>,
    /// An address that is forwarded to the node, as others see it; may be repeated
    #[arg(long, env = "MOSAIK_EXTERNAL_ADDR", value_name = "ADDRESS", value_delimiter = ',')]
    #[arg(value_parser = external_addr)]
    external_addr: Vec<SocketAddr>,
    /// The node's part in relays: auto, client, only or off
    #[arg(long, env = "MOSAIK_RELAY", value_name = "MODE", default_value = "auto")]
    relay: RelayMode,
    /// The bytes per second that it relays for all others together [default: 16 MiB]
    #[arg(long, env = "MOSAIK_RELAY_RATE", value_name = "BYTES")]
    relay_rate: Option<u64>,
}

/// The rights of peers.
#[derive(Args)]
#[command(next_help_heading = "Access")]
struct Access {
    /// Peers that may watch the node: anybody, nobody, or peer ids with commas between them
    #[arg(long, env = "MOSAIK_INSPECTION", value_name = "WHO", default_value = "nobody")]
    inspection: Inspection,
    /// A peer that is never admitted; may be repeated
    #[arg(long, env = "MOSAIK_DENY", value_name = "PEER", value_delimiter = ',')]
    deny: Vec<PeerId>,
    /// Admit only peers with a JWT ticket that the key in this file confirms
    #[arg(long, env = "MOSAIK_REQUIRE_TICKET", value_name = "FILE")]
    require_ticket: Option<PathBuf>,
    /// An issuer of such tickets that is accepted; may be repeated
    #[arg(long, env = "MOSAIK_ISSUER", value_name = "NAME", requires = "require_ticket")]
    issuer: Vec<String>,
    /// An audience of such tickets that is accepted; may be repeated
    #[arg(long, env = "MOSAIK_AUDIENCE", value_name = "NAME", requires = "require_ticket")]
    audience: Vec<String>,
    /// The node's own JWT ticket, or a file that holds it; may be repeated
    #[arg(long, env = "MOSAIK_TICKET", value_delimiter = ',')]
    ticket: Vec<String>,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let filter = EnvFilter::try_new(&arguments.log).map_err(|error| format!("--log: {error}"))?;
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let tickets = input::tickets(&arguments.access.ticket)?;
    process::runtime(1)?.block_on(async {
        let mut stop = pin!(process::stop_signal()?);
        let network = builder(arguments)?.build().await.map_err(|error| match error {
            mosaik::network::Error::Bind(error) => {
                let addrs = words::list(&arguments.reach.listen);
                format!("cannot listen at {addrs}: {error}; --listen names another port")
            }
            error => error.to_string(),
        })?;
        let mut events = network.discovery().events();
        tickets.into_iter().try_for_each(|ticket| network.discovery().add_ticket(ticket))?;
        announce(&network, arguments);
        loop {
            let (what, peer) = tokio::select! {
                () = &mut stop => break,
                event = events.recv() => match event {
                    Ok(Event::PeerDiscovered(entry)) => ("joined", entry.id()),
                    Ok(Event::PeerDeparted(peer)) => ("left", peer),
                    Err(RecvError::Closed) => return Err("the node has ended; its log says why".into()),
                    _ => continue,
                },
            };
            let peers = network.discovery().catalog().peers_count();
            let text = format!("{peer} {what}; {} now", words::count(peers, "peer"));
            say(arguments, &text, &json!({ "event": what, "id": peer, "peers": peers }));
        }
        network.shutdown().await;
        Ok(ExitCode::SUCCESS)
    })
}

fn builder(arguments: &Arguments) -> Result<NetworkBuilder, Box<dyn Error>> {
    let Arguments { network, tag, reach, access, .. } = arguments;
    let inspection = access.inspection.clone().named(&arguments.name);
    let denied = access.deny.clone();
    let mut builder = Network::builder(network)
        .with_addresses(&reach.listen[..])
        .with_discovery(mosaik::discovery::Config::builder().with_local_discovery(true))
        .with_bootstrap(&reach.bootstrap)
        .with_announced_addresses(reach.external_addr.clone())
        .with_relay_mode(reach.relay)
        .with_mdns(reach.mdns)
        .with_tags(tag.iter().map(Tag::from).collect::<Vec<_>>())
        .with_inspection(inspection.with_labels(tag.iter().chain([network])))
        .with_admission(move |peer| !denied.contains(&peer.id()));
    builder = reach.relay_rate.into_iter().fold(builder, NetworkBuilder::with_relay_rate);
    builder = reach.port_mapping.into_iter().fold(builder, NetworkBuilder::with_port_mapping);
    builder = reach.dht.iter().cloned().fold(builder, NetworkBuilder::with_dht);
    if let Some(file) = &access.require_ticket {
        let tickets = Jwt::with_key(input::verifying_key(file, None)?);
        let tickets = access.issuer.iter().fold(tickets, Jwt::allow_issuer);
        builder = builder.require_ticket(access.audience.iter().fold(tickets, Jwt::allow_audience));
    }
    Ok(match &arguments.key {
        Some(file) => builder.with_secret_key(SecretKey::load_or_create(file)?),
        None => builder.with_data_dir(&arguments.data_dir),
    })
}

fn external_addr(text: &str) -> Result<SocketAddr, &'static str> {
    let addr = input::name(text)?.parse::<SocketAddr>().ok();
    let addr = addr.filter(|addr| addr.port() != 0 && !addr.ip().is_unspecified());
    addr.ok_or("expected an IP address and a port that others can dial, such as 192.0.2.7:4400")
}

/// Says who the node is, and how others begin with it.
fn announce(network: &Network, arguments: &Arguments) {
    let EndpointAddr { id, addrs } = network.local().addr();
    let seeds: Vec<_> = addrs.iter().map(|addr| format!("{id}@{addr}")).collect();
    let text = format!(
        "This is {id} in the network {}.\nOthers begin with this host's name and port, or with:\n  {}",
        arguments.network,
        seeds.join("\n  ")
    );
    say(arguments, &text, &json!({ "event": "started", "id": id, "bootstrap": seeds }));
}

/// Prints a line. A meeting point goes on when nobody reads them.
fn say(arguments: &Arguments, text: &str, json: &serde_json::Value) {
    let _ = if arguments.json {
        writeln!(io::stdout(), "{json}")
    } else {
        writeln!(io::stdout(), "{text}")
    };
}
