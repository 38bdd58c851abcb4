//! Serves this process's metrics over HTTP in the Prometheus text format (feature `prometheus`).
//!
//! The `metrics` recorder is global, so the exporter is too: the first network that needs it
//! installs it, and it outlives all networks. It uses plain HTTP without authentication, so bind it
//! to an address that only your scraper can reach. `/health` returns whether the nodes' event
//! loops run, `/ready` their readiness, and every other path the metrics.
#![allow(clippy::disallowed_methods, reason = "only real nodes run this")]

mod histogram;
pub(crate) mod probes;
mod registry;

use std::{
    collections::VecDeque,
    io::{self, Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, Weak},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use mosaik_proto::{NetworkId, Short};

use self::registry::TopicRegistry;
use crate::{runtime::descriptors::Share, sync::watch::lock};

/// The read and write timeout of a scraper's connection.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of open connections. A new connection beyond it closes the oldest one.
const MAX_CONNECTIONS: usize = 32;
/// The same while only the descriptors that are reserved for storage are free. Probes must still pass.
const MAX_CONNECTIONS_IN_RESERVE: usize = 4;
/// The maximum number of request bytes to read. Only the request line is used.
const REQUEST_BYTES: usize = 4_096;
/// How often histogram samples are aggregated and unused series removed, even without a scraper.
const UPKEEP: Duration = Duration::from_secs(5);
/// The delay after a failed `accept`. Without free file descriptors, a retry would fail at once.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The global exporter, or `None` until a network requests one.
static EXPORTER: Mutex<Option<Exporter>> = Mutex::new(None);

/// The metric registries that responses are rendered from.
#[derive(Clone)]
struct Exporter {
    standard: PrometheusHandle,
    topics: Arc<TopicRegistry>,
    /// The addresses at which the metrics are served.
    addrs: Vec<SocketAddr>,
}

/// Starts serving this process's metrics on `addr`, unless they are already served there.
///
/// # Errors
/// Fails without starting anything if `addr` cannot be bound or another recorder is installed.
pub fn serve(addr: SocketAddr, network: Option<&NetworkId>) -> Result<(), String> {
    let mut exporter = lock(&EXPORTER);
    if exporter.as_ref().is_some_and(|exporter| exporter.addrs.iter().any(|at| covers(at, &addr))) {
        return Ok(());
    }
    let listener = TcpListener::bind(addr).map_err(|error| format!("{addr}: {error}"))?;
    let mut shared = match &*exporter {
        Some(exporter) => exporter.clone(),
        None => Exporter::install(network)?,
    };
    shared.addrs.extend(listener.local_addr());
    *exporter = Some(shared.clone());
    spawn("mosaik-metrics", move || shared.accept_loop(&listener))
}

/// Returns true if a listener bound to `at` also accepts connections to `addr`.
fn covers(at: &SocketAddr, addr: &SocketAddr) -> bool {
    let family = at.is_ipv6() || addr.is_ipv4();
    at == addr || at.ip().is_unspecified() && family && at.port() == addr.port()
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), String> {
    let thread = thread::Builder::new().name(name.into()).spawn(work);
    thread.map(drop).map_err(|error| error.to_string())
}

/// Adds the suffix that Prometheus expects of a counter. The application's own keep their names.
fn counter_name(name: &str) -> String {
    let lacks_suffix = name.starts_with("mosaik.") && !name.ends_with("total");
    format!("{name}{}", if lacks_suffix { ".total" } else { "" })
}

/// A recorder that sends the metrics of streams, functions and groups to [`TopicRegistry`], which removes
/// unused series, and all others to the standard Prometheus recorder.
struct SplitRecorder {
    standard: PrometheusRecorder,
    topics: Arc<TopicRegistry>,
}

impl Recorder for SplitRecorder {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.standard.describe_counter(counter_name(key.as_str()).into(), unit, text);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.standard.describe_gauge(key, unit, text);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.standard.describe_histogram(key, unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        if TopicRegistry::owns(key) {
            self.topics.counter(key)
        } else {
            let key = Key::from_parts(counter_name(key.name()), key.labels());
            self.standard.register_counter(&key, metadata)
        }
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        if TopicRegistry::owns(key) {
            self.topics.gauge(key)
        } else {
            self.standard.register_gauge(key, metadata)
        }
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        if TopicRegistry::owns(key) {
            self.topics.histogram(key)
        } else {
            self.standard.register_histogram(key, metadata)
        }
    }
}

impl Exporter {
    /// Installs the global recorder. Metrics without a `network` label, such as the application's,
    /// get the label of this network.
    fn install(network: Option<&NetworkId>) -> Result<Self, String> {
        let mut builder = PrometheusBuilder::new();
        if let Some(network) = network {
            builder = builder.add_global_label("network", Short(network).to_string());
        }
        let recorder = builder.build_recorder();
        let (standard, topics) = (recorder.handle(), Arc::<TopicRegistry>::default());
        let sorted = SplitRecorder { standard: recorder, topics: Arc::clone(&topics) };
        metrics::set_global_recorder(sorted).map_err(|_| {
            "a global metrics recorder is already installed; export the metrics through it, and \
             do not call `with_prometheus_addr`"
                .to_owned()
        })?;
        let exporter = Self { standard, topics, addrs: Vec::new() };
        let upkeep = exporter.clone();
        spawn("mosaik-upkeep", move || {
            loop {
                thread::sleep(UPKEEP);
                upkeep.standard.run_upkeep();
                upkeep.topics.sweep();
            }
        })?;
        Ok(exporter)
    }

    /// Accepts connections forever. Each has its own thread, so an idle one delays no other.
    fn accept_loop(&self, listener: &TcpListener) {
        let mut open = VecDeque::<(Weak<TcpStream>, JoinHandle<()>)>::new();
        for stream in listener.incoming() {
            open.retain(|(_, thread)| !thread.is_finished());
            let is_in_reserve = stream.as_ref().is_ok_and(|it| !Share::Peers.contains(&it.into()));
            let limit = if is_in_reserve { MAX_CONNECTIONS_IN_RESERVE } else { MAX_CONNECTIONS };
            while open.len() >= limit
                && let Some((oldest, thread)) = open.pop_front()
            {
                _ = oldest.upgrade().map(|stream| stream.shutdown(Shutdown::Both));
                _ = thread.join();
            }
            match stream.and_then(|stream| self.spawn_connection(stream, listener.local_addr()?)) {
                Ok(connection) => open.push_back(connection),
                Err(error) => {
                    tracing::debug!(%error, "failed to accept a metrics connection");
                    thread::sleep(ACCEPT_RETRY_DELAY);
                }
            }
        }
    }

    fn spawn_connection(
        &self,
        stream: TcpStream,
        at: SocketAddr,
    ) -> io::Result<(Weak<TcpStream>, JoinHandle<()>)> {
        let (exporter, stream) = (self.clone(), Arc::new(stream));
        let weak = Arc::downgrade(&stream);
        let thread = thread::Builder::new().name("mosaik-scrape".into()).spawn(move || {
            if let Err(error) = exporter.respond(&stream, at) {
                tracing::debug!(%error, "failed to serve a metrics request");
            }
        })?;
        Ok((weak, thread))
    }

    /// Answers one request to the listener that is bound to `at`.
    fn respond(&self, mut stream: &TcpStream, at: SocketAddr) -> io::Result<()> {
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        let request = read_request(stream)?;
        let target = request.split(' ').nth(1).unwrap_or_default();
        // Every unknown path returns 200, so a probe that missed by a character would always pass.
        let path = target.split('?').next().unwrap_or_default().trim_end_matches('/');
        let verdict = |checked: Result<(), String>| match checked {
            Ok(()) => ("200 OK", "OK".to_owned()),
            Err(reasons) => ("503 Service Unavailable", reasons + "\n"),
        };
        let (status, body) = match path {
            "/health" => verdict(probes::health(|addr| covers(&at, addr))),
            "/ready" | "/readyz" => verdict(probes::readiness(|addr| covers(&at, addr))),
            _ => ("200 OK", self.page()),
        };
        let response = format!(
            "HTTP/1.1 {status}\r\ncontent-type: text/plain; version=0.0.4\r\ncontent-length: \
             {}\r\nconnection: close\r\n\r\n{}",
            body.len(),
            if request.starts_with("HEAD ") { "" } else { &body }
        );
        stream.write_all(response.as_bytes())
    }

    fn page(&self) -> String {
        probes::refresh_gauges();
        if let Some(bytes) = resident_bytes() {
            metrics::gauge!("mosaik.process.resident.bytes").set(bytes as f64);
        }
        let mut page = self.standard.render();
        self.topics.render(&mut page);
        page
    }
}

/// Returns the resident memory of this process, if the system has Linux's `/proc`.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read("/proc/self/status").ok()?;
    // The file begins with the name of the program, which need not be UTF-8.
    let status = String::from_utf8_lossy(&status);
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
    Some(size.trim().parse::<u64>().ok()? * 1_024)
}

/// Reads the head of an HTTP request, up to the empty line, the size limit or the timeout.
fn read_request(mut stream: &TcpStream) -> io::Result<String> {
    let started = Instant::now();
    let mut request = Vec::new();
    let mut chunk = [0; 512];
    while request.len() < REQUEST_BYTES && started.elapsed() < IO_TIMEOUT {
        let read = stream.read(&mut chunk)?;
        request.extend_from_slice(&chunk[..read]);
        if read == 0 || request.windows(4).any(|end| end == b"\r\n\r\n") {
            break;
        }
    }
    Ok(String::from_utf8_lossy(&request).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_connection_does_not_block_others() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let standard = PrometheusBuilder::new().build_recorder().handle();
        let exporter = Exporter { standard, topics: Arc::default(), addrs: Vec::new() };
        thread::spawn(move || exporter.accept_loop(&listener));
        let connect = || TcpStream::connect(addr).unwrap();
        let is_healthy = |mut stream: &TcpStream| {
            _ = stream.write_all(b"GET /health HTTP/1.1\r\n\r\n");
            io::read_to_string(stream).is_ok_and(|response| response.ends_with("OK"))
        };
        let idle: Vec<_> = (0..MAX_CONNECTIONS).map(|_| connect()).collect();
        assert!(is_healthy(&connect()));
        assert!(!is_healthy(&idle[0]), "the oldest connection was closed");
        assert!(is_healthy(&idle[1]), "the others did not have to time out first");
    }

    /// A listener on the wildcard address also serves a node that asks for a specific interface.
    #[test]
    fn a_wildcard_listener_covers_specific_addresses() {
        let covers = |at: &str, addr: &str| {
            covers(&at.parse().expect("an address"), &addr.parse().expect("an address"))
        };
        assert!(covers("127.0.0.1:9000", "127.0.0.1:9000"));
        assert!(covers("0.0.0.0:9000", "127.0.0.1:9000") && covers("[::]:9000", "127.0.0.1:9000"));
        assert!(!covers("0.0.0.0:9000", "127.0.0.1:9001") && !covers("0.0.0.0:9000", "[::1]:9000"));
        assert!(!covers("127.0.0.1:9000", "0.0.0.0:9000"));
    }
}
