//! A rolling upgrade of three members under load.

use std::path::Path;

use crate::{Failure, MEMBERS, member::Member};

pub fn run(network: &str, old: &Path, new: &Path) -> Result<(), Failure> {
    let start = |program, number| Member::start(program, network, number, None);
    let mut members = (0..MEMBERS).map(|n| start(old, n)).collect::<Result<Vec<_>, _>>()?;
    let mut sum = 0;
    use_everything(&mut members, 0, &mut sum)?;
    // The number of acknowledged writes of each writer, in the order of their ids.
    let mut acknowledged = Vec::new();
    for number in 0..MEMBERS {
        for (writer, member) in (acknowledged.len()..).zip(&mut members) {
            member.send(&format!("load start {writer}"))?;
            member.expect("ok")?;
        }
        Member::all(&mut members, "load advance")?;
        Member::all(&mut members, "load redundant")?;
        let mut leaving = members.remove(0);
        acknowledged.push(leaving.ask("load stop")?);
        leaving.stop()?;
        // The upgraded member has to fetch these writes from the others.
        Member::all(&mut members, "load advance")?;
        let mut upgraded = start(new, number)?;
        upgraded.send("load online")?;
        upgraded.expect("ok")?;
        for member in &mut members {
            acknowledged.push(member.ask("load stop")?);
        }
        members.push(upgraded);
        Member::all(&mut members, &format!("load verify {}", acknowledged.join(",")))?;
        use_everything(&mut members, number + 1, &mut sum)?;
    }
    members.into_iter().try_for_each(Member::stop)?;
    println!("no write was lost; acknowledged under load: {}", acknowledged.join(" + "));
    Ok(())
}

/// Uses each feature on all members. The round of a collection also checks all earlier ones.
fn use_everything(members: &mut [Member], upgraded: u8, sum: &mut i64) -> Result<(), Failure> {
    println!("{upgraded} of {MEMBERS} members are upgraded");
    // Each write adds a power of four, so that a lost and a repeated one cannot cancel out.
    for member in &mut *members {
        member.add(*sum * 3 + 1, sum)?;
    }
    for feature in ["queues", "services", "replicas", "names"] {
        Member::all(members, &format!("{feature} {upgraded}"))?;
    }
    for request in ["administration", "locations", "stream", "redundant"] {
        Member::all(members, request)?;
    }
    Ok(())
}
