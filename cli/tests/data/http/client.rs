//! A running `mosaik http`, and a client that shows exactly what it sends.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    process::Command,
    sync::Arc,
};

use mosaik_testkit::{Process, timeout};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde_json::Value;

use crate::host::Host;

pub(super) struct Server {
    pub(super) running: Process,
    pub(super) addr: SocketAddr,
    pub(super) token: String,
    tls: Option<Arc<ClientConfig>>,
}

pub(super) struct Connection {
    socket: BufReader<Transport>,
    /// The header line with the token.
    pub(super) authorization: String,
    /// The part of a stream that has arrived but was not returned yet.
    pending: Vec<u8>,
}

struct Transport {
    tcp: TcpStream,
    tls: Option<ClientConnection>,
}

#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    /// The headers, in lower case.
    pub(super) head: String,
    /// Empty for a stream.
    pub(super) body: String,
}

/// What a stream has next.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    Line(String),
    Complete,
    /// The connection was closed before the last chunk.
    Truncated,
}

impl Server {
    /// Starts a server on a free port, with the token file `http.token`.
    pub(super) fn start(host: &Host, options: &str) -> Self {
        Self::of(host, host.spawn(&format!("http -n shop -l 0 --token-file http.token {options}")))
    }

    /// Waits until a process with the token file `http.token` listens. With TLS, `ca.pem` is trusted.
    pub(super) fn of(host: &Host, running: Process) -> Self {
        let line = running.wait_for_line("Listening on");
        let tls = line.contains("https://").then(|| client_config(host));
        let addr = address(&line.replace("https://", "http://"));
        let token = fs::read(host.0.join("http.token")).expect("a token file");
        Self { running, addr, token: String::from_utf8_lossy(&token).into(), tls }
    }

    pub(super) fn connect(&self) -> Connection {
        self.connect_as(&self.token)
    }

    pub(super) fn connect_as(&self, token: &str) -> Connection {
        let mut connection = Connection::open(self.addr, token);
        let name = self.addr.ip().into();
        let session = self.tls.clone().map(|config| ClientConnection::new(config, name));
        connection.socket.get_mut().tls = session.transpose().expect("a valid configuration");
        connection
    }

    /// Sends a request for `NAME/OP` on a new connection.
    pub(super) fn post(&self, path: &str, body: impl AsRef<[u8]>) -> Response {
        self.connect().post(path, body)
    }

    /// Starts a stream.
    #[track_caller]
    pub(super) fn follow(&self, path: &str, body: &str) -> Connection {
        let mut connection = self.connect();
        let response = connection.post(path, body);
        assert!(response.status == 200 && response.head.contains("x-ndjson"), "{response:?}");
        connection
    }
}

impl Connection {
    pub(super) fn open(addr: SocketAddr, token: &str) -> Self {
        let socket = TcpStream::connect(addr).expect("the server listens");
        socket.set_read_timeout(Some(timeout())).expect("an open socket");
        socket.set_nodelay(true).expect("an open socket");
        let authorization = format!("Authorization: Bearer {token}\r\n");
        let socket = BufReader::new(Transport { tcp: socket, tls: None });
        Self { socket, authorization, pending: Vec::new() }
    }

    /// Returns the certificates that the server has presented.
    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        let session = self.socket.get_ref().tls.as_ref();
        session.and_then(|session| session.peer_certificates()).expect("a completed handshake")
    }

    /// Ends the TLS session's sending side, and keeps the TCP connection open.
    pub(super) fn close_notify(&mut self) {
        let transport = self.socket.get_mut();
        transport.tls.as_mut().expect("TLS").send_close_notify();
        transport.flush().expect("an open connection");
    }

    pub(super) fn post(&mut self, path: &str, body: impl AsRef<[u8]>) -> Response {
        self.send_request(&format!("POST /v1/{path}"), body);
        self.response()
    }

    /// Sends a request without a body. `line` is the method and the path.
    pub(super) fn request(&mut self, line: &str) -> Response {
        self.send_request(line, "");
        self.response()
    }

    pub(super) fn send_request(&mut self, line: &str, body: impl AsRef<[u8]>) {
        self.send_head(line, &format!("Content-Length: {}", body.as_ref().len()));
        self.send(body);
    }

    pub(super) fn send_head(&mut self, line: &str, header: &str) {
        self.send(format!("{line} HTTP/1.1\r\nHost: a\r\n{}{header}\r\n\r\n", self.authorization));
    }

    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.socket.get_mut().write_all(bytes.as_ref()).expect("the server reads");
        self.socket.get_mut().flush().expect("the server reads");
    }

    /// Closes the sending side.
    pub(super) fn half_close(&self) {
        self.socket.get_ref().tcp.shutdown(Shutdown::Write).expect("an open socket");
    }

    /// Reads and discards this many bytes.
    pub(super) fn skip(&mut self, bytes: usize) {
        self.socket.read_exact(&mut vec![0; bytes]).expect("an open connection");
    }

    pub(super) fn response(&mut self) -> Response {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let count = self.socket.read_line(&mut head).expect("a response");
            assert!(count > 0, "the connection was closed after {head:?}");
        }
        head.make_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |text| text.parse().expect("a number"))];
        self.socket.read_exact(&mut body).expect("a complete body");
        let status = head[9..12].parse().expect("a status");
        Response { status, head, body: String::from_utf8(body).expect("text") }
    }

    pub(super) fn next(&mut self) -> Next {
        loop {
            if let Some(end) = self.pending.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8(self.pending.drain(..=end).collect()).expect("text");
                return Next::Line(line.trim_end().into());
            }
            let mut size = String::new();
            if self.socket.read_line(&mut size).expect("a chunk or the end") == 0 {
                return Next::Truncated;
            }
            let size = usize::from_str_radix(size.trim(), 16).expect("the size of a chunk");
            let mut chunk = vec![0; size + 2];
            self.socket.read_exact(&mut chunk).expect("a complete chunk");
            if size == 0 {
                return Next::Complete;
            }
            self.pending.extend(&chunk[..size]);
        }
    }

    /// Returns the next line of a stream that is not empty.
    #[track_caller]
    pub(super) fn value(&mut self) -> Value {
        loop {
            match self.next() {
                Next::Line(line) if line.is_empty() => {}
                Next::Line(line) => return serde_json::from_str(&line).expect("JSON"),
                end => panic!("the stream has ended: {end:?}"),
            }
        }
    }

    /// Reads until the server closes the connection.
    pub(super) fn rest(mut self) -> String {
        let mut bytes = Vec::new();
        if let Err(error) = self.socket.read_to_end(&mut bytes) {
            // The second is the end of TCP in the middle of a TLS session.
            let abrupt = [io::ErrorKind::ConnectionReset, io::ErrorKind::UnexpectedEof];
            assert!(abrupt.contains(&error.kind()), "{error}");
        }
        String::from_utf8_lossy(&bytes).into()
    }
}

impl Read for Transport {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(session) => rustls::Stream::new(session, &mut self.tcp).read(buf),
            None => self.tcp.read(buf),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(session) => rustls::Stream::new(session, &mut self.tcp).write(buf),
            None => self.tcp.write(buf),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let Self { tcp, tls } = self;
        tls.as_mut().map_or(Ok(()), |session| rustls::Stream::new(session, tcp).flush())
    }
}

impl Response {
    /// Returns the result of a request that has to succeed.
    #[track_caller]
    pub(super) fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        self.json()
    }

    /// Asserts the status and the kind of error, and returns the error.
    #[track_caller]
    pub(super) fn fails(&self, status: u16, kind: &str) -> Value {
        assert_eq!(self.status, status, "{}", self.body);
        let error = self.json()["error"].take();
        assert_eq!(error["kind"], kind, "{error}");
        error
    }

    #[track_caller]
    fn json(&self) -> Value {
        assert!(self.head.contains("content-type: application/json"), "{self:?}");
        serde_json::from_str(&self.body).expect("JSON")
    }
}

fn client_config(host: &Host) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_file(host.0.join("ca.pem")).expect("a certificate");
    roots.add(root).expect("a valid certificate");
    #[allow(deprecated, reason = "mosaik uses ring (ADR 0020)")]
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("ring has them");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Returns the address in the first line that the server prints.
#[track_caller]
pub(super) fn address(line: &str) -> SocketAddr {
    let addr = line.trim().strip_prefix("Listening on http://");
    addr.and_then(|addr| addr.parse().ok()).unwrap_or_else(|| panic!("no address in {line:?}"))
}

/// Starts a command after `ulimit` with these arguments.
pub(super) fn with_file_limit(limit: &str, command: &Command) -> Process {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!(r#"ulimit {limit} && exec "$@""#), "sh"]);
    shell.arg(command.get_program()).args(command.get_args());
    shell.current_dir(command.get_current_dir().expect("the directory of a host"));
    shell.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    Process::start("server", &mut shell)
}
