//! The snapshot of a [`Queue`] (QUE-01, QUE-23).

use alloc::vec::Vec;
use core::num::NonZeroU8;

use super::{
    Queue,
    jobs::Jobs,
    leases::Leases,
    workers::{Worker, Workers},
};
use crate::collections::{Decoder, Encoder, RestoreError, Table};

/// The first byte of the snapshot of a gated queue. Any other has the tag of an `Option` there.
const GATED: u8 = 2;

impl Queue {
    /// Returns a snapshot in pieces. This copies the workers, but no jobs.
    #[must_use]
    pub fn encoder(&self) -> Encoder {
        let workers: Vec<_> = self.workers.iter().map(|(id, worker)| (id, *worker)).collect();
        let limits: Vec<_> = workers.iter().map(|(_, worker)| worker.max_crashes).collect();
        let head = (self.name.clone(), self.last_id, self.last_token, workers);
        let head = if self.is_gated {
            Encoder::of((GATED, head, self.is_paused, limits))
        } else {
            Encoder::of(head)
        };
        let leases = self.leases.table.clone().into_encoder();
        head.followed_by(self.jobs.encoder(self.is_gated)).followed_by(leases)
    }

    /// Decodes a snapshot, and rebuilds the indexes.
    ///
    /// # Errors
    /// [`RestoreError`] if the bytes were not produced by [`encoder`](Self::encoder).
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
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
