//! Hosts that know each other only by one name in the DNS.

use std::{
    env, fs,
    net::{Ipv4Addr, UdpSocket},
    time::{Duration, Instant},
};

use super::{
    Lab,
    node::{Node, PORT},
};
use crate::support::{Process, RuntimeDir, role};

/// A DNS server that answers every question for IPv4 addresses with those of its role.
#[test]
fn role() {
    role::play(|_, words, _| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 53)).expect("the host is ours");
        role::say("listens", true);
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
            socket.send_to(&answer, from).expect("a way back");
        }
    });
}

/// All start at once, and nobody is at the first address of the name.
#[test]
fn three_hosts_meet_by_one_name() {
    let Some(Lab(internet)) = Lab::new(&[None; 4]) else { return };
    let program = env::current_exe().expect("the test is a file");
    let addrs = [0, 1, 2, 3].map(|host| internet.addr(host).to_string());
    let mut server = role::cast(internet.command(0, &program), module_path!(), &addrs.join(" "));
    let server = Process::start("dns", &mut server);
    assert!(role::answer::<bool>(&server, "listens", Duration::from_secs(60)));
    let dir = RuntimeDir::new();
    let resolv = dir.path().join("resolv.conf");
    fs::create_dir(dir.path()).expect("a directory");
    fs::write(&resolv, format!("nameserver {}\n", addrs[0])).expect("a file");
    let began = Instant::now();
    let nodes = [1, 2, 3].map(|host| {
        // The mount is seen by this one process alone.
        let mut command = internet.command(host, "unshare");
        command.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/resolv.conf; exec "$@""#]);
        command.arg(&resolv).arg(&program);
        Node::start(command, host, "idle", &format!("dns:workers.test:{PORT}"))
    });
    for node in &nodes {
        node.until("both others", |state| state.links.len() == 2);
    }
    println!("all see all after {:?}", began.elapsed());
}
