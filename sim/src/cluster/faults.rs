//! Begins and ends the incidents of a cluster at their times.

use std::time::Duration;

use mosaik_proto::time::Instant;

use super::{
    environment::Factor,
    hosts::Hosts,
    incident::{Incident, Kind},
    members::Members,
    role::Role,
    shared::Shared,
};
use crate::{
    disk::DiskError,
    executor::World,
    net::HostId,
    swarm::{both_ways, one_way},
    world::{DiskFault, Fault},
};

/// A freeze or stall is prolonged by this much at a time, so that it can end early.
const PAUSE_STEP: Duration = Duration::from_millis(100);

pub(super) struct Faults {
    shared: Shared,
    pending: Vec<(Instant, Incident)>,
    active: Vec<Active>,
    /// The capacities of the volumes that were shrunk.
    capacities: Vec<(HostId, u64)>,
    /// The time at which an incident last ended.
    last_end: Option<Instant>,
}

/// What incidents act on.
pub(super) struct Site<'a> {
    pub(super) world: &'a mut World,
    pub(super) hosts: &'a mut Hosts,
    pub(super) members: &'a Members,
}

struct Active {
    kind: Kind,
    host: HostId,
    /// `None` while the incident lasts until it is ended.
    until: Option<Instant>,
    /// The paths that it has cut.
    paths: Vec<(HostId, HostId)>,
}

impl Faults {
    pub(super) const fn new(shared: Shared) -> Self {
        Self {
            shared,
            pending: Vec::new(),
            active: Vec::new(),
            capacities: Vec::new(),
            last_end: None,
        }
    }

    pub(super) fn schedule(&mut self, now: Instant, incident: Incident) {
        self.pending.push((now + incident.delay, incident));
    }

    /// Ends and begins the incidents that are due. Returns those that began, with their hosts.
    pub(super) fn advance(&mut self, site: &mut Site<'_>) -> Vec<(Kind, HostId)> {
        let now = site.world.now();
        self.end(site, |active| active.until.is_some_and(|until| until <= now));
        let due: Vec<_> = self.pending.extract_if(.., |(at, _)| *at <= now).collect();
        let mut begun = Vec::new();
        for (_, Incident { kind, member, duration, .. }) in due {
            let host = site.members.all()[member];
            if kind == Kind::Blackout {
                for host in site.members.all() {
                    self.begin(site, Kind::PowerLoss, host, duration);
                }
            } else {
                self.begin(site, kind, host, duration);
            }
            begun.push((kind, host));
        }
        for Active { kind, host, .. } in &self.active {
            if *kind == Kind::Freeze {
                site.world.inject(Fault::Freeze(*host, PAUSE_STEP));
                self.shared.lock().frozen_until.insert(*host, now + PAUSE_STEP);
            } else if *kind == Kind::Stall {
                site.world.stall_node(*host, PAUSE_STEP);
            }
        }
        begun
    }

    /// Keeps the incidents of a host from ending by themselves.
    pub(super) fn prolong(&mut self, host: HostId) {
        for active in &mut self.active {
            if active.host == host && !active.kind.is_global() {
                active.until = None;
            }
        }
    }

    /// Ends all incidents except the prolonged ones.
    pub(super) fn heal_others(&mut self, site: &mut Site<'_>) {
        self.pending.clear();
        self.end(site, |active| active.until.is_some());
    }

    pub(super) fn heal_all(&mut self, site: &mut Site<'_>) {
        self.pending.clear();
        self.end(site, |_| true);
    }

    /// Returns true if the volumes were small.
    pub(super) fn enlarge_volumes(&mut self, world: &World) -> bool {
        let shrunk = std::mem::take(&mut self.capacities);
        self.shared.lock().is_cramped = false;
        for (host, _) in &shrunk {
            self.restore_capacity(world, *host);
        }
        !shrunk.is_empty()
    }

    /// Returns the capacity of a host's volume, if that is small.
    pub(super) fn small_capacity(&self, host: HostId) -> Option<u64> {
        self.capacities.iter().find(|(shrunk, _)| *shrunk == host).map(|(_, bytes)| *bytes)
    }

    /// Returns the time at which the last planned incident ends, or has ended.
    pub(super) fn calm_at(&self) -> Instant {
        let pending = self.pending.iter().map(|(at, incident)| *at + incident.duration);
        let active = self.active.iter().filter_map(|active| active.until);
        pending.chain(active).chain(self.last_end).max().unwrap_or(Instant::ZERO)
    }

    /// Returns true if an incident is in effect now, or was at some moment from `since` on.
    pub(super) fn had_incidents(&self, since: Instant) -> bool {
        !self.active.is_empty() || self.last_end >= Some(since)
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the factors that have an effect now.
    pub(super) fn factors(&self) -> impl Iterator<Item = Factor> {
        let small = (!self.capacities.is_empty()).then_some(Factor::SmallVolumes);
        self.active.iter().map(|active| active.kind.factor()).chain(small)
    }

    /// Returns the kinds of the incidents that affect a host now.
    pub(super) fn of(&self, host: HostId) -> impl Iterator<Item = Kind> {
        self.active.iter().filter(move |active| active.host == host).map(|active| active.kind)
    }

    fn begin(&mut self, site: &mut Site<'_>, kind: Kind, host: HostId, duration: Duration) {
        let Site { world, hosts, members } = site;
        let paths = paths(kind, host, world, members);
        self.shared.lock().ledger.disruptions += 1;
        match kind {
            Kind::PacketLoss { percent } => world.inject(Fault::Loss(percent * 10_000)),
            Kind::ResetConnections => {
                for other in members.all().into_iter().filter(|other| *other != host) {
                    world.inject(Fault::Reset(host, other));
                }
            }
            Kind::Kill => world.kill(host),
            Kind::PowerLoss => hosts.set_power(world, host, false),
            Kind::ClockJump { ms } => world.inject(Fault::Jump(host, ms)),
            Kind::DiskErrors => world.inject(Fault::Disk(host, DiskFault::Fail(DiskError::Io))),
            Kind::FillVolume => {
                let volume = world.volume(host);
                volume.set_capacity(Some(volume.used()));
            }
            Kind::ShrinkVolumes { kib } => self.shrink_volumes(world, hosts, members, kib << 10),
            Kind::IssuerDown => drop(self.shared.lock().without_issuer.insert(host)),
            _ if !paths.is_empty() => world.inject(Fault::Cut(paths.clone())),
            _ => {}
        }
        self.active.push(Active { kind, host, until: Some(world.now() + duration), paths });
    }

    /// All servers get volumes of one size, as the manual advises.
    fn shrink_volumes(&mut self, world: &World, hosts: &Hosts, members: &Members, free: u64) {
        let servers = members.all().into_iter().filter(|host| hosts.role(*host) == Role::Server);
        let servers: Vec<_> = servers.collect();
        let used = servers.iter().map(|host| world.volume(*host).used()).max().unwrap_or(0);
        self.capacities = servers.iter().map(|host| (*host, used + free)).collect();
        self.shared.lock().is_cramped = true;
        for host in servers {
            self.restore_capacity(world, host);
        }
    }

    fn end(&mut self, site: &mut Site<'_>, is_over: impl Fn(&Active) -> bool) {
        let ended: Vec<_> = self.active.extract_if(.., |active| is_over(active)).collect();
        let Site { world, hosts, .. } = site;
        for Active { kind, host, paths, .. } in ended {
            self.last_end = Some(world.now());
            match kind {
                _ if !paths.is_empty() => world.inject(Fault::Mend(paths)),
                Kind::ClockJump { ms } => world.inject(Fault::Jump(host, -ms)),
                Kind::PacketLoss { .. } => world.inject(Fault::Loss(0)),
                // Another incident of this kind continues.
                _ if self.of(host).any(|other| other == kind) => {}
                Kind::PowerLoss => hosts.set_power(world, host, true),
                Kind::DiskErrors => world.inject(Fault::Disk(host, DiskFault::Mend)),
                Kind::FillVolume => self.restore_capacity(world, host),
                Kind::IssuerDown => drop(self.shared.lock().without_issuer.remove(&host)),
                _ => {}
            }
        }
    }

    /// Gives a volume its own capacity, unless another program keeps it full.
    fn restore_capacity(&self, world: &World, host: HostId) {
        if self.of(host).all(|kind| kind != Kind::FillVolume) {
            world.volume(host).set_capacity(self.small_capacity(host));
        }
    }
}

/// Returns the paths that an incident cuts.
fn paths(kind: Kind, host: HostId, world: &World, members: &Members) -> Vec<(HostId, HostId)> {
    let mut others: Vec<_> = match kind {
        Kind::Isolate | Kind::Mute | Kind::Deafen => world.hosts().collect(),
        Kind::CutFromServers => members.servers.clone(),
        Kind::CutPair => {
            let all = members.all();
            all.iter().cycle().skip_while(|other| **other != host).take(2).copied().collect()
        }
        _ => Vec::new(),
    };
    others.retain(|other| *other != host);
    match kind {
        Kind::Mute => one_way(&[host], &others),
        Kind::Deafen => one_way(&others, &[host]),
        _ => both_ways(&[host], &others),
    }
}
