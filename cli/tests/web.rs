//! `mosaik top --web`: its server, and its page in a browser.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
};

use mosaik_testkit::{CommandOutput, Process, timeout};

use crate::host::Host;

/// A running `top --web` without nodes.
struct Server {
    _process: Process,
    address: SocketAddr,
    token: String,
}

impl Server {
    fn start(host: &Host) -> Self {
        let process = host.start("top --web");
        let url = process.next_line();
        let ["http:", "", address, token, ""] = Vec::from_iter(url.split('/'))[..] else {
            panic!("{url} is not the address of a page");
        };
        Self { address: address.parse().expect(&url), token: token.into(), _process: process }
    }

    /// Sends a request, in which `TOKEN` stands for the token, and returns the whole response.
    fn ask(&self, target: &str, headers: &str) -> String {
        let request = format!("{target} HTTP/1.1\r\n{headers}Connection: close\r\n\r\n");
        let mut stream = self.connect();
        stream.write_all(request.replace("TOKEN", &self.token).as_bytes()).expect("a request");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    }

    #[track_caller]
    fn assert_status(&self, target: &str, headers: &str, status: u16) {
        let response = self.ask(target, headers);
        let start = format!("HTTP/1.1 {status} ");
        assert!(response.starts_with(&start), "{target} with {headers:?}: {response}");
        assert!(status != 403 || !response.contains(&self.token), "{response}");
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).expect("the server listens");
        stream.set_read_timeout(Some(timeout())).expect("a timeout");
        stream
    }
}

const LOCAL: &str = "Host: localhost\r\n";

#[test]
fn cli_07_every_route_needs_the_token_and_a_local_host() {
    let host = Host::new();
    let server = Server::start(&host);
    let other = Server::start(&host);
    assert!(server.address.ip().is_loopback() && server.token.len() == 32);
    for route in ["", "state", "history?keys=a", "main.js", "style.css"] {
        let target = format!("GET /TOKEN/{route}");
        for name in [&server.address.to_string(), "LOCALHOST:9", "[::1]:9", "[::1]"] {
            server.assert_status(&target, &format!("Host: {name}\r\n"), 200);
        }
        for name in ["shop.example", "localhost.example", "127.0.0.1.example:9", "localhost:x", ""]
        {
            server.assert_status(&target, &format!("Host: {name}\r\n"), 403);
        }
        server.assert_status(&target, "", 403);
        server.assert_status(&target, "Host: localhost\r\nHost: shop.example\r\n", 403);
        server.assert_status(&format!("GET http://shop.example/TOKEN/{route}"), LOCAL, 403);
        server.assert_status(&format!("GET /{route}"), LOCAL, 403);
        for wrong in ["", "TOKEN0", &server.token[..31], &other.token] {
            server.assert_status(&format!("GET /{wrong}/{route}"), LOCAL, 403);
        }
        server.assert_status(&format!("HEAD /TOKEN/{route}"), LOCAL, 200);
        server.assert_status(&format!("POST /TOKEN/{route}"), LOCAL, 405);
    }
    server.assert_status("GET /TOKEN", LOCAL, 307);
    server.assert_status("GET /TOKEN/../Cargo.toml", LOCAL, 404);
}

#[test]
fn cli_08_responses_have_a_strict_policy() {
    let host = Host::new();
    let server = Server::start(&host);
    for target in ["HEAD /TOKEN/", "HEAD /TOKEN/state", "HEAD /TOKEN/missing", "HEAD /"] {
        let head = server.ask(target, LOCAL);
        for text in [
            "content-security-policy: default-src 'none'; script-src 'self';",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
            "cache-control: no-store",
            "referrer-policy: no-referrer",
            "x-content-type-options: nosniff",
        ] {
            assert!(head.contains(text) && !head.contains("unsafe"), "{text}: {head}");
        }
    }
}

#[test]
fn cli_09_stalled_clients_lose_their_connections_to_new_ones() {
    let host = Host::new();
    let server = Server::start(&host);
    let stalled = Vec::from_iter((0..100).map(|_| server.connect()));
    server.assert_status("GET /TOKEN/state", LOCAL, 200);
    // The server has closed this one, and so does not answer.
    let mut oldest = &stalled[0];
    _ = oldest.write_all(b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!(oldest.read(&mut [0]).unwrap_or(0), 0);
}

#[test]
fn conflicting_options_and_a_used_port_are_explained() {
    let host = Host::new();
    let server = Server::start(&host);
    let run = |words: &str| CommandOutput::of(&mut host.command(words));
    run("top --web --once").fails(2, &["cannot be combined with --once or --json"]);
    run("top --web --json").fails(2, &["cannot be combined with --once or --json"]);
    run("top --port 0").fails(2, &["--web"]);
    run(&format!("top --web --port {}", server.address.port())).fails(2, &["another --port"]);
}

/// Runs the tests of `tools/web/page.test.js`, which also cover CLI-10. They share one browser.
#[cfg(unix)]
#[test]
fn the_page_works_in_chromium() {
    use std::{path::Path, process::Command};

    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/web");
    if !crate::host::has_programs(&["chromium", "node"]) {
        return;
    }
    if !tools.join("node_modules").is_dir() {
        mosaik_testkit::skip("playwright-core is missing; run `npm ci --prefix tools/web`");
        return;
    }
    let mut node = Command::new("node");
    node.arg("page.test.js").current_dir(tools).env("CLI", env!("CARGO_BIN_EXE_mosaik"));
    let out = Process::start("page.test.js", &mut node).long_run().finish().success();
    println!("{out}");
    assert!(out.contains(" fail 0") && !out.contains(" pass 0"), "{out}");
}
