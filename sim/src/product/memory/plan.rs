//! The members and the steps that a seed draws.

use std::ops::Range;

use mosaik_proto::rng::Rng;

/// The first members, which are durable writers.
pub(super) const SERVERS: usize = 3;
pub(super) const VALUE_BYTES: u64 = 50_000;
/// The values of all keys exceed most limits.
pub(super) const KEYS: u64 = 160;
/// The limit of a reader whose program has taken nearly all memory. It need never catch up.
pub(super) const STARVED_LIMIT: u64 = 4 * VALUE_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Raft,
    Eventual,
}

/// The role and the limit of a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Profile {
    pub(super) is_durable: bool,
    pub(super) writes: bool,
    pub(super) limit: Option<u64>,
}

#[derive(Debug)]
pub(super) enum Step {
    /// The members share out the keys, and write at the same time.
    Write {
        members: [usize; 2],
        keys: Range<u64>,
    },
    Remove {
        member: usize,
        keys: Range<u64>,
    },
    Start(usize),
    Crash(usize),
    /// A member is cut off, both sides write, and it returns over a slow link.
    Partition {
        member: usize,
        keys: Range<u64>,
        other: usize,
        other_keys: Range<u64>,
        /// True if the member loses power before it can have synchronized.
        is_interrupted: bool,
    },
}

impl Profile {
    pub(super) fn draw_all(rng: &mut Rng) -> Vec<Self> {
        let has_large_servers = rng.chance(400_000);
        let mut profiles = Vec::new();
        for _ in 0..SERVERS {
            let is_limited = !has_large_servers && rng.chance(700_000);
            let limit = is_limited.then(|| (4 + rng.below(9)) << 20);
            profiles.push(Self { is_durable: true, writes: true, limit });
        }
        for _ in 0..=rng.below(3) {
            let is_durable = rng.chance(300_000);
            let writes = rng.chance(500_000);
            let limit = (2 + rng.below(6)) << 20;
            let is_starved = !is_durable && !writes && rng.chance(300_000);
            let limit = Some(if is_starved { STARVED_LIMIT } else { limit });
            profiles.push(Self { is_durable, writes, limit });
        }
        profiles
    }
}

impl Step {
    pub(super) fn draw(rng: &mut Rng, profiles: &[Profile]) -> Self {
        let writers = Vec::from_iter((0..profiles.len()).filter(|at| profiles[*at].writes));
        let [member, other] = [(); 2].map(|()| writers[rng.below(writers.len() as u64) as usize]);
        let any = rng.below(profiles.len() as u64) as usize;
        let keys = draw_keys(rng);
        match rng.below(12) {
            0..4 => Self::Write { members: [member, other], keys },
            4 => Self::Remove { member, keys },
            5..7 => Self::Start(SERVERS + any % (profiles.len() - SERVERS)),
            7..9 => Self::Crash(any),
            _ => {
                let other_keys = draw_keys(rng);
                let is_interrupted = rng.chance(500_000);
                Self::Partition { member, keys, other, other_keys, is_interrupted }
            }
        }
    }
}

/// Half of the ranges begin with the same keys, so that values are overwritten.
fn draw_keys(rng: &mut Rng) -> Range<u64> {
    let first = if rng.chance(500_000) { 0 } else { rng.below(KEYS / 2) };
    first..first + KEYS / 4 + rng.below(KEYS / 4)
}
