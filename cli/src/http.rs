//! `mosaik http`: offers the operations of `mosaik::json` to programs in any language.
//!
//! `server` accepts connections, and `socket` detects stalled ones. `routes` answers a request with
//! a `response`, which may be the description that `openapi` generates.

mod openapi;
mod response;
mod routes;
mod server;
mod socket;
mod token;

use std::{
    net::{Ipv4Addr, SocketAddr},
    num::NonZeroU32,
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use clap::Args;
use mosaik::json::Client;

use self::{routes::Routes, server::Server, token::Token};
use crate::{
    connect::{self, Guest, Stay},
    input::{self, DurationArg},
    process::{self, Failure, Outcome},
};

/// The port of `--listen` if only an IP address is given.
const PORT: u16 = 4480;
/// How long a function may take, unless `--timeout` is given.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(crate) struct Arguments {
    /// The TCP address to listen on; a port alone is on loopback, and 0 picks a free one
    #[arg(short, long, value_name = "ADDRESS", default_value = "127.0.0.1:4480")]
    #[arg(value_parser = listen_addr)]
    listen: SocketAddr,
    /// The file with the bearer token that every request needs; created if missing [default:
    /// ~/.local/state/mosaik/http.token]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The number of open connections above which new ones are refused
    #[arg(long, value_name = "COUNT", default_value = "1000")]
    max_connections: NonZeroU32,
    /// How long a client may take to send a request's head or body, or to resume reading
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = client_timeout)]
    client_timeout: Duration,
    #[command(flatten)]
    connection: connect::Options,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let token_file = arguments.token_file.clone().map_or_else(token::default_file, Ok)?;
    let token = Token::read_or_create(&token_file)?;
    let addr = arguments.listen;
    if !addr.ip().to_canonical().is_loopback() {
        errln!(
            "warning: {addr} is not a loopback address, and the token and all data are sent \
             unencrypted; for remote clients, put a proxy with TLS in front"
        );
    }
    let runtime = process::runtime(1)?;
    // Clients that connect while the guest starts wait in the backlog.
    let listener = runtime.block_on(async { server::listen(addr) }).map_err(|error| {
        format!("cannot listen on {addr}: {error}; choose a different address with --listen")
    })?;
    let guest = Guest::join(runtime.handle(), &arguments.connection, Stay::Long)?;
    let client = Client::new(&guest.network).with_timeout(arguments.connection.timeout());
    let routes = Routes {
        caller: client.clone().with_timeout(arguments.connection.timeout_or(CALL_TIMEOUT)),
        client,
        token,
        client_timeout: arguments.client_timeout,
    };
    runtime.block_on(async {
        let signal = process::stop_signal()?;
        outln!("Listening on http://{}", listener.local_addr()?);
        errln!("The bearer token is in {}", token_file.display());
        let server = Server::new(routes, arguments.max_connections);
        let has_failed = tokio::select! {
            () = signal => false,
            _ = guest.network.closed() => true,
            never = server.accept(listener) => match never {},
        };
        server.stop().await;
        if has_failed {
            let text = "the connection to the network has stopped unexpectedly; start it again";
            return Err(Failure::new(process::PROBLEM, text).into());
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Parses `--listen`. Unlike for a node, a port alone does not stand for all interfaces.
fn listen_addr(text: &str) -> Result<SocketAddr, &'static str> {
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
