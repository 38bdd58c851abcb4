//! Tests hosts that bootstrap from a single DNS name.

use std::{
    env,
    net::{Ipv4Addr, UdpSocket},
    time::Instant,
};

use mosaik_testkit::{Process, TempDir};

use super::{
    Lab,
    node::{Node, PORT},
};
use crate::support::child_role;

/// A child process that answers every DNS query for IPv4 addresses with the addresses in its
/// arguments.
#[test]
fn role() {
    child_role::run(|_, words, _| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 53))
            .expect("port 53 is free in this namespace");
        child_role::say("listens", true);
        let mut query = [0; 512];
        while let Ok((_, from)) = socket.recv_from(&mut query) {
            // RFC 1035 §4.1: a header of 12 bytes, a name up to a zero, then type and class.
            let end = 12 + query[12..].iter().position(|byte| *byte == 0).expect("a name") + 5;
            let addrs = if query[end - 3] == 1 { words } else { &[] };
            let mut answer = query[..end].to_vec();
            answer[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, addrs.len() as u8, 0, 0, 0, 0]);
            for addr in addrs {
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4]);
                answer.extend(addr.parse::<Ipv4Addr>().expect("an address").octets());
            }
            socket.send_to(&answer, from).expect("the response is sent");
        }
    });
}

/// All nodes start at once, and no node listens at the first address of the seed's DNS name.
#[test]
fn three_hosts_bootstrap_from_one_dns_name() {
    let Some(Lab(internet)) = Lab::new(&[None; 4]) else { return };
    let program = env::current_exe().expect("the test binary has a path");
    let addrs = [0, 1, 2, 3].map(|host| internet.addr(host).to_string());
    let mut server =
        child_role::configure(internet.command(0, &program), module_path!(), &addrs.join(" "));
    let server = Process::start("dns", &mut server);
    assert!(child_role::answer::<bool>(&server, "listens"));
    let dir = TempDir::new();
    dir.write("resolv.conf", format!("nameserver {}\n", addrs[0]));
    let began = Instant::now();
    let nodes = [1, 2, 3].map(|host| {
        // The mount is seen by this one process alone.
        let mut command = internet.command(host, "unshare");
        command.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/resolv.conf; exec "$@""#]);
        command.arg(dir.join("resolv.conf")).arg(&program);
        Node::start(command, host, "idle", &format!("dns:workers.test:{PORT}"))
    });
    for node in &nodes {
        node.until("both others", |state| state.links.len() == 2);
    }
    println!("all see all after {:?}", began.elapsed());
}
