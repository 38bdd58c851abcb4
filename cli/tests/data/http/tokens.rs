//! Several tokens, their rights, their reloading, and the audit log.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::symlink,
    process::Stdio,
};

use mosaik_testkit::{ChildGuard, blocking::eventually};
use serde_json::json;

use super::client::{Connection, Next, Server, address};
use crate::host::Host;

pub(super) const OLD: &str = "old-0123456789abcdef";
pub(super) const NEW: &str = "new-0123456789abcdef";
const ADMIN: &str = "admin-0123456789abcdef";

/// Starts `mosaik serve --http`, and creates each `KIND NAME`.
pub(super) fn member(host: &Host, options: &str, names: &[&str]) -> Server {
    let running = host.spawn(&format!("serve data --http 0 --token-file http.token {options}"));
    let server = Server::of(host, running);
    for name in names {
        host.ok(&format!("create {name}"));
    }
    server
}

/// Changes the token file, and waits until the server has read it.
pub(super) fn reloaded(server: &Server, change: impl FnOnce()) {
    let reloads = || server.running.log().matches("Reloaded the tokens").count();
    let before = reloads();
    change();
    eventually(|| reloads() > before);
}

fn is_valid(server: &Server, token: &str) -> bool {
    server.connect_as(token).request("GET /").status != 401
}

fn follow(server: &Server, token: &str, path: &str) -> Connection {
    let mut connection = server.connect_as(token);
    assert_eq!(connection.post(path, "").status, 200);
    connection
}

#[track_caller]
fn assert_revoked(mut stream: Connection) {
    assert_eq!(stream.value()["error"]["kind"], "not_permitted");
    assert_eq!(stream.next(), Next::Truncated);
}

#[test]
fn json_61_a_removal_takes_effect_however_the_file_is_left() {
    let host = Host::new();
    let file = host.0.join("http.token");
    let valid = format!("name=old token={OLD} read=a\nname=new token={NEW} read=a\n");
    host.0.write("http.token", &valid);
    let server = Server::start(&host, "");
    let typo = format!("name=new token={NEW} read=a\nname=admin {ADMIN} read=a\n");
    reloaded(&server, || host.replace("http.token", &typo));
    assert_eq!([OLD, NEW, ADMIN].map(|token| is_valid(&server, token)), [false, true, false]);
    server.running.wait_for_log("http.token, line 2");
    let refused = host.mosaik("http -n shop -l 0 --token-file http.token");
    assert!(!refused.err.contains(ADMIN));
    refused.fails(2, &["http.token, line 2"]);

    let commented = format!("#{OLD}");
    for rest in ["# no tokens\n", &commented, ""] {
        reloaded(&server, || host.replace("http.token", &valid));
        assert!(is_valid(&server, OLD));
        fs::write(&file, rest).unwrap();
        eventually(|| !is_valid(&server, OLD));
        assert!(![NEW, &commented, ""].iter().any(|token| is_valid(&server, token)));
    }
    // A script may delete the file once the server has read it.
    reloaded(&server, || host.replace("http.token", &valid));
    fs::remove_file(&file).unwrap();
    server.running.wait_for_log("the previous tokens stay in use");
    assert!(is_valid(&server, OLD) && !file.exists());
    reloaded(&server, || host.replace("http.token", NEW));
    assert!(is_valid(&server, NEW));
    assert!(!server.running.log().contains("0123456789abcdef"));
}

#[test]
fn json_61_malformed_text_has_no_tokens() {
    let host = Host::new();
    host.0.write("http.token", format!("{OLD}\n{NEW}\n"));
    let server = Server::start(&host, "");
    host.0.write("http.token", [b"# caf\xe9\n", NEW.as_bytes()].concat());
    server.running.wait_for_log("http.token: the file is not UTF-8");
    assert!(!is_valid(&server, OLD));
    host.mosaik("http -n shop -l 0 --token-file http.token").fails(2, &["not UTF-8"]);
    reloaded(&server, || host.replace("http.token", NEW));
    assert!(is_valid(&server, NEW));
}

#[test]
fn json_61_a_short_word_becomes_a_token_only_if_the_server_has_started_with_one() {
    let host = Host::new();
    let servers = [OLD, "short"].map(|token| {
        host.replace("http.token", token);
        Server::start(&host, "")
    });
    host.replace("http.token", "brief\n");
    servers[0].running.wait_for_log("a new token needs at least 16 characters");
    assert_eq!([OLD, "brief"].map(|token| is_valid(&servers[0], token)), [false, false]);
    eventually(|| is_valid(&servers[1], "brief"));
}

#[test]
fn json_60_the_words_of_failed_scripts_are_refused() {
    let host = Host::new();
    for word in ["null", "undefined", "None"] {
        host.replace("http.token", &format!("{word}\n"));
        for command in ["http -n shop -l 0", "serve data --http 0"] {
            let line = format!("{command} --token-file http.token");
            host.mosaik(&line).fails(2, &["a word that failed scripts leave"]);
        }
    }
    host.replace("http.token", "short");
    let server = Server::start(&host, "");
    reloaded(&server, || host.replace("http.token", "null"));
    assert!(!is_valid(&server, "null"));
}

#[test]
fn json_60_lines_may_end_in_cr_and_each_refusal_has_its_challenge() {
    let host = Host::new();
    host.0.write("http.token", format!("# tokens\r{ADMIN}\rname=app token={OLD} read=a\r"));
    let server = Server::start(&host, "");
    assert!(is_valid(&server, ADMIN));
    let mut anonymous = server.connect();
    anonymous.authorization.clear();
    for (mut http, rest) in [
        (anonymous, ""),
        (server.connect_as(NEW), r#", error="invalid_token""#),
        (server.connect_as(OLD), r#", error="insufficient_scope""#),
    ] {
        let head = http.post("a/clear", "").head;
        assert!(
            head.contains(&format!("www-authenticate: bearer realm=\"mosaik\"{rest}\r\n")),
            "{head}"
        );
    }
}

#[test]
fn json_65_a_server_whose_log_is_not_read_serves_and_reloads() {
    /// Their lines have several times the size of a pipe.
    const REFUSALS: usize = 200;
    let host = Host::new();
    host.0.write("http.token", OLD);
    let mut command = host.command("http -n shop -l 0 --token-file http.token");
    let mut server =
        ChildGuard::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())).unwrap();
    let mut out = BufReader::new(server.stdout.take().unwrap()).lines();
    let addr = address(&out.next().unwrap().unwrap());
    for at in 0..REFUSALS {
        let path = format!("{at}{}/get", "%01".repeat(250));
        Connection::open(addr, NEW).post(&path, "").fails(401, "not_permitted");
    }
    for token in [NEW, ADMIN] {
        host.replace("http.token", token);
        eventually(|| Connection::open(addr, token).request("GET /").status == 404);
    }
}

#[test]
fn json_61_the_links_of_a_kubernetes_secret_are_followed() {
    let host = Host::new();
    let publish = |directory: &str, token: &str| {
        fs::create_dir(host.0.join(directory)).unwrap();
        host.0.write(&format!("{directory}/token"), token);
        symlink(directory, host.0.join("..data_tmp")).unwrap();
        fs::rename(host.0.join("..data_tmp"), host.0.join("..data")).unwrap();
    };
    publish("..1", OLD);
    symlink("..data/token", host.0.join("http.token")).unwrap();
    let server = Server::start(&host, "");
    reloaded(&server, || publish("..2", NEW));
    assert_eq!([OLD, NEW].map(|token| is_valid(&server, token)), [false, true]);
}

#[test]
fn json_60_a_word_from_a_stream_is_a_token_that_stays() {
    let host = Host::new();
    let servers = ["-", "/dev/stdin"].map(|file| {
        let mut server = host.spawn(&format!("http -n shop -l 0 --token-file {file}"));
        server.say("#name=a");
        server.close_stdin();
        (address(&server.next_line()), server)
    });
    // The streams have been at their end for longer than it takes this server to notice that.
    let clock = Server::start(&host, "");
    reloaded(&clock, || host.replace("http.token", ""));
    for (addr, _server) in servers {
        assert_eq!(Connection::open(addr, "#name=a").request("GET /").status, 404);
    }
}

#[test]
fn json_62_open_requests_end_with_their_right_and_others_continue() {
    let host = Host::new();
    let file = |rights: &str| format!("{ADMIN}\nname=app token={OLD} {rights}\n");
    host.0.write("http.token", file("read=* write=*"));
    let server = member(&host, "", &["map a", "map b", "lock till", "queue mails"]);
    let mut admin = server.connect_as(ADMIN);
    admin.post("till/lock", r#"{"ttl_ms":3600000}"#).ok();
    let [mut kept, narrowed] = ["a/watch", "b/watch"].map(|path| follow(&server, OLD, path));
    let [mut worker, mut waiter, mut uploader, mut pooled] =
        [OLD; 4].map(|it| server.connect_as(it));
    pooled.post("a/put", r#"{"key":"k","value":0}"#).ok();
    kept.value();
    worker.send_request("POST /v1/mails/take", r#"{"wait_ms":300000}"#);
    waiter.send_request("POST /v1/till/lock", r#"{"ttl_ms":3600000,"wait_ms":300000}"#);
    uploader.send_head("POST /v1/a/clear", "Content-Length: 2\r\nExpect: 100-continue");
    assert_eq!(uploader.response().status, 100);
    eventually(|| admin.post("till/get", "").ok()["value"]["waiters"] == 1);

    host.replace("http.token", &file("read=a,mails write=mails"));
    assert_revoked(narrowed);
    waiter.response().fails(403, "not_permitted");
    uploader.response().fails(403, "not_permitted");
    eventually(|| admin.post("till/get", "").ok()["value"]["waiters"] == 0);
    admin.post("a/put", r#"{"key":"k","value":1}"#).ok();
    assert_eq!(kept.value()["changes"][0]["value"], 1);

    host.replace("http.token", ADMIN);
    assert_revoked(kept);
    worker.response().fails(401, "not_permitted");
    admin.post("mails/push", r#"{"value":1}"#).ok();
    assert_eq!(admin.post("mails/take", r#"{"wait_ms":300000}"#).ok()["job"]["deliveries"], 1);
    // A proxy uses an idle connection for any client.
    pooled.authorization.clone_from(&admin.authorization);
    pooled.post("a/get", r#"{"key":"k"}"#).ok();
    pooled.authorization = worker.authorization;
    pooled.post("a/get", r#"{"key":"k"}"#).fails(401, "not_permitted");
}

#[test]
fn json_62_a_removed_token_loses_a_connection_that_it_does_not_read() {
    /// Together more than the kernel buffers for a connection.
    const VALUES: usize = 12;
    let host = Host::new();
    host.0.write("http.token", format!("{OLD}\n{NEW}"));
    let server = member(&host, "--max-connections 2 --client-timeout 1h", &["map a"]);
    let mut writer = server.connect_as(NEW);
    let mut stalled = follow(&server, OLD, "a/watch");
    let body = json!({ "key": "k", "value": "x".repeat(900_000) }).to_string();
    for round in 0..VALUES {
        writer.post("a/put", body.replacen('x', &round.to_string(), 1)).ok();
    }
    stalled.skip(1);
    assert_eq!(server.connect_as(NEW).request("GET /").status, 503);
    host.replace("http.token", NEW);
    eventually(|| server.connect_as(NEW).request("GET /").status == 404);
}

#[test]
fn json_62_a_token_learns_nothing_about_other_names() {
    let host = Host::new();
    host.0.write("http.token", format!("{ADMIN}\nname=app token={OLD} read=a write=a\n"));
    let server = member(&host, "", &["map a", "queue hidden"]);
    let mut app = server.connect_as(OLD);
    let step = r#"{"then":[{"name":"NAME","op":"push","value":1}]}"#;
    for (path, body) in [
        ("NAME/stats", ""),
        ("NAME/get", "{"),
        ("NAME/fly", ""),
        ("a/txn", step),
        ("_names/create", r#"{"name":"NAME","kind":"map"}"#),
        ("_names/drop", r#"{"name":"NAME"}"#),
    ] {
        let [exists, absent] = ["hidden", "absent"].map(|name| {
            let response = app.post(&path.replace("NAME", name), body.replace("NAME", name));
            (response.status, response.body.replace(name, "NAME"))
        });
        assert!(exists == absent && exists.0 != 200, "{exists:?} {absent:?}");
    }
    for line in ["GET /v1", "GET /openapi.json"] {
        assert!(!app.request(line).ok().to_string().contains("hidden"));
    }

    let with_key = |token, path: &str| {
        let mut http = server.connect_as(token);
        http.send_head(&format!("POST /v1/{path}"), "Idempotency-Key: k\r\nContent-Length: 0");
        http.response()
    };
    server.connect_as(ADMIN).post("hidden/push", r#"{"value":"confidential"}"#).ok();
    assert_eq!(with_key(ADMIN, "hidden/take").ok()["job"]["value"], "confidential");
    with_key(OLD, "hidden/take").fails(403, "not_permitted");
    with_key(OLD, "a/clear").ok();
}

/// JSON-56
#[test]
fn both_servers_audit_refusals_and_destructive_operations_without_tokens_or_values() {
    let host = Host::new();
    host.0.write("http.token", format!("{ADMIN}\nname=app token={OLD} read=a\n"));
    let member = member(&host, "", &["map a"]);
    let start = |options| host.spawn(&format!("http -l 0 --token-file http.token {options}"));
    let gateway = Server::of(&host, start(""));
    let verbose = Server::of(&host, start("--log mosaik::audit=debug"));
    let entry = r#"{"key":"confidential","value":"confidential"}"#;
    for (server, logs_all) in [(&member, false), (&gateway, false), (&verbose, true)] {
        server.connect_as(ADMIN).post("a/put", entry).ok();
        server.connect_as(OLD).post("a/put", entry).fails(403, "not_permitted");
        server.connect_as(NEW).post("a%0Aforged/put", entry).fails(401, "not_permitted");
        server.connect_as(ADMIN).post("a/del_prefix", r#"{"prefix":"confidential"}"#).ok();
        let has_line = |caller: &str, rest: &str| {
            let start = format!("mosaik::audit: caller={caller} address=127.0.0.1:");
            server.running.log().lines().any(|line| line.contains(&start) && line.contains(rest))
        };
        eventually(|| has_line("token:line-1", r#"operation=del_prefix name="a" outcome=ok"#));
        assert!(has_line("token:app", r#"operation=put name="a" outcome=refused"#));
        assert!(has_line("anonymous", r#"name="a\nforged" outcome=refused reason="wrong token""#));
        assert_eq!(has_line("token:line-1", "operation=put"), logs_all);
        let log = server.running.log();
        assert!(!log.contains("0123456789abcdef") && !log.contains("confidential"), "{log}");
    }
}
