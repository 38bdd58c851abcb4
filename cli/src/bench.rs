//! `mosaik bench`: round trips and rates between two hosts, beside those of plain TCP on the same way.

mod figures;
mod ours;
mod tcp;

use std::{
    error::Error,
    io::{self, IsTerminal, Write},
    net::{SocketAddr, TcpListener},
    pin::pin,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use tokio::task::spawn_blocking;

use self::{
    figures::{Figures, RoundTrips},
    ours::{Client, Server},
};
use crate::{
    input::{self, Span},
    process::{self, NO_ANSWER, Outcome},
    words,
};

/// The port of a server that names none, for UDP and TCP.
const PORT: u16 = 4401;
/// The longest single measurement, also for a server whatever its client asks.
const LONGEST: Duration = Duration::from_secs(60);
/// Time for the other end, besides that of a measurement.
const PATIENCE: Duration = Duration::from_secs(8);
/// Bytes of a question and of its answer.
const PING_BYTES: usize = 64;

#[derive(Args)]
pub(crate) struct Arguments {
    /// The host that runs `mosaik bench --serve` [default: both ends in this process]
    #[arg(value_name = "HOST[:PORT]", value_parser = input::name, conflicts_with = "serve")]
    host: Option<String>,
    /// Be the other end, for whoever asks, at this port or address of UDP and TCP
    #[arg(long, visible_alias = "listen", value_name = "ADDRESS", value_parser = input::listen_addr)]
    #[arg(num_args = 0..=1, default_missing_value = PORT.to_string())]
    serve: Option<SocketAddr>,
    /// The time of each measurement, from 1s to 1m
    #[arg(long = "for", value_name = "SPAN", default_value = "2s")]
    time: Span,
    /// The bytes of an item; each size is measured
    #[arg(long, value_name = "BYTES", value_delimiter = ',', default_value = "64,1024,65536")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    size: Vec<u32>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    if arguments.time.0.is_zero() || arguments.time.0 > LONGEST {
        return Err("--for: a measurement takes from 1s to 1m".into());
    }
    if cfg!(debug_assertions) {
        errln!(
            "This program was built without --release, and is many times slower than it can be."
        );
    }
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    process::runtime(workers)?.block_on(async {
        match (arguments.serve, &arguments.host) {
            (Some(addr), _) => {
                let stop = process::stop_signal()?;
                let (server, addr) = serve(addr).await?;
                let host = if addr.ip().is_unspecified() { format!("THIS-HOST:{}", addr.port()) } else { addr.to_string() };
                writeln!(io::stdout(), "Serving UDP and TCP until Ctrl-C. On the other host: mosaik bench {host}")?;
                stop.await;
                server.shutdown().await;
                Ok(ExitCode::SUCCESS)
            }
            (None, Some(host)) => measure(&with_port(host), arguments).await,
            (None, None) => {
                errln!("Both ends run in this process. For two hosts, start `mosaik bench --serve` on one.");
                let (_server, addr) = serve(([127, 0, 0, 1], 0).into()).await?;
                measure(&addr.to_string(), arguments).await
            }
        }
    })
}

/// Serves both protocols at one port number.
async fn serve(addr: SocketAddr) -> Result<(Server, SocketAddr), Box<dyn Error>> {
    // A number that is free for TCP need not be free for UDP.
    let mut attempts = if addr.port() == 0 { 8 } else { 1 };
    loop {
        let listener =
            TcpListener::bind(addr).map_err(|error| format!("cannot listen at {addr}: {error}"))?;
        let bound = listener.local_addr()?;
        attempts -= 1;
        match Server::start(bound).await {
            Ok(server) => {
                std::thread::spawn(move || tcp::serve(&listener));
                return Ok((server, bound));
            }
            Err(error) if attempts == 0 => return Err(error),
            Err(_) => {}
        }
    }
}

fn with_port(host: &str) -> String {
    match host.trim_matches(['[', ']']).parse() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if host.contains(':') => host.to_owned(),
        Err(_) => format!("{host}:{PORT}"),
    }
}

async fn measure(host: &str, arguments: &Arguments) -> Outcome {
    let Some(client) = Client::connect(host).await? else {
        errln!(
            "Nobody answers at {host}. Start `mosaik bench --serve` there, and let UDP through to its port."
        );
        return Ok(ExitCode::from(NO_ANSWER));
    };
    let figures = figures(&client, host, arguments).await;
    client.shutdown().await;
    let figures = figures.map_err(|error| format!("the measurement broke off: {error}"))?;
    let text = if arguments.json { serde_json::to_string(&figures)? } else { figures.to_string() };
    writeln!(io::stdout(), "{}", text.trim_end())?;
    Ok(ExitCode::SUCCESS)
}

async fn figures(
    client: &Client,
    host: &str,
    arguments: &Arguments,
) -> Result<Figures, Box<dyn Error>> {
    let time = arguments.time.0;
    let mut progress = Progress { done: 0, steps: 4 + arguments.size.len(), time };
    let round_trips = RoundTrips::of(progress.step("round trips", client.round_trips(time)).await?);
    let calls_per_second = progress.step("calls", client.calls(time)).await?;
    let mut streams = Vec::new();
    for size in &arguments.size {
        let what = format!("items of {}", words::bytes(f64::from(*size)));
        streams.push(progress.step(&what, client.stream(*size, time)).await?);
    }
    let mut figures = Figures {
        host: host.to_owned(),
        round_trips,
        calls_per_second,
        streams,
        ..Figures::default()
    };
    let plain = async {
        let [first, second] =
            [host; 2].map(|host| host.rsplit('@').next().unwrap_or(host).to_owned());
        let times = progress
            .step("TCP round trips", spawn_blocking(move || tcp::round_trips(&first, time)));
        figures.tcp_round_trips = Some(RoundTrips::of(times.await??));
        let rate = progress.step("TCP bulk", spawn_blocking(move || tcp::bulk(&second, time)));
        figures.tcp_bytes_per_second = Some(rate.await??);
        io::Result::Ok(())
    };
    if let Err(error) = plain.await {
        errln!("TCP to {host} failed ({error}), so there is nothing to compare with.");
    }
    Ok(figures)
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
            eprint!("\r{bar:░<width$} {:3.0}%  {what}\x1b[K", part * 100.0, width = Self::WIDTH);
            if let Ok(result) = tokio::time::timeout(Duration::from_millis(200), &mut work).await {
                self.done += 1;
                eprint!("\r\x1b[K");
                return result;
            }
        }
    }
}
