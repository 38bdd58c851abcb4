//! Nodes of a released commit and of the current one in one network.
//!
//! ```text
//! wire upgrade OLD                        replaces three members of the program OLD one by one
//! wire private OLD                        does so in a network with a secret
//! wire split OLD                          connects clusters that bootstrapped separately
//! wire crowd OLD                          joins 24 nodes of each version
//! wire json OLD                           uses each version's JSON service from the other
//! wire tcp-links OLD                      connects two hosts that have no path over UDP
//! wire tcp-bulk OLD                       sends between two hosts until the data uses TCP
//! wire json-service|json-client|tcp-host  the processes of those three
//! wire pair OLD                           has each version report gaps, losses and full memory
//! wire pair-host NUMBER                   one of its two processes
//! wire nodes [PORT]                       24 nodes, whose seed is the first or listens on PORT
//! wire member NETWORK NUMBER [FOUNDERS]   one member, controlled through its standard input
//! ```
//!
//! The same source is built against the released crates (OLD) and the current ones.

#[cfg(feature = "administration")]
mod administration;
mod crowd;
#[cfg(feature = "json")]
mod json;
#[cfg(feature = "json")]
#[path = "../json_service.rs"]
mod json_service;
mod member;
#[cfg(feature = "names")]
mod names;
mod node;
#[cfg(feature = "pair")]
mod pair;
#[cfg(feature = "queues")]
mod queues;
#[cfg(feature = "replicas")]
mod replicas;
#[cfg(feature = "services")]
mod services;
#[cfg(feature = "tcp")]
mod slow_clock;
mod split;
#[cfg(feature = "tcp")]
mod tcp;
#[cfg(feature = "tcp")]
mod tcp_host;
#[path = "../timeout.rs"]
mod timeout;

use std::{env, error::Error, path::Path};

use member::Member;
use timeout::TIMEOUT;

type Failure = Box<dyn Error + Send + Sync>;

/// Members of the cluster that is upgraded.
const MEMBERS: u8 = 3;

fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [name @ ("upgrade" | "private"), old] => {
            upgrade(name, Path::new(old), &env::current_exe()?)
        }
        ["split", old] => split::run(Path::new(old), &env::current_exe()?),
        ["crowd", old] => crowd::run(Path::new(old), &env::current_exe()?),
        #[cfg(feature = "json")]
        ["json", old] => json::run(Path::new(old), &env::current_exe()?),
        #[cfg(feature = "json")]
        ["json-service"] => json::service(),
        #[cfg(feature = "json")]
        ["json-client", service] => json::client(service.parse()?),
        #[cfg(feature = "tcp")]
        [usage @ ("tcp-links" | "tcp-bulk"), old] => {
            tcp::run(usage, Path::new(old), &env::current_exe()?)
        }
        #[cfg(feature = "tcp")]
        ["tcp-host", usage] => tcp_host::run(usage),
        #[cfg(feature = "pair")]
        ["pair", old] => pair::run(Path::new(old), &env::current_exe()?),
        #[cfg(feature = "pair")]
        ["pair-host", number] => pair::host(number.parse()?),
        ["nodes"] => crowd::nodes(None),
        ["nodes", port] => crowd::nodes(Some(port.parse()?)),
        ["member", network, number] => node::run(network, number.parse()?, None),
        ["member", network, number, founders] => {
            node::run(network, number.parse()?, Some(founders.parse()?))
        }
        _ => Err("usage: wire upgrade|private|split|crowd|json|tcp-links|tcp-bulk|pair OLD".into()),
    }
}

fn upgrade(network: &str, old: &Path, new: &Path) -> Result<(), Failure> {
    let start = |program, number| Member::start(program, network, number, None);
    let mut members = (0..MEMBERS).map(|n| start(old, n)).collect::<Result<Vec<_>, _>>()?;
    let mut sum = 0;
    for upgraded in 0..=MEMBERS {
        println!("{upgraded} of {MEMBERS} members are upgraded");
        (1..).zip(&mut members).try_for_each(|(by, member)| member.add(by, &mut sum))?;
        let first_upgraded = usize::from(MEMBERS - upgraded);
        if cfg!(feature = "services") {
            let first_with_queues = if cfg!(feature = "queues") { 0 } else { first_upgraded };
            Member::all(&mut members[first_with_queues..], &format!("queues {upgraded}"))?;
            // This round shows that the released members of the store are still online.
            Member::all(&mut members, &format!("services {upgraded}"))?;
        }
        if cfg!(feature = "replicas") {
            Member::all(&mut members, &format!("replicas {upgraded}"))?;
        }
        if cfg!(feature = "names") {
            Member::all(&mut members, &format!("names {upgraded}"))?;
        }
        if cfg!(feature = "administration") {
            Member::all(&mut members, "administration")?;
        }
        if cfg!(feature = "locations") {
            Member::all(&mut members, "locations")?;
        }
        Member::all(&mut members[first_upgraded..], &format!("upgraded {upgraded}"))?;
        Member::all(&mut members, "stream")?;
        Member::all(&mut members, "redundant")?;
        if upgraded < MEMBERS {
            members.remove(0).stop()?;
            members.push(start(new, upgraded)?);
        }
    }
    members.into_iter().try_for_each(Member::stop)?;
    println!("{sum}: no write was lost");
    Ok(())
}
