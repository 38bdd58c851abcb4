//! `mosaik bench`: measures latency and throughput between two hosts, with plain TCP as a baseline.

mod port_pair;
mod results;
mod tcp;
mod workloads;

use std::{
    error::Error,
    io::{self, IsTerminal},
    net::SocketAddr,
    pin::pin,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use tokio::task::spawn_blocking;

use self::{
    results::{Results, RoundTrips},
    workloads::{Client, Server},
};
use crate::{
    format,
    input::{self, DurationArg, SecretOption},
    output,
    process::{self, NO_ANSWER, Outcome},
};

/// The default UDP and TCP port of the server.
const PORT: u16 = 4401;
/// The maximum duration of one measurement. The server enforces it on its clients too.
const MAX_DURATION: Duration = Duration::from_secs(60);
/// How long to wait for the other host, in addition to the duration of a measurement.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// The payload size of each request and response in the latency test.
const PING_BYTES: usize = 64;

#[derive(Args)]
pub(crate) struct Arguments {
    /// The host that runs `mosaik bench --serve` [default: both ends in this process]
    #[arg(value_name = "HOST[:PORT]", value_parser = input::name, conflicts_with = "serve")]
    host: Option<String>,
    /// Run the server on this UDP and TCP port or address; other hosts need a secret or --open-access
    #[arg(long, visible_alias = "listen", value_name = "ADDRESS")]
    #[arg(value_parser = |text: &str| input::listen_addr_or(text, PORT))]
    #[arg(num_args = 0..=1, default_missing_value = PORT.to_string())]
    serve: Option<SocketAddr>,
    /// Duration of each measurement, up to 1m
    #[arg(long = "for", value_name = "DURATION", default_value = "2s")]
    time: DurationArg,
    /// Stream item sizes to measure, such as 64,1KiB
    #[arg(long, value_name = "BYTES", value_delimiter = ',', default_value = "64,1024,65536")]
    #[arg(value_parser = item_size)]
    size: Vec<u32>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    secret: SecretOption,
}

fn item_size(text: &str) -> Result<u32, &'static str> {
    match input::bytes(text)? {
        size @ 1..=1_048_576 => Ok(size as u32),
        _ => Err("expected a size from 1 byte to 1MiB"),
    }
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    if arguments.time.0 < Duration::from_millis(1) || arguments.time.0 > MAX_DURATION {
        return Err("--for: expected a duration from 1ms to 1m".into());
    }
    if cfg!(debug_assertions) {
        errln!("warning: this is a debug build; build with --release for meaningful results.");
    }
    SecretOption::print_warnings();
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    process::runtime(workers)?.block_on(async {
        match (arguments.serve, &arguments.host) {
            (Some(addr), _) => {
                let stop = process::stop_signal()?;
                let (server, addr) = serve(addr, &arguments.secret).await?;
                let host = if addr.ip().is_unspecified() { format!("THIS-HOST:{}", addr.port()) } else { addr.to_string() };
                outln!("Serving UDP and TCP until Ctrl-C. On the other host: mosaik bench {host}");
                stop.await;
                server.shutdown().await;
                Ok(ExitCode::SUCCESS)
            }
            (None, Some(host)) => measure(&input::with_port(host, PORT), arguments).await,
            (None, None) => {
                errln!("Both ends run in this process. For two hosts, start `mosaik bench --serve` on one.");
                let (_server, addr) = serve(([127, 0, 0, 1], 0).into(), &arguments.secret).await?;
                measure(&addr.to_string(), arguments).await
            }
        }
    })
}

/// Starts the mosaik server and the TCP server on the same port number.
async fn serve(
    addr: SocketAddr,
    secret: &SecretOption,
) -> Result<(Server, SocketAddr), Box<dyn Error>> {
    let (listener, server) =
        port_pair::bind(addr, async |at| Server::start(at, secret).await).await?;
    let bound = listener.local_addr()?;
    std::thread::spawn(move || tcp::serve(&listener));
    Ok((server, bound))
}

async fn measure(host: &str, arguments: &Arguments) -> Outcome {
    let Some(client) = Client::connect(host, &arguments.secret).await? else {
        errln!(
            "No response from {host}. Start `mosaik bench --serve` there with the same secret, if any, and allow UDP to its port."
        );
        return Ok(ExitCode::from(NO_ANSWER));
    };
    let results = results(&client, host, arguments).await;
    client.shutdown().await;
    let results = results.map_err(|error| format!("benchmark failed: {error}"))?;
    let text = if arguments.json { serde_json::to_string(&results)? } else { results.to_string() };
    outln!("{}", text.trim_end());
    Ok(ExitCode::SUCCESS)
}

async fn results(
    client: &Client,
    host: &str,
    arguments: &Arguments,
) -> Result<Results, Box<dyn Error>> {
    let time = arguments.time.0;
    let mut progress = Progress { done: 0, steps: 4 + arguments.size.len(), time };
    let round_trips = RoundTrips::of(progress.step("round trips", client.round_trips(time)).await?);
    let calls_per_second = progress.step("calls", client.calls(time)).await?;
    let mut streams = Vec::new();
    for size in &arguments.size {
        let what = format!("items of {}", format::bytes(f64::from(*size)));
        streams.push(progress.step(&what, client.stream(*size, time)).await?);
    }
    let mut results = Results {
        host: host.to_owned(),
        round_trips,
        calls_per_second,
        streams,
        ..Results::default()
    };
    let plain = async {
        let [first, second] =
            [host; 2].map(|host| host.rsplit('@').next().unwrap_or(host).to_owned());
        let times = progress
            .step("TCP round trips", spawn_blocking(move || tcp::round_trips(&first, time)));
        results.tcp_round_trips = Some(RoundTrips::of(times.await??));
        let rate = progress.step("TCP bulk", spawn_blocking(move || tcp::bulk(&second, time)));
        results.tcp_bytes_per_second = Some(rate.await??);
        io::Result::Ok(())
    };
    if let Err(error) = plain.await {
        errln!("Skipping the TCP baseline: the connection to {host} failed: {error}");
    }
    Ok(results)
}

/// A progress bar on standard error, if that is a terminal.
struct Progress {
    done: usize,
    steps: usize,
    time: Duration,
}

impl Progress {
    const WIDTH: usize = 30;

    async fn step<T>(&mut self, what: &str, work: impl Future<Output = T>) -> T {
        if !io::stderr().is_terminal() {
            return work.await;
        }
        let (begun, mut work) = (Instant::now(), pin!(work));
        loop {
            let part = (self.done as f64 + begun.elapsed().div_duration_f64(self.time).min(1.0))
                / self.steps as f64;
            let bar = "█".repeat((part * Self::WIDTH as f64) as usize);
            let (percent, width) = (part * 100.0, Self::WIDTH);
            output::err(format_args!("\r{bar:░<width$} {percent:3.0}%  {what}\x1b[K"));
            if let Ok(result) = tokio::time::timeout(Duration::from_millis(200), &mut work).await {
                self.done += 1;
                output::err(format_args!("\r\x1b[K"));
                return result;
            }
        }
    }
}
