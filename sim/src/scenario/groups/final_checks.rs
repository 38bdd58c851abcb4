//! Checks after the faults: the group serves again, and nothing is lost.

use mosaik_proto::{ids::GroupId, raft::Lineage, time::Instant};

use super::{FRESH, Losses, RECOVERY_TIMEOUT, operator::Operator, writers};
use crate::{checkers::groups::Judged, failure::Failure, host::Op, world::World};

/// The result of the checks.
#[derive(Debug)]
pub(super) struct End {
    pub(super) served: Instant,
    pub(super) judged: Judged,
    pub(super) losses: Losses,
    pub(super) operator: bool,
}

pub(super) fn end(world: &mut World, group: GroupId, strict: bool) -> Result<End, Failure> {
    let (served, operator) = serve(world, group)?;
    fresh(world, group)?;
    world.stop_clients();
    let limit = world.now() + FRESH;
    world.run_until_holds(limit, |world| {
        world.group_serves(group)?;
        match world.clients_waiting(group) {
            0 => Ok(()),
            waiting => Err(format!("{waiting} clients have no answer")),
        }
    })?;
    redundant(world, group)?;
    // The check stops at the first lost command.
    world.nothing_is_lost(group).map_err(|what| Failure::Lost { commands: 1, what })?;
    let lineage =
        lineage(world, group).ok_or_else(|| Failure::safety("no member has a lineage"))?;
    let losses = losses(world, group, &operator)?;
    let operator = operator.asked > 0;
    if strict && (losses != Losses::default() || operator) {
        let what = format!(
            "strict mode forbids losses and operator actions: {losses:?}; operator: {operator}"
        );
        return Err(Failure::Safety(what));
    }
    let checkers = &world.checkers().groups;
    let judged = if checkers.is_fork(lineage) {
        Judged::default()
    } else {
        checkers.history.judge(group, lineage).map_err(Failure::Safety)?
    };
    Ok(End { served, judged, losses, operator })
}

/// Checks that all members are online in one lineage. They may lag, since clients still write.
fn online(world: &World, group: GroupId) -> Result<(), String> {
    let mut lineage = None;
    for host in world.hosts() {
        if world.is_ending(host) || !world.is_running(host) {
            // A host that is about to start again loses the requests that it gets before, and lacks
            // its votes.
            return Err(format!("{host} is about to start"));
        }
        let status = world.group_status(host, group);
        let status = status.ok_or_else(|| format!("{host} is not a member of the group"))?;
        if !status.online {
            return Err(format!("{host} is not online: {:?}", status.blocked));
        }
        if *lineage.get_or_insert(status.lineage) != status.lineage {
            return Err(format!("{host} is in a different lineage"));
        }
    }
    Ok(())
}

/// Executes a new command on every voting member and waits until all members apply them.
fn fresh(world: &mut World, group: GroupId) -> Result<(), Failure> {
    let limit = world.now() + FRESH;
    let mut commands = Vec::new();
    for host in writers(world, group) {
        let command = world.execute_command(host, group, 0, Op::Put(u64::MAX - host.0 as u64));
        let command =
            command.ok_or_else(|| Failure::Liveness(format!("{host} does not accept commands")))?;
        commands.push(command);
    }
    world.run_until_holds(limit, |world| {
        for host in world.hosts().filter(|host| world.is_running(*host)) {
            if let Some(missing) = commands.iter().find(|one| !world.group_has(host, group, **one))
            {
                return Err(format!("{host} has not applied the fresh command {missing}"));
            }
        }
        Ok(())
    })?;
    Ok(())
}

/// Waits until every member tolerates as many failures as its voters allow, and confirms that.
fn redundant(world: &mut World, group: GroupId) -> Result<(), Failure> {
    let limit = world.now() + FRESH;
    for host in world.hosts() {
        let mut most = 0;
        world.run_until_holds(limit, |world| {
            let status = world.group_status(host, group).ok_or("a member has no status")?;
            let (voters, tolerates) = (status.voters.len(), status.tolerates);
            most = voters.saturating_sub(1) / 2;
            let few = format!("{host} tolerates {tolerates} failures of {voters} voters");
            if tolerates == most { Ok(()) } else { Err(few) }
        })?;
        if most == 0 {
            continue;
        }
        loop {
            let request = world.ask_redundant(host, group);
            let reply = |world: &World| world.group_reply(host, request).ok_or("no reply");
            world.run_until_holds(limit, |world| Ok(reply(world).map(drop)?))?;
            match reply(world) {
                Ok(Ok(())) => break,
                _ if world.now() < limit => {}
                reply => return Err(Failure::Liveness(format!("{host}, redundant: {reply:?}"))),
            }
        }
    }
    world.run_until_holds(limit, |world| world.group_serves(group)).map(drop)
}

fn lineage(world: &World, group: GroupId) -> Option<Lineage> {
    world.hosts().find_map(|host| world.group_status(host, group)?.lineage)
}

/// Counts acknowledged commands that were lost with an abandoned lineage. A loss is permitted if
/// the group is a cache (GRP-19), if the only voter was in memory and has crashed, or if an operator
/// abandoned the lineage (GRP-14, GRP-17).
fn losses(world: &World, group: GroupId, operator: &Operator) -> Result<Losses, Failure> {
    let checkers = &world.checkers().groups;
    let member = world.hosts().find(|host| world.group_status(*host, group).is_some());
    let member = member.ok_or_else(|| Failure::safety("no member reports a status"))?;
    let lineage = world.group_status(member, group).and_then(|status| status.lineage);
    let mut losses = Losses::default();
    let mut unexcused = (0, String::new());
    for other in checkers.lineages().into_iter().filter(|other| Some(*other) != lineage) {
        let has = |command| world.group_has(member, group, command);
        let lost = checkers.in_force(other).filter(|(command, _)| !has(*command)).count() as u64;
        if world.is_cache(group) || checkers.ends_with_its_process(other) {
            losses.superseded += lost;
        } else if operator.gave_up(other) {
            losses.given_up += lost;
        } else if lost > 0 {
            let what = format!("{other:?} was neither a cache nor given up");
            unexcused = (unexcused.0 + lost, what);
        }
    }
    match unexcused {
        (0, _) => Ok(losses),
        (commands, what) => Err(Failure::Lost { commands, what }),
    }
}

/// Waits until all members are online in one lineage. If the group cannot recover by itself, a
/// simulated operator intervenes, repeatedly if necessary.
fn serve(world: &mut World, group: GroupId) -> Result<(Instant, Operator), Failure> {
    let limit = world.now() + RECOVERY_TIMEOUT;
    let mut operator = Operator::default();
    let mut timeout = RECOVERY_TIMEOUT / 4;
    loop {
        let until = limit.min(world.now() + timeout);
        match world.run_until_holds(until, |world| online(world, group)) {
            Ok(served) => return Ok((served, operator)),
            Err(Failure::Liveness(_)) if world.now() < limit => operator.round(world, group),
            Err(other) => return Err(other),
        }
        timeout = RECOVERY_TIMEOUT / 8;
    }
}
