//! What a seed draws for the loaders.

use std::time::Duration;

use mosaik_proto::rng::Rng;

use crate::{
    clock::millis,
    product::{
        pick,
        servers::{Incident, IncidentKind, SERVERS},
    },
};

pub(super) const VECTORS: usize = 2;

#[derive(Debug)]
pub(super) struct Round {
    pub(super) number: usize,
    pub(super) incident: Option<Incident>,
    /// The deadline of most writes. Without one, only a long incident makes a write fail.
    deadline: Option<Duration>,
    /// The chance per million that a write is one that the state machine refuses.
    invalid_ppm: u32,
    pub(super) tasks: usize,
    pub(super) habits: Vec<Habit>,
    /// The seed of the tasks' steps, which are too many to list in a plan.
    pub(super) steps: u64,
}

/// What a task does with the future of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    Await,
    Drop,
    /// Keeps it without polling it, and awaits or drops it after further writes.
    Keep,
    /// Polls it once, and drops it.
    Cancel,
    BestEffort,
    Batch,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) handle: Handle,
    /// False for an insertion beyond the end of the vector.
    pub(super) is_valid: bool,
    pub(super) deadline: Option<Duration>,
}

/// The fresh handles of a vector count as one, because each inherits the failures of those before
/// it (GRP-144).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handle {
    pub(super) vector: usize,
    /// True if it is opened for one write. Otherwise all tasks share it.
    pub(super) is_fresh: bool,
}

impl Round {
    pub(super) fn draw(number: usize, rng: &mut Rng) -> Self {
        let incident = rng.chance(700_000).then(|| draw_incident(rng));
        let deadline = (incident.is_some() && rng.chance(800_000)).then(|| millis(rng, 50, 1_500));
        let mut habits =
            vec![Habit::Drop, Habit::Keep, Habit::Cancel, Habit::BestEffort, Habit::Batch];
        habits.retain(|_| rng.chance(650_000));
        habits.push(Habit::Await);
        Self {
            number,
            incident,
            deadline,
            invalid_ppm: pick(rng, &[0, 30_000, 200_000]),
            tasks: 1 + rng.below(3) as usize,
            habits,
            steps: rng.next_u64(),
        }
    }

    pub(super) fn draw_write(&self, rng: &mut Rng) -> Write {
        let vector = rng.below(VECTORS as u64) as usize;
        Write {
            handle: Handle { vector, is_fresh: rng.chance(300_000) },
            is_valid: !rng.chance(self.invalid_ppm),
            deadline: self.deadline.filter(|_| rng.chance(900_000)),
        }
    }
}

impl Write {
    /// Returns a write that only an incident or an earlier failure can fail.
    pub(super) const fn plain(handle: Handle) -> Self {
        Self { handle, is_valid: true, deadline: None }
    }
}

fn draw_incident(rng: &mut Rng) -> Incident {
    use IncidentKind::{Blackout, Crash, Isolation, LostResponses, Minority, Restart};

    Incident {
        kind: pick(rng, &[Crash, Restart, Blackout, Isolation, Minority, LostResponses]),
        server: rng.chance(300_000).then(|| rng.below(SERVERS as u64) as usize),
        after: millis(rng, 0, 800),
        // The long ones outlast the default `command_timeout`.
        lasts: if rng.chance(200_000) {
            millis(rng, 31_000, 40_000)
        } else {
            millis(rng, 300, 5_000)
        },
    }
}
