//! The settings that a seed draws for all of its hosts.

use std::time::Duration;

use mosaik_proto::rng::Rng;

pub(super) const ZONES: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) writers: usize,
    pub(super) readers: usize,
    pub(super) storage: Storage,
    /// True if a host without a data directory keeps its key when it restarts.
    pub(super) has_fixed_keys: bool,
    pub(super) founders: Option<usize>,
    pub(super) discovery: Discovery,
    pub(super) seeds: usize,
    /// The time for which running hosts still get the old address of a seed name that has moved.
    pub(super) dns_ttl: Duration,
    /// True if nodes admit only peers with a ticket.
    pub(super) has_tickets: bool,
    /// True if the writers also open a map to which nobody writes.
    pub(super) has_unused_map: bool,
    pub(super) has_autopilot: bool,
    pub(super) has_secret: bool,
    /// True if the map is declared a cache.
    pub(super) is_cache: bool,
    /// True if the operator declares that the network exists before most seeds start empty.
    pub(super) declares_network: bool,
    /// True if writers declare their zones as failure domains.
    pub(super) has_domains: bool,
    /// False for the modelled transport, which takes less processor time.
    pub(super) speaks_quic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Diskless,
    Durable,
    Mixed,
    /// Three durable servers, and diskless workers.
    Tiered,
}

/// How the nodes find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Discovery {
    /// The first writers are the seeds.
    WriterSeeds,
    /// The seeds are further hosts, which open no map.
    DedicatedSeeds,
    /// An address book lists all nodes, as mDNS does.
    Lan,
    /// The same, and the processes see each other's lock files.
    OneMachine,
}

impl Setup {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let mut setup = Self::without_settings(rng);
        match rng.below(20) {
            0..11 => setup.draw_recommended(rng),
            11..14 => {}
            _ => setup.draw_settings(rng),
        }
        setup
    }

    fn without_settings(rng: &mut Rng) -> Self {
        let writers = pick(rng, &[1, 1, 2, 2, 3, 3, 3, 3, 3, 4, 5, 6, 7, 7, 8, 9, 9]);
        Self {
            writers,
            readers: pick(rng, &[0, 0, 0, 1, 1, 2]),
            storage: Storage::Diskless,
            has_fixed_keys: false,
            founders: None,
            discovery: pick(rng, &[Discovery::Lan, Discovery::OneMachine, Discovery::OneMachine]),
            seeds: 0,
            dns_ttl: Duration::ZERO,
            has_tickets: false,
            has_unused_map: false,
            has_autopilot: true,
            has_secret: false,
            is_cache: false,
            declares_network: false,
            has_domains: false,
            speaks_quic: rng.chance(150_000) || writers <= 2,
        }
    }

    /// A directory, seeds and a secret, and no other setting.
    fn draw_recommended(&mut self, rng: &mut Rng) {
        use Discovery::{DedicatedSeeds, WriterSeeds};
        self.storage = pick(rng, &[Storage::Durable, Storage::Durable, Storage::Tiered]);
        self.discovery = pick(rng, &[WriterSeeds, WriterSeeds, WriterSeeds, DedicatedSeeds]);
        let has_hosts = self.writers >= 3 || self.discovery == DedicatedSeeds;
        self.seeds = if has_hosts && rng.chance(900_000) { 3 } else { 1 };
        self.has_secret = true;
        self.has_unused_map = rng.chance(300_000);
        self.dns_ttl = secs(pick(rng, &[0, 0, 10, 30]));
    }

    fn draw_settings(&mut self, rng: &mut Rng) {
        use Storage::{Diskless, Durable, Mixed};
        let writers = self.writers;
        self.storage = pick(rng, &[Diskless, Diskless, Diskless, Durable, Durable, Mixed]);
        self.has_fixed_keys = rng.chance(400_000);
        // More than three founders would forbid scaling down to three.
        self.founders = (rng.chance(350_000) && writers > 1).then_some((writers / 2 + 1).min(3));
        self.discovery = Discovery::WriterSeeds;
        self.seeds = if rng.chance(650_000) && writers >= 3 { 3 } else { 1 };
        self.has_autopilot = rng.chance(700_000);
        self.has_domains = rng.chance(600_000);
        self.is_cache = rng.chance(300_000);
        self.declares_network = rng.chance(300_000);
        if rng.chance(600_000) {
            self.draw_surroundings(rng);
        }
    }

    fn draw_surroundings(&mut self, rng: &mut Rng) {
        use Discovery::{DedicatedSeeds, Lan, OneMachine, WriterSeeds};
        self.discovery =
            pick(rng, &[WriterSeeds, WriterSeeds, DedicatedSeeds, DedicatedSeeds, Lan, OneMachine]);
        self.has_tickets = rng.chance(if self.discovery == Lan { 700_000 } else { 250_000 });
        self.has_unused_map = rng.chance(400_000);
        self.dns_ttl = secs(pick(rng, &[0, 10, 30]));
        // The episodes for these settings add hosts, and the cost grows with their square.
        self.writers = self.writers.min(6);
        if rng.chance(400_000) {
            self.storage = Storage::Tiered;
        }
        match self.discovery {
            WriterSeeds => {}
            DedicatedSeeds => self.seeds = pick(rng, &[1, 3]),
            Lan => self.seeds = 0,
            OneMachine => {
                self.seeds = 0;
                self.storage = Storage::Diskless;
                self.has_domains = false;
                // With autopilot, a fourth process gets no vote.
                self.writers = pick(rng, &[3, 3, self.writers]);
                // Either would hold back the recovery of a lone survivor.
                self.readers = 0;
                self.founders = None;
            }
        }
    }

    pub(super) const fn has_mixed_storage(&self) -> bool {
        matches!(self.storage, Storage::Mixed | Storage::Tiered)
    }

    /// Returns the number of writers below which seeds or founders would be missing.
    pub(super) fn fewest_writers(&self) -> usize {
        let seeds = if self.discovery == Discovery::WriterSeeds { self.seeds } else { 0 };
        seeds.max(self.founders.unwrap_or(1))
    }
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.below(items.len() as u64) as usize]
}

/// Draws between one and `most` of the items.
pub(super) fn some_of<T: Copy>(rng: &mut Rng, items: &[T], most: usize) -> Vec<T> {
    let mut items = items.to_vec();
    rng.shuffle(&mut items);
    items.truncate(1 + rng.below(most.max(1) as u64) as usize);
    items
}

pub(super) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
