//! Reuses the memory of earlier clones of a state for the copies that changes make (MEM-09).

use core::mem::take;

use super::State;
use crate::{
    collections::{Blob, btree::Tree},
    eventual::vector::Dot,
};

impl State {
    /// Drops an earlier clone, and keeps the leaves that only it has.
    pub(in crate::eventual) fn recycle(&mut self, old: Self) {
        self.spare.append(old.spare);
        self.spare.collect(old.live, &self.live);
        self.content.recycle(old.content);
    }

    /// Returns a clone that will replace this state, and gives it the spare leaves.
    pub(in crate::eventual) fn successor(&mut self) -> Self {
        let mut next = self.clone();
        next.spare = take(&mut self.spare);
        next.content.spare = take(&mut self.content.spare);
        next
    }

    /// Estimates the leaves that this successor of `original` has copied, or has taken for that.
    pub(in crate::eventual) fn copied_bytes(&self, original: &Self) -> u64 {
        self.live.copied_bytes(&original.live)
            + self.content.copied_bytes(&original.content)
            + self.spare_bytes()
    }

    /// Returns the index of live dots, for a change of `dot`.
    pub(super) fn live_mut(&mut self, dot: Dot) -> &mut Tree<Dot, Blob> {
        self.spare.unshare(&mut self.live, &dot);
        &mut self.live
    }

    /// Estimates the memory that is kept for the next copies.
    #[doc(hidden)]
    #[must_use]
    pub fn spare_bytes(&self) -> u64 {
        self.spare.bytes() + self.content.spare.bytes()
    }
}
