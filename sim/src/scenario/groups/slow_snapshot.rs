//! Makes a member restart in a quiet group and fetch a snapshot over a link on which that takes
//! minutes. The snapshot is older than the last write.

use std::time::Duration;

use mosaik_proto::{groups::Outcome, ids::GroupId, rng::Rng};

use super::{FRESH, pick, writers};
use crate::{Answer, Fault, Op, Slowdown, World, failure::Failure, net::HostId, swarm::millis};

/// The number of bytes that are added to the snapshot.
const BALLAST: usize = 512 * 1024;
/// The rate of the link in bytes per second.
const RATE: u64 = 4 * 1024;
/// The time for the snapshot and for the longest log that can follow it.
const CATCH_UP: Duration = Duration::from_secs(900);
/// The maximum padding of the commands that fill the log.
const PADDING: u64 = 20_000;

/// Runs the fault in a healthy group whose clients have stopped. Returns false if the group takes
/// no snapshots or cannot lose a voter.
pub(super) fn run(world: &mut World, group: GroupId, rng: &mut Rng) -> Result<bool, Failure> {
    let hosts: Vec<_> = world.hosts().collect();
    let Some(late) = pick(rng, &hosts) else { return Ok(false) };
    let writer = writers(world, group).into_iter().find(|host| *host != late);
    let Some(writer) = writer else { return Ok(false) };
    let Some(size) = world.snapshot_after(writer, group) else { return Ok(false) };
    if world.group_status(writer, group).is_none_or(|status| status.tolerates == 0) {
        return Ok(false);
    }
    world.inject(Fault::Crash(late));
    world.inflate(BALLAST, PADDING);
    // The average command has half of the padding. The log must pass the limit and its tail.
    for _ in 0..size * 3 / PADDING + 4 {
        write(world, writer, group)?;
    }
    world.run_for(millis(rng, 100, 12_000))?;
    world.inflate(BALLAST, 0);
    write(world, writer, group)?;
    let period = world.now()..world.now() + CATCH_UP;
    world.slow_down(late, Slowdown::SlowLink(RATE), period.clone());
    world.inject(Fault::Start(late));
    world.stop_clients();
    while world.group_serves(group).is_err() && world.now() < period.end {
        world.ask_redundant(writer, group);
        world.run_for(millis(rng, 1_000, 10_000))?;
    }
    world.group_serves(group).map_err(|what| {
        Failure::Liveness(format!("{CATCH_UP:?} after a restart on a slow link: {what}"))
    })?;
    world.nothing_is_lost(group).map_err(|what| Failure::Lost { commands: 1, what })?;
    Ok(true)
}

fn write(world: &mut World, host: HostId, group: GroupId) -> Result<(), Failure> {
    let command = world.execute_command(host, group, 0, Op::Put(0));
    let limit = world.now() + FRESH;
    let is_committed = |world: &World| match command.and_then(|command| world.answer(command)) {
        Some(Answer::Command(Outcome::Committed { .. })) => Ok(()),
        other => Err(format!("a write on {host} while one member is down: {other:?}")),
    };
    world.run_until_holds(limit, is_committed).map(drop)
}
