//! `mosaik http`: offers the operations of `mosaik::json` to programs in any language.
//!
//! `server` accepts connections. A `socket` adds `tls` to `tcp`, which detects stalled clients.
//! `routes` answers a request with a `response`, which may be the description that `openapi` generates.
//! `access` ties a request to its `token`, and `reload` follows the files of tokens and certificates.
//! `idempotency` passes a request's key on, and `blame` tells the server's refusals from the token's.

mod access;
mod blame;
mod certificate_expiry;
mod idempotency;
mod openapi;
mod reload;
mod response;
mod route;
mod routes;
mod server;
mod socket;
mod tcp;
mod tls;
mod token;

use std::{
    future::pending,
    net::{Ipv4Addr, SocketAddr},
    num::NonZeroU32,
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use mosaik::{
    __private::driver::{NetworkDraining, serve_metrics},
    Network,
    json::{
        Client,
        internal::{Audit, Forwarder},
    },
};
use tokio::net::TcpListener;

use self::{blame::Blame, routes::Routes, server::Server, tls::Tls, token::TokenFile};
use crate::{
    connect::{self, Guest, Stay},
    input::{self, DurationArg},
    node, open_files,
    process::{self, Failure, Fallible, Outcome},
    restriction::{Empty, Restriction as _},
};

/// The port of `--listen` if only an IP address is given.
const PORT: u16 = 4480;
/// How long a function may take, unless `--timeout` is given.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The log without `--log`: the audit log, expiries, failed reloads, and the warnings that every client prints.
const LOG: &str = "mosaik::audit=info,mosaik::expiry=warn,mosaik::watched_file=warn,mosaik_driver::network::secrets=warn";

#[derive(Args)]
pub(crate) struct Arguments {
    /// The TCP address to listen on; a port alone is on loopback, and 0 picks a free one
    #[arg(short, long, value_name = "ADDRESS", default_value = "127.0.0.1:4480")]
    #[arg(value_parser = listen_addr)]
    listen: SocketAddr,
    /// Log level on standard error, or a RUST_LOG filter; mosaik::audit=debug logs every request
    /// [default: refusals, destructive operations and expiries]
    #[arg(long, env = "MOSAIK_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// Serve Prometheus metrics over HTTP at this TCP port or address, without authentication
    // Without MOSAIK_METRICS, whose port a member on the same host uses.
    #[arg(long, value_name = "ADDRESS", value_parser = input::metrics_addr)]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: connect::Options,
    #[command(flatten)]
    members: connect::Members,
}

/// The options that `mosaik serve --http` has too.
#[derive(Args)]
#[group(id = "http_options")]
pub(crate) struct Options {
    /// The file with the bearer token, or with lines of `name=NAME token=TOKEN read=NAMES
    /// write=NAMES`; created if missing, and reloaded [default: ~/.local/state/mosaik/http.token]
    #[arg(long, value_name = "FILE", restriction = Empty::Refused)]
    token_file: Option<PathBuf>,
    /// Serve HTTPS with the certificate chain in this PEM file, which is reloaded
    #[arg(long, env = "MOSAIK_TLS_CERT", value_name = "FILE", restriction = Empty::Refused)]
    tls_cert: Option<PathBuf>,
    /// The PEM file with the private key of --tls-cert, which is reloaded
    #[arg(long, env = "MOSAIK_TLS_KEY", value_name = "FILE", restriction = Empty::Refused)]
    tls_key: Option<PathBuf>,
    /// The number of open connections above which new ones are refused
    #[arg(long, value_name = "COUNT", default_value = "4000")]
    max_connections: NonZeroU32,
    /// How long a client may take for a handshake, a request's head or body, or to resume reading
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = client_timeout)]
    client_timeout: Duration,
}

/// A server that listens, but does not accept connections yet.
pub(crate) struct Gateway<'a> {
    listener: TcpListener,
    tokens: TokenFile,
    token_file: PathBuf,
    tls: Option<Arc<Tls>>,
    options: &'a Options,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    node::start_log(arguments.log.as_deref().unwrap_or(LOG))?;
    open_files::raise_limit();
    let runtime = process::runtime(1)?;
    // Clients that connect while the guest starts wait in the backlog.
    let gateway = runtime
        .block_on(async { Gateway::bind(arguments.listen, &arguments.options, "--listen") })?;
    if let Some(addr) = arguments.metrics {
        // A node records nothing unless the exporter exists first.
        serve_metrics(addr, None).map_err(|error| {
            format!("cannot serve metrics on {error}; choose a different address with --metrics")
        })?;
    }
    let guest = Guest::join(runtime.handle(), &arguments.connection, Stay::Long)?;
    let client = arguments.members.client(&guest)?;
    runtime.block_on(async {
        let stop = process::stop_signal()?;
        gateway.run(&guest.network, client, arguments.connection.timeout, stop).await
    })?;
    Ok(ExitCode::SUCCESS)
}

impl<'a> Gateway<'a> {
    /// Reads the files, and binds the address that `option` has given. Must be called inside a runtime.
    pub(crate) fn bind(addr: SocketAddr, options: &'a Options, option: &str) -> Fallible<Self> {
        let tls = options.tls()?.map(Arc::new);
        let token_file = options.token_file.clone().map_or_else(token::default_file, Ok)?;
        let tokens = TokenFile::read_or_create(&token_file)?;
        if tls.is_none() && !addr.ip().to_canonical().is_loopback() {
            errln!(
                "warning: {addr} is not a loopback address, and the token and all data are sent \
                 unencrypted; for remote clients, pass --tls-cert and --tls-key"
            );
        }
        let listener = server::listen(addr).map_err(|error| {
            format!("cannot listen on {addr}: {error}; choose a different address with {option}")
        })?;
        Ok(Self { listener, tokens, token_file, tls, options })
    }

    /// Serves until `stop` resolves, and then lets the requests in flight finish.
    pub(crate) async fn run(
        self,
        network: &Network,
        client: Client,
        timeout: Option<DurationArg>,
        stop: impl Future<Output = ()>,
    ) -> Fallible<()> {
        let Self { listener, tokens, token_file, tls, options } = self;
        let timeout_or = |default| timeout.map_or(default, |timeout| timeout.0);
        let client = client.with_timeout(timeout_or(connect::DEFAULT_TIMEOUT));
        let runtime = tokio::runtime::Handle::current();
        let spawn = move |task| drop(runtime.spawn(task));
        let routes = Routes {
            audit: Audit::new(network, spawn.clone()),
            forwarder: Forwarder::new(network, spawn),
            network: network.clone(),
            caller: client.clone().with_timeout(timeout_or(CALL_TIMEOUT)),
            blame: Arc::new(Blame::new(network.clone())),
            client,
            client_timeout: options.client_timeout,
        };
        let scheme = if tls.is_some() { "https" } else { "http" };
        outln!("Listening on {scheme}://{}", listener.local_addr()?);
        errln!("The bearer token is in {}", token_file.display());
        let server = Server::new(routes, tokens.subscribe(), tls.clone(), options.max_connections);
        let certificates = async {
            match tls.as_deref() {
                Some(tls) => tls.follow().await,
                None => pending().await,
            }
        };
        let has_failed = tokio::select! {
            () = stop => false,
            _ = network.closed() => true,
            never = server.accept(listener) => match never {},
            never = reload::follow(&tokens) => match never {},
            never = certificates => match never {},
        };
        network.begin_draining();
        server.stop().await;
        if has_failed {
            let text = "the connection to the network has stopped unexpectedly; start it again";
            return Err(Failure::new(process::PROBLEM, text).into());
        }
        Ok(())
    }
}

impl Options {
    fn tls(&self) -> Fallible<Option<Tls>> {
        let missing = match (&self.tls_cert, &self.tls_key) {
            (Some(certificate), Some(key)) => return Tls::open(certificate, key).map(Some),
            (None, None) => return Ok(None),
            (Some(_), None) => "--tls-cert needs --tls-key",
            (None, Some(_)) => "--tls-key needs --tls-cert",
        };
        Err(format!("{missing}; if one file has the certificate and the key, pass it to both")
            .into())
    }
}

/// Parses `--listen`. Unlike for a node, a port alone does not stand for all interfaces.
pub(crate) fn listen_addr(text: &str) -> Result<SocketAddr, &'static str> {
    let text = input::name(text)?.to_ascii_lowercase().replace("localhost", "127.0.0.1");
    let port = text.strip_prefix(':').unwrap_or(&text).parse();
    port.map(|port| (Ipv4Addr::LOCALHOST, port).into())
        .or_else(|_| input::with_port(&text, PORT).parse())
        .map_err(|_| "expected a port or an IP address, such as 4480, 0.0.0.0:4480 or [::1]:4480")
}

fn client_timeout(text: &str) -> Result<Duration, &'static str> {
    let DurationArg(timeout) = text.parse()?;
    let is_valid = !timeout.is_zero() && timeout <= Duration::from_secs(24 * 3_600);
    is_valid.then_some(timeout).ok_or("expected more than 0 and at most 24h")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_address_leaves_loopback() {
        for (text, addr) in [
            ("80", "127.0.0.1:80"),
            (":0", "127.0.0.1:0"),
            ("localhost:80", "127.0.0.1:80"),
            ("::1", "[::1]:4480"),
            ("0.0.0.0", "0.0.0.0:4480"),
        ] {
            assert_eq!(listen_addr(text).unwrap().to_string(), addr);
        }
        assert!(listen_addr("65536").is_err() && listen_addr("example.org:80").is_err());
    }
}
