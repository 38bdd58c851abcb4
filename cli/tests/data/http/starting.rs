//! The token, its file, and the listening address.

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt as _};

use mosaik_testkit::Process;

use super::client::{Connection, Server, address};
use crate::host::Host;

const TOKEN: &str = "0123456789abcdef-._~+/=";

#[test]
fn every_route_needs_the_exact_token() {
    let host = Host::new();
    host.0.write("http.token", TOKEN);
    let server = Server::start(&host, "");
    let request = |header: &str, line| {
        let mut http = server.connect();
        http.authorization = header.into();
        http.request(line)
    };
    for line in ["GET /", "GET /v1", "GET /openapi.json", "POST /v1/a/get", "OPTIONS /v1/a/get"] {
        let response = request("", line);
        response.fails(401, "not_permitted");
        assert!(response.head.contains("www-authenticate: bearer"));
    }
    for (value, status) in [
        (format!("bearer  {TOKEN}"), 404),
        (format!("Bearer \u{feff}{TOKEN}"), 404),
        (format!("Bearer {TOKEN}0"), 401),
        (format!("Bearer {}", &TOKEN[..16]), 401),
        (format!("Bearer {}", TOKEN.to_uppercase()), 401),
        (format!("Digest {TOKEN}"), 401),
        (TOKEN.into(), 401),
        ("Bearer ".into(), 401),
    ] {
        let response = request(&format!("Authorization: {value}\r\n"), "GET /");
        assert_eq!(response.status, status, "{value}");
    }
}

#[test]
fn a_token_file_is_read_as_editors_write_it() {
    let host = Host::new();
    let text = format!("\u{feff}{TOKEN}\r\n\r\n");
    let wide = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [format!("{TOKEN}\n").into_bytes(), text.into_bytes(), wide] {
        host.0.write("http.token", content);
        let server = Server::start(&host, "");
        assert_eq!(Connection::open(server.addr, TOKEN).request("GET /").status, 404);
    }
    for (content, text) in [("", "is empty"), ("\u{feff}\r\n", "is empty"), ("a\nb", "one word")] {
        host.0.write("http.token", content);
        host.mosaik("http -n shop -l 0 --token-file http.token").fails(2, &["http.token", text]);
    }
}

#[test]
fn a_missing_token_file_is_created_for_its_owner_and_kept() {
    let host = Host::new();
    let file = host.0.join(".local/state/mosaik/http.token");
    let start = || Process::start("http", host.cli("http -n shop -l 0").env("HOME", host.0.path()));
    let first = start();
    assert!(address(&first.next_line()).ip().is_loopback());
    assert!(first.next_err_line().ends_with(file.to_str().unwrap()));
    let token = fs::read_to_string(&file).unwrap();
    assert!(token.len() == 64 && token != Server::start(&host, "").token);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let second = start();
    assert_eq!(Connection::open(address(&second.next_line()), &token).request("GET /").status, 404);
}

#[test]
fn a_busy_port_is_explained_and_a_public_one_has_a_warning() {
    let host = Host::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let start = "http -n shop --token-file http.token";
    host.mosaik(&format!("{start} -l {port}")).fails(2, &["cannot listen", "--listen"]);
    // The warning comes first, and the busy port keeps the server off the network.
    let public = host.spawn(&format!("{start} -l 0.0.0.0:{port}"));
    assert!(public.next_err_line().contains("not a loopback address"));
}
