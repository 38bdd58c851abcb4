//! Checks what replicas of an eventual collection report against what all of them really did.
//!
//! Each oracle checks a definition in `docs/spec/signals.md`.

use mosaik_proto::{
    Digest, PeerId,
    eventual::{Dot, Status, Vector},
    ids::GroupId,
    internal::sorted::{SortedMap, SortedSet},
    node::Action,
    time::Instant,
    wire,
};

use super::World;
use crate::{
    checkers::signals::explain,
    net::{HostId, Process},
};

/// The id of the world's collection.
pub(super) const ID: GroupId = Digest::from_bytes([0xe7; 32]);
/// With more members than this, a joining replica relies on a neighbour for the others (EVT-23).
const ASKED_MEMBERS: usize = 32;
/// The kind of the frame that announces writes (EVT-14).
const HAVE: u8 = 50;

/// The history of all replicas of a world.
#[derive(Debug, Default)]
pub(super) struct Lives {
    all: SortedMap<Process, Life>,
    /// All that was ever synced to each host's disk, as far as an oracle has needed to know.
    synced: SortedMap<HostId, Vector>,
    /// True while there are no faults, so that every member is reachable.
    calm: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    #[default]
    Loading,
    Loaded,
    Joined,
}

/// What one process's replica has done.
#[derive(Debug, Default)]
struct Life {
    durable: bool,
    /// The writes that it has, or is loading.
    seen: Vector,
    /// What the other open replicas had when it was opened.
    others: SortedMap<Process, Vector>,
    /// The members in its catalog when it first had a neighbour.
    listed: Option<SortedSet<HostId>>,
    progress: Progress,
    last_step: Instant,
    closing: Option<Instant>,
    not_handed_over: u64,
    /// The neighbours after its latest step.
    neighbours: Vec<PeerId>,
    /// Once it has closed: all that it can have merged in that step, whose result is not visible.
    at_most: Vector,
}

impl World {
    /// Declares that no member is unreachable from now on, and that none may leave writes behind.
    pub const fn expect_calm_replicas(&mut self) {
        self.replicas.lives.calm = true;
    }

    /// Records a replica that is about to be opened with these writes on its disk.
    pub(super) fn note_replica_opened(&mut self, process: Process, durable: bool, seen: Vector) {
        let open = self.replicas.lives.all.iter().filter(|(other, _)| self.is_open(**other));
        let others = open.map(|(other, life)| (*other, life.seen.clone())).collect();
        let life = Life { durable, seen, others, ..Life::default() };
        self.replicas.lives.all.insert(process, life);
    }

    pub(super) fn note_replica_closing(&mut self, process: Process) {
        if let Some(life) = self.replicas.lives.all.get_mut(&process) {
            life.closing.get_or_insert(self.now);
        }
    }

    pub(super) fn note_not_handed_over(&mut self, process: Process, writes: u64) {
        self.replicas.lives.all.entry(process).or_default().not_handed_over = writes;
    }

    pub(super) fn note_replica_closed(&mut self, process: Process) {
        let all = &self.replicas.lives.all;
        let is_source =
            |of: &Process| *of == process || all[&process].neighbours.contains(&self.peer(of.host));
        let sources = all.iter().filter(|(of, _)| is_source(of));
        let at_most = sources.flat_map(|(_, it)| it.seen.iter().chain(it.at_most.iter())).collect();
        let stored = self.stored_writes(process.host);
        let life = self.replicas.lives.all.entry(process).or_default();
        life.at_most = at_most;
        if life.durable {
            // The replica is gone, but its records show what it has merged in its last step.
            stored.iter().for_each(|dot| life.seen.raise(dot));
        }
    }

    /// Records what a replica in memory has merged in the step in which it closed. Only its
    /// announcement shows that, and it counts only for writes that a neighbour could supply.
    pub(super) fn note_last_announcement(&mut self, process: Process, action: &Action) {
        if let Some(life) = self.replicas.lives.all.get_mut(&process)
            && !life.durable
            && !life.at_most.is_empty()
            && let Action::Write { head, body, .. } = action
            && head.as_slice().first() == Some(&HAVE)
            && let Ok((rows, _)) = wire::decode::<(Vec<Dot>, Option<(u64, u64)>)>(body)
        {
            for dot in rows.into_iter().filter(|dot| life.at_most.contains(*dot)) {
                life.seen.raise(dot);
            }
        }
    }

    /// Records what is on a host's disk now.
    pub(super) fn note_disk(&mut self, host: HostId) {
        let on_disk = self.image(host).load().map(|state| state.content().seen().clone());
        let synced = self.replicas.lives.synced.entry(host).or_default();
        on_disk.iter().flat_map(Vector::iter).for_each(|dot| synced.raise(dot));
    }

    /// Checks the status of a replica after one of its steps.
    pub(super) fn check_replica_status(&mut self, process: Process) -> Result<(), String> {
        let Some(replica) = self.replica(process.host) else { return Ok(()) };
        let (status, seen) = (replica.status(), replica.content().seen().clone());
        let is_first = self.replicas.lives.all[&process].listed.is_none();
        let listed = (is_first && !status.neighbours.is_empty()).then(|| self.listed(process.host));
        let life = self.replicas.lives.all.entry(process).or_default();
        life.last_step = self.now;
        life.neighbours = status.neighbours.iter().map(|it| it.peer).collect();
        life.listed = life.listed.take().or(listed);
        if !status.loaded {
            return Ok(());
        }
        let had = std::mem::replace(&mut life.seen, seen.clone());
        let joins = status.joined && life.progress < Progress::Joined;
        life.progress = life.progress.max(if joins { Progress::Joined } else { Progress::Loaded });
        explain("loaded", || {
            contains_all(&seen, &had).map_err(|dot| format!("it has lost {dot}"))
        })?;
        if joins {
            explain("synced", || self.check_joined(process))?;
        }
        self.check_neighbours(&status)
    }

    /// `synced`: the replica has what each reachable member had when it was opened.
    fn check_joined(&self, process: Process) -> Result<(), String> {
        let Lives { all, calm, .. } = &self.replicas.lives;
        let (life, still_listed) = (&all[&process], self.listed(process.host));
        let is_connected = |other: Process| {
            let paths = self.hosts[process.host.0].running.as_ref().map(|it| it.node.paths());
            self.hosts.len() <= ASKED_MEMBERS
                && self.is_open(other)
                && life.listed.as_ref().is_some_and(|listed| listed.contains(&other.host))
                && still_listed.contains(&other.host)
                && paths.is_some_and(|paths| paths.get(&self.peer(other.host)).is_some())
        };
        let mut reachable = life.others.iter().filter(|(other, _)| *calm || is_connected(**other));
        reachable.try_for_each(|(other, had)| {
            contains_all(&life.seen, had)
                .map_err(|dot| format!("it lacks {dot}, which {} had", other.host))
        })
    }

    /// `replicated` and `persisted`: each neighbour has merged and synced what is shown for it.
    fn check_neighbours(&mut self, status: &Status) -> Result<(), String> {
        for neighbour in &status.neighbours {
            let host = self.hosts().find(|host| self.peer(*host) == neighbour.peer);
            let host = host.ok_or("a neighbour is not a host")?;
            // A channel outlives the process at its other end.
            let lives = || self.replicas.lives.all.iter().filter(|(of, _)| of.host == host);
            explain("replicated", || {
                let merged = lives().any(|(_, life)| {
                    [&life.seen, &life.at_most].iter().any(|it| it.covers(&neighbour.has))
                });
                merged.then_some(()).ok_or_else(|| format!("{host} never had {:?}", neighbour.has))
            })?;
            if self.check_synced(host, &neighbour.persisted).is_err() {
                self.note_disk(host);
                explain("persisted", || self.check_synced(host, &neighbour.persisted))?;
            }
        }
        Ok(())
    }

    fn check_synced(&self, host: HostId, shown: &Vector) -> Result<(), String> {
        let synced = self.replicas.lives.synced.get(&host).cloned().unwrap_or_default();
        contains_all(&synced, shown).map_err(|dot| format!("{dot} was never on the disk of {host}"))
    }

    /// `closed`: all but the reported writes are on a member that has storage, or was not leaving.
    pub(super) fn check_replica_closed(&self, process: Process) -> Result<(), String> {
        let Lives { all, calm, .. } = &self.replicas.lives;
        let life = &all[&process];
        if life.progress == Progress::Loading {
            // It has shown no write, and those on its disk stay there.
            return Ok(());
        }
        let keeps = |other: &Life| {
            let stayed = Some(other.last_step) >= life.closing
                && other.closing.is_none_or(|at| Some(at) > life.closing);
            other.durable || stayed
        };
        let keepers = all.iter().filter(|(of, other)| of.host != process.host && keeps(other));
        let kept: Vector = keepers.flat_map(|(_, other)| other.seen.iter()).collect();
        let left: u64 =
            life.seen.iter().map(|top| top.counter.saturating_sub(kept.get(top.replica))).sum();
        explain("closed", || match life.not_handed_over {
            reported if reported < left => Err(format!("it reported {reported} of {left} writes")),
            reported @ 1.. if *calm => Err(format!("it left {reported} writes without any fault")),
            _ => Ok(()),
        })
    }

    fn is_open(&self, process: Process) -> bool {
        self.hosts[process.host.0].process() == process && self.replica(process.host).is_some()
    }

    /// Returns the hosts whose records in this host's catalog list the collection.
    fn listed(&self, host: HostId) -> SortedSet<HostId> {
        let catalog = self.hosts[host.0].running.as_ref().map(|running| running.node.catalog());
        let lists = |other: &HostId| {
            catalog
                .and_then(|it| it.get(&self.peer(*other)))
                .is_some_and(|it| it.groups().contains(&ID))
        };
        self.hosts().filter(lists).collect()
    }
}

/// Fails with a write of `needed` that `seen` lacks.
fn contains_all(seen: &Vector, needed: &Vector) -> Result<(), Dot> {
    needed.iter().find(|dot| !seen.contains(*dot)).map_or(Ok(()), Err)
}
