//! Invalid arguments, key and ticket files, closed pipes, and the files in `deploy/`.

use std::{
    fs,
    io::{self, BufRead, BufReader},
};

use mosaik::{
    Network, SecretKey,
    tickets::{EdDsaSigningKey, Hs256, JwtTicketBuilder},
};
use mosaik_testkit::{ChildGuard, soon};

use crate::host::{Host, next_json};

const NODE: &str = "node -n shop -l 127.0.0.1:0 --json";

#[tokio::test]
async fn mistakes_are_explained() {
    let host = Host::new();
    let id = SecretKey::generate().public().to_string();
    for file in ["key.pub", "copy"] {
        host.0.write(file, &id);
    }
    let public = EdDsaSigningKey::random().verifying_key().to_pem();
    host.0.write("public.pem", public);
    for (words, text) in [
        ("membres", "'members'"),
        ("top --netwrk shop", "'--network'"),
        ("bench --size 2MiB", "1MiB"),
        ("top --key key.pub", "public key"),
        (&format!("{NODE} --key key.pub"), "public key"),
        (&format!("{NODE} --key copy"), "public key"),
        (&format!("{NODE} --key public.pem"), "public key"),
        (&format!("{NODE} -b ,"), "invalid seed"),
        (&format!("{NODE} --data-dir copy"), "cannot be used"),
        (&format!("{NODE} --log verbose"), "unknown level"),
        (&format!("{NODE} --log mosaik=debug,warning"), "unknown level"),
    ] {
        soon(host.assert_refused(words, text)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_takes_a_pem_key_and_reloads_its_ticket() {
    let host = Host::new();
    host.0.write("key.pem", EdDsaSigningKey::from_bytes([7; 32]).to_string());
    let id = SecretKey::from_bytes(&[7; 32]).public();
    let [old, new] = ["old", "new"].map(|name| {
        let issuer = JwtTicketBuilder::new(Hs256::new([7; 32])).token_id(name);
        issuer.expires_in(mosaik_testkit::long_timeout()).build(&id)
    });
    host.0.write("ticket", old.data());
    let node = host.start(&format!("{NODE} --key key.pem --ticket ticket --relay-rate 16MiB"));
    let started = next_json(&node, |_| true);
    assert_eq!(started["id"], id.to_string());
    let seed = started["bootstrap"][0].as_str().unwrap();
    let peer: Network = host.builder("peer").with_bootstrap(seed).build().await.unwrap();
    host.0.write("ticket", new.data());
    loop {
        let changed = peer.discovery().catalog_changed();
        let catalog = peer.discovery().catalog();
        if catalog.get(&id).is_some_and(|entry| entry.tickets().contains_key(&new.id())) {
            break;
        }
        soon(changed).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_reloads_the_key_that_it_requires() {
    let (host, secret) = (Host::new(), "a passphrase, which is long enough");
    host.0.write("secret", "another passphrase, which is long enough");
    let node = host.start(&format!("{NODE} --require-ticket secret --alg HS256 --peer-claim node"));
    let started = next_json(&node, |_| true);
    let seed = started["bootstrap"][0].as_str().unwrap();
    host.0.write("secret", secret);
    let peer = host.builder("peer").with_open_access().with_bootstrap(seed);
    let peer: Network = peer.build().await.unwrap();
    let id = peer.local().id();
    let issuer = JwtTicketBuilder::new(Hs256::secret(secret).unwrap()).subject("pod");
    let issuer = issuer.claim("node", id.to_string()).expires_in(mosaik_testkit::long_timeout());
    peer.discovery().add_ticket(issuer.build(&id)).unwrap();
    next_json(&node, |event| event["event"] == "joined" && event["id"] == id.to_string());
}

/// TKT-07
#[tokio::test]
async fn a_node_refuses_a_weak_peer_claim() {
    let host = Host::new();
    host.run("ticket keygen key").await;
    let node = format!("{NODE} --require-ticket key --peer-claim aud");
    for more in ["", "MOSAIK_STRICT=off", "--issuer https://gitlab.com"] {
        host.assert_refused(&format!("{node} {more}"), "identifies the holder").await;
    }
    host.start(&format!("{node} --claim sub=7")).wait_for_line("started");
}

#[tokio::test]
async fn a_closed_pipe_does_not_change_the_exit_code() {
    let host = Host::new();
    host.run("ticket keygen key").await;
    let issue = "ticket issue --key key --subject a";
    host.0.write("jwt", host.run(issue).await.out);
    for (words, code) in [
        ("--help", 0),
        ("man", 0),
        ("completions bash", 0),
        ("ticket keygen other", 0),
        (issue, 0),
        ("ticket inspect jwt", 0),
        ("ticket verify jwt --key key", 0),
        ("ticket verify jwt --key other --json", 1),
        ("tdx inspect jwt --json", 1),
        ("sim --for 5s", 0),
        ("top --timeout 1ms --once --json", 3),
        ("top --timeout 1ms --json", 0),
        ("why x --timeout 1ms", 3),
        ("bench --for 10ms --size 1KiB", 0),
    ] {
        assert_eq!(host.run_with_closed_pipes(words), Some(code), "{words}");
    }
    let (output, input) = io::pipe().unwrap();
    let mut command = host.command(&format!("{NODE} --log trace"));
    let _node = ChildGuard::spawn(command.stdout(input).stderr(io::pipe().unwrap().1)).unwrap();
    drop(command);
    let started = BufReader::new(output).lines().next();
    assert!(started.is_some(), "the node starts although it cannot write its log");
}

#[test]
fn deployment_files_pin_the_compiler_and_do_not_restart_on_usage_errors() {
    let read = |name| fs::read_to_string(format!("{}/../{name}", env!("CARGO_MANIFEST_DIR")));
    let has_line = |name, line| read(name).unwrap().lines().any(|it| it.starts_with(line));
    assert!(has_line(
        "deploy/Containerfile",
        concat!("FROM rust:", env!("CARGO_PKG_RUST_VERSION"))
    ));
    assert!(has_line(".dockerignore", "/rust-toolchain.toml"));
    assert!(has_line("deploy/mosaik-node.service", "RestartPreventExitStatus=2"));
    assert!(has_line("deploy/mosaik-node.service", "Environment=MOSAIK_STRICT=on"));
    assert!(has_line("deploy/Containerfile", "ENV MOSAIK_STRICT=on"));
    assert!(has_line("deploy/node.env", "MOSAIK_STRICT=on"));
}

#[tokio::test]
async fn a_busy_port_has_an_exit_code_that_the_service_retries() {
    let (host, taken) = (Host::new(), std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    let ran = soon(host.run(&format!("node -n shop -l {}", taken.local_addr().unwrap()))).await;
    assert!(ran.code == 4 && ran.err.contains("cannot listen"), "{ran:?}");
}

#[tokio::test]
async fn errors_of_tcp_addresses_name_their_option() {
    let (host, taken) = (Host::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let node = "node -n shop -l 127.0.0.1:0 --open-access";
    let ran = soon(host.run(&format!("{node} --listen-tcp {}", taken.local_addr().unwrap()))).await;
    assert!(ran.code == 4 && ran.err.contains("address with --listen-tcp"), "{ran:?}");
    let ran = soon(host.run(&format!("{node} --external-addr tcp://192.0.2.7:443"))).await;
    assert!(ran.code == 2 && ran.err.contains("needs --listen-tcp"), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn variables_list_issuers_audiences_and_claims() {
    let host = Host::new();
    host.run("ticket keygen key").await;
    let peer_key = SecretKey::generate();
    let claims = r#"--claim x=1 --claim y=["a","b=c"] --claim dn=CN=a,O=b --claim z=a,b"#;
    let issue = format!("ticket issue --key key --peer {} {claims}", peer_key.public());
    let jwt = host.run(&format!("{issue} --issuer i,j --audience b")).await.out;
    host.0.write("jwt", &jwt);
    for (options, code) in [("--audience a --audience b", 0), ("--audience a,b", 1)] {
        let ran = host.run(&format!("ticket verify jwt --key key {options}")).await;
        assert_eq!(ran.code, code, "{options}: {ran:?}");
    }
    let claims = r#"y=["a","b=c"],z=a,b,x=1,dn=CN=a,O=b"#;
    let lists = format!("MOSAIK_ISSUER=i,j MOSAIK_AUDIENCE=a,b MOSAIK_NODE_CLAIM={claims}");
    let node = host.start(&format!("{NODE} --require-ticket key {lists}"));
    let started = next_json(&node, |_| true);
    let peer = host.builder("peer").with_open_access().with_secret_key(peer_key);
    let peer: Network =
        peer.with_bootstrap(started["bootstrap"][0].as_str().unwrap()).build().await.unwrap();
    peer.discovery().add_ticket(mosaik::tickets::Jwt::ticket(&jwt)).unwrap();
    next_json(&node, |event| event["event"] == "joined");
}
