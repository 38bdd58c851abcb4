//! Episodes in which another deployment starts from copied files.

use std::path::Path;

use mosaik_proto::rng::Rng;

use crate::{
    cluster::{
        deployment::Flow,
        ledger::Rule,
        settings::DATA_DIR,
        shared::lock,
        unattended::{
            fleet::Fleet,
            program::Exit,
            settle::settle,
            setup::{pick, secs},
        },
    },
    net::HostId,
    world::Fault,
};

/// Copies of live directories start with seeds of their own, and an original restarts meanwhile.
pub(super) fn clones(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    // Members save the addresses of their peers with a delay.
    fleet.run_for(secs(5))?;
    let mut originals = fleet.durable_writers();
    originals.truncate(3);
    let replicas = |fleet: &Fleet| -> Vec<_> {
        originals.iter().map(|host| fleet.processes.get(host)?.status.replica).collect()
    };
    let before = replicas(fleet);
    let first_later_key = fleet.ledger.writes.next_key();
    let seeds: Vec<_> = originals.iter().map(|host| format!("clone-of-{host}.example")).collect();
    let mut clones = Vec::new();
    for (original, name) in originals.iter().zip(&seeds) {
        let (clone, mailbox) = fleet.add_stranger(seeds.clone());
        fleet.note(format_args!("* start {clone} as a clone of {original}"));
        fleet.set_dns(name, clone);
        copy_files(fleet, *original, clone, Path::new(DATA_DIR));
        fleet.world().inject(Fault::Start(clone));
        clones.push((clone, mailbox));
    }
    fleet.run_for(secs(6))?;
    let restarted = pick(rng, &originals);
    fleet.stop(&[restarted], Exit::Shutdown)?;
    fleet.start(&[restarted]);
    fleet.run_for(secs(6))?;
    for (clone, mailbox) in clones {
        let handles = lock(&mailbox).handles.take();
        if handles
            .is_some_and(|it| it.reader.try_keys().flatten().any(|key| key >= first_later_key))
        {
            return fleet.fail(Rule::Isolation, format_args!("the clone {clone} has later writes"));
        }
        fleet.world().kill(clone);
    }
    if replicas(fleet).iter().zip(&before).any(|(now, before)| now.is_some() && now != before) {
        return fleet.fail(Rule::NoDiscard, "an original has discarded its replica for a clone");
    }
    settle(fleet, rng, None)
}

/// A node starts in a directory in which a restore was killed.
pub(super) fn interrupted_restore(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    const SEED: &str = "restored.example";
    let source = pick(rng, &fleet.durable_writers());
    let (host, mailbox) = fleet.add_stranger(vec![SEED.into()]);
    fleet.set_dns(SEED, host);
    // No fault can interrupt blocking work, so this stages the files as the command would.
    copy_files(fleet, source, host, &Path::new(DATA_DIR).join("restore.tmp"));
    fleet.note(format_args!("* start {host} after an unfinished restore"));
    fleet.world().inject(Fault::Start(host));
    let is_online_empty = fleet.run_until(secs(10), |_| {
        let mailbox = lock(&mailbox);
        mailbox.handles.as_ref().is_some_and(|it| it.reader.is_online() && it.reader.is_empty())
    })?;
    if is_online_empty {
        let what = format!("{host} is online and empty after an unfinished restore");
        return fleet.fail(Rule::NoEmptyStart, what);
    }
    fleet.world().kill(host);
    settle(fleet, rng, None)
}

/// Copies a data directory file by file, so that a node can recognize the copy.
fn copy_files(fleet: &mut Fleet, from: HostId, to: HostId, directory: &Path) {
    let source = fleet.world().volume(from);
    let target = fleet.world().volume(to);
    for path in source.files() {
        if let Ok(name) = path.strip_prefix(DATA_DIR) {
            let bytes = source.read(&path).expect("the file was just listed");
            target.write(directory.join(name), bytes).expect("the volume has no limit");
        }
    }
}
