//! Three `nats-server` processes on loopback, and a client for JetStream.
//!
//! The client is one thread that pipelines its requests over one connection, and writes whenever it
//! has nothing left to read. No client library does less work.

use std::{
    io::{BufRead, BufReader, BufWriter, Read, Write},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use mosaik_testkit::{ChildGuard, reserved_addr};
use serde_json::{Value, json};

use crate::member::{JOB_BYTES, Work};

/// The time within which the servers must have elected their leaders.
const STARTUP: Duration = Duration::from_secs(60);

/// A JetStream cluster. Its servers are killed on drop.
pub(crate) struct Nats {
    _servers: Vec<ChildGuard>,
    ports: Vec<u16>,
    /// The number of streams created so far.
    streams: u32,
}

impl Nats {
    /// Starts the servers. Returns `None` if `nats-server` is not in `PATH`.
    pub(crate) fn start(dir: &Path) -> Result<Option<Self>> {
        let Ok(version) = Command::new("nats-server").arg("--version").output() else {
            println!("nats-server is not in PATH, so there is no comparison");
            return Ok(None);
        };
        print!("{}", String::from_utf8_lossy(&version.stdout));
        let mut ports: Vec<_> = (0..6).map(|_| reserved_addr().port()).collect();
        let routes = ports.split_off(3);
        let routes: Vec<_> = routes.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
        let mut servers = Vec::new();
        for (number, port) in ports.iter().enumerate() {
            let mut command = Command::new("nats-server");
            command.args(["--jetstream", "--addr", "127.0.0.1", "--port", &port.to_string()]);
            command.args(["--name", &number.to_string(), "--cluster_name", "bench"]);
            command.args(["--cluster", &routes[number], "--routes", &routes.join(",")]);
            command.arg("--store_dir").arg(dir.join(format!("nats{number}")));
            servers.push(ChildGuard::spawn(command.stderr(Stdio::null()))?);
        }
        Ok(Some(Self { _servers: servers, ports, streams: 0 }))
    }

    /// Runs `work` on a new stream with three replicas, from a client of the stream's leader.
    pub(crate) fn measure(&mut self, work: Work, callers: u64, count: u64) -> Result<Duration> {
        let (name, mut client) =
            self.new_stream(if work == Work::Append { "limits" } else { "workqueue" })?;
        if work == Work::Jobs {
            let config = json!({
                "durable_name": "worker", "deliver_subject": format!("jobs.{name}"),
                "ack_policy": "explicit", "max_ack_pending": callers,
            });
            client.subscribe(&format!("jobs.{name}"))?;
            let consumer = json!({"stream_name": name, "config": config});
            self.create(&format!("CONSUMER.DURABLE.CREATE.{name}.worker"), &consumer)?;
        }
        let time = client.run(&name, work, callers, count)?;
        self.delete(&name).map(|()| time)
    }

    /// Times a pull consumer that works off `count` messages.
    pub(crate) fn measure_pulls(&mut self, slots: u64, count: u64) -> Result<Duration> {
        let (name, mut client) = self.new_stream("workqueue")?;
        client.run(&name, Work::Push, slots, count)?;
        // Like mosaik's worker, it has as many acknowledgements in flight as it has slots.
        let config = json!({"durable_name": "worker", "ack_policy": "explicit", "max_ack_pending": 2 * slots});
        let consumer = json!({"stream_name": name, "config": config});
        self.create(&format!("CONSUMER.DURABLE.CREATE.{name}.worker"), &consumer)?;
        let time = client.pull(&name, slots, count)?;
        self.delete(&name).map(|()| time)
    }

    /// Creates a stream with three replicas. Returns its name, and a client of its leader.
    fn new_stream(&mut self, retention: &str) -> Result<(String, Client)> {
        self.streams += 1;
        let name = format!("s{}", self.streams);
        let stream =
            json!({"name": name, "retention": retention, "storage": "file", "num_replicas": 3});
        let leader = self.create(&format!("STREAM.CREATE.{name}"), &stream)?;
        Ok((name, Client::connect(self.ports[leader])?))
    }

    fn delete(&self, stream: &str) -> Result<()> {
        Client::connect(self.ports[0])?.call(&format!("STREAM.DELETE.{stream}"), "").map(drop)
    }

    /// Creates a stream or a consumer, and returns the number of its leader.
    fn create(&self, api: &str, config: &Value) -> Result<usize> {
        let started = Instant::now();
        loop {
            let attempt = Client::connect(self.ports[0]).and_then(|mut client| {
                let info = client.call(api, &config.to_string())?;
                Ok(info["cluster"]["leader"].as_str().context("no leader")?.parse()?)
            });
            if attempt.is_ok() || started.elapsed() > STARTUP {
                return attempt;
            }
            sleep(Duration::from_millis(200));
        }
    }
}

struct Client {
    reader: BufReader<TcpStream>,
    writer: BufWriter<TcpStream>,
    /// The prefix of this client's reply subjects.
    inbox: String,
    /// The first line and the payload of the last message.
    line: String,
    payload: Vec<u8>,
}

impl Client {
    fn connect(port: u16) -> Result<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(Duration::from_secs(3)))?;
        let inbox = format!("in.{}", socket.local_addr()?.port());
        let reader = BufReader::with_capacity(1 << 16, socket.try_clone()?);
        let writer = BufWriter::with_capacity(1 << 16, socket);
        let mut client = Self { reader, writer, inbox, line: String::new(), payload: Vec::new() };
        write!(client.writer, "CONNECT {{\"verbose\":false}}\r\n")?;
        client.subscribe(&format!("{}.*", client.inbox))?;
        Ok(client)
    }

    fn subscribe(&mut self, subject: &str) -> Result<()> {
        write!(self.writer, "SUB {subject} {subject}\r\n")?;
        Ok(self.writer.flush()?)
    }

    fn call(&mut self, api: &str, request: &str) -> Result<Value> {
        self.publish(&format!("$JS.API.{api}"), "api", request.as_bytes())?;
        self.receive()?;
        let response: Value = serde_json::from_slice(&self.payload)?;
        ensure!(response["error"].is_null(), "{api}: {response}");
        Ok(response)
    }

    /// Keeps `callers` publishes in flight. Acknowledges each job, and waits for the confirmation.
    fn run(&mut self, stream: &str, work: Work, callers: u64, count: u64) -> Result<Duration> {
        self.reader.get_ref().set_read_timeout(Some(STARTUP))?;
        let started = Instant::now();
        let mut stored = 0;
        let mut unconfirmed = if work == Work::Jobs { count } else { 0 };
        for _ in 0..callers.min(count) {
            self.publish(stream, "stored", &[7; JOB_BYTES])?;
        }
        while stored < count || unconfirmed > 0 {
            self.receive()?;
            match self.line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
                [_, _, _, reply, _] => {
                    let reply = reply.to_owned();
                    self.publish(&reply, "confirmed", b"+ACK")?;
                }
                [_, subject, ..] if subject.ends_with("confirmed") => unconfirmed -= 1,
                _ => {
                    ensure!(self.payload.starts_with(b"{\"stream\""), "a publish failed");
                    stored += 1;
                    if stored + callers <= count {
                        self.publish(stream, "stored", &[7; JOB_BYTES])?;
                    }
                }
            }
        }
        Ok(started.elapsed())
    }

    /// Acknowledges each message, and asks for as many as it has free slots whenever it has nothing left to
    /// read. Waits for the confirmation of each acknowledgement.
    fn pull(&mut self, stream: &str, slots: u64, count: u64) -> Result<Duration> {
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.worker");
        let started = Instant::now();
        let mut requested = 0;
        let mut received = 0;
        let mut confirmed = 0;
        while confirmed < count {
            let wanted = count.min(received + slots);
            if wanted > requested && (requested == received || self.reader.buffer().is_empty()) {
                let batch = json!({ "batch": wanted - requested });
                self.publish(&next, "pulled", batch.to_string().as_bytes())?;
                requested = wanted;
            }
            self.receive()?;
            match self.line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
                [_, _, _, reply, _] => {
                    let reply = reply.to_owned();
                    self.publish(&reply, "confirmed", b"+ACK")?;
                    received += 1;
                }
                [_, subject, ..] if subject.ends_with("confirmed") => confirmed += 1,
                _ => bail!("a pull was refused: {:?}", self.line),
            }
        }
        Ok(started.elapsed())
    }

    fn publish(&mut self, subject: &str, reply: &str, payload: &[u8]) -> Result<()> {
        write!(self.writer, "PUB {subject} {}.{reply} {}\r\n", self.inbox, payload.len())?;
        self.writer.write_all(payload)?;
        Ok(self.writer.write_all(b"\r\n")?)
    }

    /// Reads the next message into `line` and `payload`.
    fn receive(&mut self) -> Result<()> {
        loop {
            if self.reader.buffer().is_empty() {
                self.writer.flush()?;
            }
            self.line.clear();
            self.reader.read_line(&mut self.line)?;
            let mut words = self.line.split_ascii_whitespace();
            match words.next() {
                Some("MSG") => {
                    let length: usize = words.next_back().context("no length")?.parse()?;
                    self.payload.resize(length + 2, 0);
                    return Ok(self.reader.read_exact(&mut self.payload)?);
                }
                Some("PING") => self.writer.write_all(b"PONG\r\n")?,
                Some("INFO") => {}
                _ => bail!("unexpected line from nats-server: {:?}", self.line),
            }
        }
    }
}
