//! Keeps a replica in memory whose entries would end with its last handle (EVT-46).

use super::Collection;
use crate::{
    eventual::{context::Cx, events::Report},
    limits,
    support::retention::{Release, Retention},
};

impl Collection {
    pub(super) fn on_released(&mut self, cx: &Cx<'_>) {
        if self.close_by.is_some() {
            return;
        }
        if self.retention.is_kept || self.neighbours().next().is_none() && self.is_needed() {
            self.retention = Retention::KEPT;
        } else {
            self.begin_handover(cx);
        }
    }

    pub(super) fn on_reopened(&mut self) {
        if self.retention.end_release() {
            self.close_by = None;
            // Confirmations are not numbered, so a second handover could rely on those of the first.
            self.retention.is_kept = true;
        }
    }

    /// Makes a handover end with the replica, whatever its result.
    pub(super) fn confirm_close(&mut self, cx: &Cx<'_>) {
        if core::mem::take(&mut self.retention).release == Release::Dispensable {
            self.close_by = Some(cx.now());
        }
    }

    pub(super) fn advance_release(&mut self, cx: &mut Cx<'_>) {
        // An eventual collection cannot be deleted, so clearing it is what frees the replica.
        if self.retention.release == Release::Idle && self.content().is_empty() {
            self.begin_handover(cx);
        }
        if self.retention.release == Release::HandingOver && self.is_handover_over(cx) {
            if self.is_needed() {
                self.retention = Retention::KEPT;
                self.close_by = None;
            } else {
                self.retention.release = Release::Dispensable;
                cx.report(Report::Dispensable);
            }
        }
        // The deadline may have passed, and must not fire again and again until the driver responds.
        if self.retention.release == Release::Dispensable {
            self.close_by = Some(cx.now() + limits::DELIVERY);
        }
    }

    fn begin_handover(&mut self, cx: &Cx<'_>) {
        self.retention = Retention::HANDING_OVER;
        self.close_by = Some(cx.now() + limits::DELIVERY);
    }

    fn is_needed(&self) -> bool {
        !self.content().is_empty() && !self.handed_over().covers(self.content().seen())
    }
}
