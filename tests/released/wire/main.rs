//! Nodes of the latest release and of the working tree in one network.
//!
//! ```text
//! wire open OLD                           replaces three members of the program OLD one by one
//! wire secret OLD                         does so in a network with a secret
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

mod administration;
mod crowd;
mod json;
#[path = "../json_service.rs"]
mod json_service;
mod load;
mod member;
mod names;
mod node;
mod pair;
mod queues;
mod replicas;
mod services;
mod setup;
mod slow_clock;
mod split;
mod tcp;
mod tcp_host;
#[path = "../timeout.rs"]
mod timeout;
mod upgrade;

use std::{env, error::Error, path::Path};

use timeout::TIMEOUT;

type Failure = Box<dyn Error + Send + Sync>;

/// Members of the cluster that is upgraded.
const MEMBERS: u8 = 3;

fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["json-service"] => json::service(),
        ["json-client", service] => json::client(service.parse()?),
        ["tcp-host", usage] => tcp_host::run(usage),
        ["pair-host", number] => pair::host(number.parse()?),
        ["nodes"] => crowd::nodes(None),
        ["nodes", port] => crowd::nodes(Some(port.parse()?)),
        ["member", network, number] => node::run(network, number.parse()?, None),
        ["member", network, number, founders] => {
            node::run(network, number.parse()?, Some(founders.parse()?))
        }
        [scenario, old] => run(scenario, Path::new(old), &env::current_exe()?),
        _ => Err("usage: wire SCENARIO OLD".into()),
    }
}

fn run(scenario: &str, old: &Path, new: &Path) -> Result<(), Failure> {
    match scenario {
        "open" | "secret" => upgrade::run(scenario, old, new),
        "split" => split::run(old, new),
        "crowd" => crowd::run(old, new),
        "json" => json::run(old, new),
        "tcp-links" | "tcp-bulk" => tcp::run(scenario, old, new),
        "pair" => pair::run(old, new),
        _ => Err(format!("there is no scenario {scenario:?}").into()),
    }
}
