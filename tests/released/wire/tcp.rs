//! Links and bulk data over TCP, between a host of each version.
//!
//! The hosts are network namespaces, because bulk data within one host never uses TCP.

use std::{env, path::Path, process::Command};

use crate::{Failure, member::Member};

const IPS: [&str; 2] = ["192.0.2.1", "192.0.2.2"];

/// Lets each version dial the other once, and sends in both directions of that link. `usage` is
/// `tcp-links` or `tcp-bulk`.
pub fn run(usage: &str, old: &Path, new: &Path) -> Result<(), Failure> {
    let probe = Command::new("unshare").args(["-rn", "ip", "link", "add", "type", "veth"]).status();
    if !probe.is_ok_and(|status| status.success()) {
        let reason = "`unshare` and `ip` cannot create a network namespace";
        if env::var("MOSAIK_REQUIRE_ALL").is_ok_and(|value| value == "1") {
            return Err(reason.into());
        }
        println!("SKIPPED #1 {usage}: {reason}");
        return Ok(());
    }
    for programs in [[old, new], [new, old]] {
        let mut hosts = connect(usage, programs)?;
        let seed = hosts[0].ask(IPS[0])?;
        hosts[1].ask(&format!("{} {seed}", IPS[1]))?;
        for [sender, receiver] in [[0, 1], [1, 0]] {
            hosts[receiver].send("receive")?;
            let items = hosts[sender].ask("send")?;
            hosts[receiver].expect(&items)?;
            println!("{usage}: {items} items arrived");
        }
    }
    Ok(())
}

/// Starts each program in a new network namespace, and joins the two with a veth pair.
fn connect(usage: &str, programs: [&Path; 2]) -> Result<[Member; 2], Failure> {
    let start = |command: &mut Command, program: &Path| {
        command.arg(program).args(["tcp-host", usage]);
        let mut host = Member::run(command)?;
        // Only now is the process known to be in its namespace.
        host.expect("started").map(|()| host)
    };
    let first = start(Command::new("unshare").arg("-rn"), programs[0])?;
    let second = start(inside(&first).args(["unshare", "-n"]), programs[1])?;
    ip(&first, &format!("link add eth0 type veth peer name eth0 netns {}", second.id()))?;
    let hosts = [first, second];
    for (host, address) in hosts.iter().zip(IPS) {
        ip(host, &format!("address add {address}/24 dev eth0"))?;
        ip(host, "link set eth0 up")?;
        ip(host, "link set lo up")?;
    }
    Ok(hosts)
}

fn ip(host: &Member, arguments: &str) -> Result<(), Failure> {
    let status = inside(host).arg("ip").args(arguments.split(' ')).status()?;
    if status.success() { Ok(()) } else { Err(format!("ip {arguments}: {status}").into()) }
}

fn inside(host: &Member) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--user", "--net", "--preserve-credentials", "--target", &host.id().to_string()]);
    command
}
