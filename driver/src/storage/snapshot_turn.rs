//! Holds a snapshot back while those of other stores take the room that it needs (STORE-78).

use std::time::Duration;

use mosaik_proto::time::Instant;

use super::{
    Space,
    queue::{Request, Task},
};

/// The interval at which a snapshot that waits checks the volume.
const POLL: Duration = Duration::from_millis(20);
/// The longest wait, in case the other snapshot has stalled.
const PATIENCE: Duration = Duration::from_secs(30);

/// The requests of a snapshot that waits. Its writer sends only a few chunks until one is reported.
#[derive(Default)]
pub(super) struct SnapshotTurn {
    held: Vec<Request>,
    until: Instant,
}

impl SnapshotTurn {
    /// Takes the requests that must wait out of `requests`, and puts back those whose turn has come.
    /// Appends to the log never wait.
    pub(super) fn filter(
        &mut self,
        requests: &mut Vec<Request>,
        space: &Space,
        now: Instant,
        is_closing: bool,
    ) {
        let begins = |request: &Request| matches!(request, Request::Task(Task::BeginSnapshot(_)));
        if self.held.is_empty() && !requests.iter().any(begins) {
            return;
        }
        let arrived = std::mem::take(requests);
        if !self.held.is_empty() && (is_closing || self.until <= now || space.take_turn(true)) {
            requests.append(&mut self.held);
        }
        for request in arrived {
            if self.held.is_empty() {
                if begins(&request) && !space.take_turn(false) {
                    self.until = now + PATIENCE;
                    self.held.push(request);
                } else {
                    requests.push(request);
                }
                continue;
            }
            match &request {
                Request::Task(Task::SnapshotChunk(_) | Task::FinishSnapshot | Task::Compact(_))
                | Request::OpenStaged(_) => self.held.push(request),
                Request::Task(Task::Write(_, write)) if write.reset.is_none() => {
                    requests.push(request)
                }
                Request::Task(Task::RememberBoot(..)) | Request::Settle => requests.push(request),
                // Any other request may depend on the snapshot, or end it.
                _ => {
                    requests.append(&mut self.held);
                    requests.push(request);
                }
            }
        }
    }

    /// Returns when an idle worker has to run again, which is at `until` unless a snapshot waits.
    pub(super) fn deadline(&self, until: Option<Instant>, now: Instant) -> Option<Instant> {
        let poll = (!self.held.is_empty()).then(|| now + POLL);
        until.into_iter().chain(poll).min()
    }
}
