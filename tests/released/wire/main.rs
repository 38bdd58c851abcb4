//! Nodes of a released commit and of the current one in one network.
//!
//! ```text
//! wire upgrade OLD                        replaces three members of the program OLD one by one
//! wire private OLD                        does so in a network with a secret
//! wire split OLD                          connects clusters that bootstrapped separately
//! wire crowd OLD                          joins 24 nodes of each version
//! wire nodes [PORT]                       24 nodes, whose seed is the first or listens on PORT
//! wire member NETWORK NUMBER [FOUNDERS]   one member, controlled through its standard input
//! ```
//!
//! The same source is built against the released crates (OLD) and the current ones.

mod crowd;
mod member;
mod node;
#[cfg(feature = "replicas")]
mod replicas;
#[cfg(feature = "services")]
mod services;
mod split;

use std::{env, error::Error, path::Path, time::Duration};

use member::Member;

type Failure = Box<dyn Error + Send + Sync>;

/// Members of the cluster that is upgraded.
const MEMBERS: u8 = 3;
/// Timeout of one step.
const TIMEOUT: Duration = Duration::from_secs(40);

fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [name @ ("upgrade" | "private"), old] => {
            upgrade(name, Path::new(old), &env::current_exe()?)
        }
        ["split", old] => split::run(Path::new(old), &env::current_exe()?),
        ["crowd", old] => crowd::run(Path::new(old), &env::current_exe()?),
        ["nodes"] => crowd::nodes(None),
        ["nodes", port] => crowd::nodes(Some(port.parse()?)),
        ["member", network, number] => node::run(network, number.parse()?, None),
        ["member", network, number, founders] => {
            node::run(network, number.parse()?, Some(founders.parse()?))
        }
        _ => Err("usage: wire upgrade|private|split|crowd OLD".into()),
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
            Member::all(&mut members[first_upgraded..], &format!("queues {upgraded}"))?;
            // This round shows that the released members of the store are still online.
            Member::all(&mut members, &format!("services {upgraded}"))?;
        }
        if cfg!(feature = "replicas") {
            Member::all(&mut members, &format!("replicas {upgraded}"))?;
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
