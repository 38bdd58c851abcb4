//! The snapshot of a [`Queue`] (QUE-01, QUE-23).

use alloc::vec::Vec;
use core::num::NonZeroU8;

use super::{
    Queue,
    jobs::Jobs,
    leases::Leases,
    workers::{Worker, Workers},
};
use crate::collections::{Decoder, Encoder, RestoreError, State, Table, checksum::hash};

/// The first byte of the snapshot of a gated queue. Any other has the tag of an `Option` there.
const GATED: u8 = 2;

impl State for Queue {
    /// Returns an upper estimate of the size of a snapshot, in constant time.
    fn bytes(&self) -> u64 {
        self.jobs.encoded_bytes() + self.leases.table.bytes()
    }

    /// Returns a checksum of the state, in constant time. It is 0 for a queue that was never used,
    /// but not for one that was drained (QUE-08).
    fn digest(&self) -> u64 {
        let head = hash([self.name(), &self.last_id.to_le_bytes(), &self.last_token.to_le_bytes()]);
        let head = if self.name.is_some() || self.last_id > 0 { head } else { 0 };
        let gate = u64::from(self.is_gated) + u64::from(self.is_paused);
        let parts = [self.jobs.digest(), self.workers.digest(), self.leases.table.digest(), gate];
        parts.into_iter().fold(head, u64::wrapping_add)
    }

    /// Returns a snapshot in pieces. This copies the workers, but no jobs.
    fn encoder(&self) -> Encoder {
        let workers: Vec<_> = self.workers.iter().map(|(id, worker)| (id, *worker)).collect();
        let limits: Vec<_> = workers.iter().map(|(_, worker)| worker.max_crashes).collect();
        let head = (self.name.clone(), self.last_id, self.last_token, workers);
        let head = if self.is_gated {
            Encoder::of((GATED, head, self.is_paused, limits))
        } else {
            Encoder::of(head)
        };
        let leases = self.leases.table.encoder();
        head.followed_by(self.jobs.encoder(self.is_gated)).followed_by(leases)
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let is_gated = from.skip(&[GATED]);
        let (name, last_id, last_token, listed) = from.decode::<(_, _, _, Vec<(_, Worker)>)>()?;
        let (is_paused, limits): (bool, Vec<Option<NonZeroU8>>) =
            if is_gated { from.decode()? } else { Default::default() };
        let jobs = Jobs::decode(from, is_gated)?;
        let leases = Leases { table: Table::decode(from)? };
        let mut workers = Workers::default();
        let mut limits = limits.into_iter();
        for (id, mut worker) in listed {
            worker.max_crashes = limits.next().flatten();
            workers.insert(id, worker);
        }
        let incidents = Vec::new();
        Ok(Self {
            name,
            last_id,
            last_token,
            floor: 0,
            jobs,
            workers,
            leases,
            is_gated,
            is_paused,
            incidents,
        })
    }
}
