//! `mosaik serve`: a durable member, whose names clients create at run time.
//!
//! It is a node as `mosaik node` starts it, with one `Store` and an `Api` on it. `audiences` has the
//! options that say who may do what.

mod audiences;

use std::{
    env, future::pending, net::SocketAddr, num::NonZeroUsize, pin::pin, process::ExitCode, thread,
};

use clap::{Arg, Args, builder::Resettable};
use mosaik::{
    __private::driver::values::trimmed,
    Network, NetworkBuilder,
    collections::Store,
    json::{Api, Client, internal::LIMITED_MEMBERS},
};

use self::audiences::{Audiences, Resolved};
use crate::{
    connect::DEFAULT_NETWORK,
    http::{self, Gateway},
    input::{self, DurationArg},
    node::{self, Credentials},
    process::{self, Failure, Fallible, Outcome},
};

/// The name of the store. Rust services open the data by it.
const STORE: &str = "data";
/// The maximum number of threads that run requests.
const WORKERS: usize = 4;

#[derive(Args)]
#[command(
    mut_arg("data_dir", data_dir),
    mut_arg("network", |arg| arg.required(false).default_value(DEFAULT_NETWORK)),
    mut_arg("name", |arg| arg.default_value("member")),
    mut_arg("key", |arg| arg.help("A private key file (hex or Ed25519 PEM) to use instead of the one in DIR")),
    mut_arg("inspection", |arg| arg.help(
        "Who gets this member's reports in `top` and `why`: anybody, nobody, or a comma-separated \
         list of peer ids [default: the administrators, or without --admins this user on this host]"
    )),
    mut_arg("listen", |arg| arg.help(
        "The UDP port or address to listen on; may be repeated [default: 4400 with --bootstrap or --dht, \
         and otherwise a free port on loopback]"
    )),
    mut_arg("bootstrap", |arg| arg.help(
        "The members, the same list on each: HOST, HOST:PORT, tcp://HOST:PORT or PEER@HOST:PORT \
         (default port 4400); may be repeated"
    ))
)]
pub(crate) struct Serve {
    /// How many members must have joined before the first write: a majority of all [default:
    /// MOSAIK_FOUNDERS, or else a majority of --bootstrap and at least 2, or 1 without it]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..))]
    founders: Option<u8>,
    /// Move votes without an operator, which is the default; MOSAIK_AUTOPILOT=off on all members stops that
    #[arg(long, env = "MOSAIK_AUTOPILOT", default_value_t = true)]
    autopilot: bool,
    /// Join the existing cluster, and never start an empty one while no node with data is reachable,
    /// even if all of --bootstrap are empty
    #[arg(long, env = "MOSAIK_EXISTING")]
    existing: bool,
    /// The availability zone or rack of this host; the voters are spread over these
    #[arg(long, env = "MOSAIK_FAILURE_DOMAIN", value_name = "NAME")]
    failure_domain: Option<String>,
    /// Refuse writes that add data before this process uses so much memory, such as 2GiB; `off` turns
    /// off all limits [default: the limit of its container, service or machine]
    #[arg(long, env = "MOSAIK_MEMORY_LIMIT", value_name = "SIZE", value_parser = memory_limit)]
    memory_limit: Option<u64>,
    #[command(flatten)]
    node: node::Arguments,
    #[command(flatten)]
    audiences: Audiences,
    #[command(flatten)]
    gateway: GatewayOptions,
}

#[derive(Args)]
#[command(next_help_heading = "HTTP")]
struct GatewayOptions {
    /// Also offer the data over HTTP, as `mosaik http` does; a port alone is on loopback [default
    /// address: 127.0.0.1:4480]
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = "4480")]
    #[arg(value_parser = http::listen_addr)]
    http: Option<SocketAddr>,
    #[command(flatten)]
    options: http::Options,
    /// Timeout for each HTTP request to the members [default: 5s; 30s for a call]
    #[arg(long, env = "MOSAIK_TIMEOUT", value_name = "DURATION")]
    timeout: Option<DurationArg>,
}

fn data_dir(option: Arg) -> Arg {
    let positional = option.long(Resettable::Reset).default_value(Resettable::Reset);
    let help = "The directory with this member's key and data; created if missing";
    positional.required(true).value_name("DIR").help(help)
}

fn memory_limit(text: &str) -> Result<u64, &'static str> {
    if text.trim().eq_ignore_ascii_case("off") {
        return Ok(u64::MAX);
    }
    // A number whose unit was forgotten would refuse every write.
    let bytes = input::bytes(text).ok().filter(|bytes| *bytes >= 1 << 20);
    bytes.ok_or("expected a size of at least 1MiB, such as 512MiB or 2GB, or `off`")
}

pub(crate) fn run(mut serve: Serve) -> Outcome {
    let reach = &mut serve.node.reach;
    if reach.listen.is_empty() && reach.bootstrap.is_empty() && reach.dht.is_none() {
        reach.listen.push(input::listen("127.0.0.1:0")?);
    }
    node::start_log(&serve.node.log)?;
    let credentials = Credentials::read(&serve.node)?;
    let audiences = serve.audiences.resolve(credentials.validator.as_ref())?;
    serve.node.access.log();
    serve.audiences.log();
    let inspection = &mut serve.node.access.inspection;
    *inspection = inspection.take().or_else(|| audiences.inspection.clone());
    let workers = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    process::runtime(workers.min(WORKERS))?.block_on(async {
        let stop = process::stop_signal()?;
        let GatewayOptions { http, options, timeout } = &serve.gateway;
        let gateway = http.map(|addr| Gateway::bind(addr, options, "--http")).transpose()?;
        let configure = |builder| serve.configure(builder);
        let network = node::start(&serve.node, credentials, configure).await?;
        serve.audiences.check_member(network.local().id())?;
        let _administration = audiences.serve_administration(&network)?;
        let mut serving = pin!(serve_store(&network, &audiences));
        let until_stopped = async {
            node::announce(&network, &serve.node);
            match gateway {
                Some(gateway) => {
                    let client = Client::new(&network).refusing_surrogates();
                    let client = client.with_members(audiences.members.clone());
                    gateway.run(&network, client, *timeout, stop).await
                }
                None => {
                    stop.await;
                    Ok(())
                }
            }
        };
        tokio::select! {
            // The store is open before anything is announced, so that `/ready` answers for it.
            biased;
            result = &mut serving => return Err(result.err().unwrap_or_else(stopped)),
            failure = node::lock_timed_out(&network, &serve.node) => return Err(failure.into()),
            result = until_stopped => result?,
        }
        // The `Api` keeps running, so that the requests in flight get their responses.
        let serving = async {
            _ = serving.await;
            pending().await
        };
        tokio::select! {
            _ = network.shutdown() => Ok(ExitCode::SUCCESS),
            never = serving => never,
        }
    })
}

impl Serve {
    /// Adds the settings of this command to those of a node.
    fn configure(&self, builder: NetworkBuilder) -> NetworkBuilder {
        let seeds = input::seeds(&self.node.reach.bootstrap).len();
        let mut builder = builder.with_data_dir(&self.node.data_dir);
        // Without founders, the library reads that variable.
        let is_stated = env::var_os("MOSAIK_FOUNDERS").is_some_and(|it| !trimmed(&it).is_empty());
        let default = (!is_stated && seeds > 0).then(|| input::default_founders(seeds));
        if let Some(founders) = self.founders.map(usize::from).or(default) {
            builder = builder.with_founders(founders);
        }
        if !self.autopilot {
            builder = builder.without_autopilot();
        }
        if self.existing {
            builder = builder.with_existing_network();
        }
        if let Some(name) = &self.failure_domain {
            builder = builder.with_failure_domain(name);
        }
        if let Some(bytes) = self.memory_limit {
            builder = builder.with_memory_limit(bytes);
        }
        if self.audiences.limits_members() {
            builder = builder.with_tags(LIMITED_MEMBERS);
        }
        if self.gateway.http.is_some_and(node::is_remote) {
            builder = builder.with_exposed_setting("--http");
        }
        builder
    }
}

/// Serves the store until the node has stopped. After `mosaik delete`, it serves an empty one.
async fn serve_store(network: &Network, audiences: &Resolved) -> Fallible<()> {
    loop {
        let store = <Store>::writer_with_config(network, STORE, audiences.store.clone());
        let serving = audiences.apply(Api::new(network)).with_store(&store).serve()?;
        tokio::select! {
            () = serving => return Ok(()),
            () = store.when().deleted() => tracing::warn!("the store was deleted with all its names"),
        }
    }
}

fn stopped() -> Box<dyn std::error::Error> {
    Failure::new(process::PROBLEM, "the node stopped unexpectedly; see its log").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_limit_is_a_plausible_size_or_off() {
        let limits =
            ["64MiB", "67108864", "Off", "512", "0", "much"].map(|it| memory_limit(it).ok());
        assert_eq!(limits, [Some(64 << 20), Some(64 << 20), Some(u64::MAX), None, None, None]);
    }
}
