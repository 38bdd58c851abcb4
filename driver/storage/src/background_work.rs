//! Chooses the work that a node's store does between the log's syncs: writing a snapshot, and freeing
//! deleted files (STORE-78, STORE-88).

use std::{collections::VecDeque, time::Duration};

use mosaik_proto::{internal::admission::Account, limits, time::Instant};

use super::{
    Freed, Space,
    pacer::Pacer,
    queue::{Queue, Queued as _, Request, Task},
};

/// The interval at which waiting work checks the volume, or the users of a deleted file.
const POLL: Duration = Duration::from_millis(20);
/// The longest wait for the snapshots of other stores, in case one has stalled.
const PATIENCE: Duration = Duration::from_secs(30);
/// Freeing so many bytes counts as writing one.
const FREED_PER_WRITTEN: u64 = 8;

/// A piece of work that is short enough for a write of the log to wait for.
pub(super) enum Step {
    Request(Request),
    Free,
}

/// The work that waits for the log, for a pause or for the snapshots of other stores.
#[derive(Default)]
pub(super) struct BackgroundWork {
    /// The requests of a snapshot. Its writer sends only a few chunks until one is reported.
    snapshot: VecDeque<Request>,
    /// True between the chunks of a snapshot, also while none is waiting.
    expects_chunks: bool,
    turn: Option<TurnWait>,
    /// When to try again to free files that were in use.
    free_at: Option<Instant>,
    pacer: Pacer,
}

/// The wait of a snapshot for those of other stores.
#[derive(Clone, Copy)]
struct TurnWait {
    poll_at: Instant,
    /// When the snapshot begins nonetheless.
    deadline: Instant,
}

impl BackgroundWork {
    /// Takes the requests of a snapshot out of `requests`, so that appends to the log overtake them.
    pub(super) fn divert(&mut self, requests: &mut Vec<Request>, now: Instant) {
        let mut logged = None;
        for request in requests.iter() {
            match request {
                Request::Task(Task::Write(..)) => {
                    *logged.get_or_insert(0) += request.bytes() as u64
                }
                // An eventual collection writes nothing during its snapshot, and waits for it.
                Request::Task(Task::BeginSnapshot(_)) => {
                    self.pacer = Pacer::default();
                    logged = None;
                }
                _ => {}
            }
        }
        if let Some(bytes) = logged {
            self.pacer.on_logged(bytes, now);
        }
        if self.snapshot.is_empty() && requests.iter().all(is_independent) {
            return;
        }
        for request in std::mem::take(requests) {
            if is_of_snapshot(&request) {
                self.snapshot.push_back(request);
                continue;
            }
            if !is_independent(&request) {
                self.flush(requests);
            }
            requests.push(request);
        }
    }

    /// Appends the waiting requests to `requests`.
    pub(super) fn flush(&mut self, requests: &mut Vec<Request>) {
        requests.extend(self.snapshot.drain(..));
        self.expects_chunks = false;
        self.turn = None;
    }

    /// Lets a snapshot that is behind overtake the writes in `queue`. Its writer has only a few chunks in
    /// flight, so a bulk load would otherwise outrun it until the log is full.
    pub(super) fn catch_up<W>(&mut self, queue: &Queue<W>) {
        if self.expects_chunks && self.snapshot.is_empty() && self.is_behind() {
            self.snapshot.extend(queue.take_chunk(is_independent));
        }
    }

    /// Returns the step that is due. Unless it `is_first` since the last sync, only one that cannot
    /// wait for the next.
    pub(super) fn next(&mut self, space: &Space, now: Instant, is_first: bool) -> Option<Step> {
        // The log must not grow into the room that the snapshot needs.
        let is_urgent = self.is_behind() || !space.ask(Account::has_slack);
        let is_paused = self.pacer.is_paused(now);
        if !is_urgent && (is_paused || !is_first) {
            return None;
        }
        self.free_at.take_if(|at| *at <= now);
        if self.has_turn(space, now)
            && let Some(request) = self.snapshot.pop_front()
        {
            self.expects_chunks = matches!(request, Request::Task(Task::SnapshotChunk(_)));
            return Some(Step::Request(request));
        }
        self.free_at.is_none().then_some(Step::Free)
    }

    pub(super) fn on_written(&mut self, bytes: u64, started: Instant, now: Instant) {
        self.pacer.on_step(bytes, started, now);
    }

    pub(super) fn on_freed(&mut self, freed: Freed, started: Instant, now: Instant) {
        self.free_at = (freed == Freed::InUse).then(|| now + POLL);
        if let Freed::Bytes(bytes) = freed {
            self.pacer.on_step(bytes / FREED_PER_WRITTEN, started, now);
        } else if !self.expects_chunks {
            self.pacer.on_idle();
        }
    }

    /// Returns when an idle worker has to run again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let poll = self.turn.map(|turn| turn.poll_at).into_iter().chain(self.free_at).min();
        self.pacer.resumes().or(poll)
    }

    const fn is_behind(&self) -> bool {
        self.pacer.is_behind(limits::SNAPSHOT_CHUNK as u64)
    }

    /// STORE-78: returns false if a snapshot is about to begin, and has to wait for other stores.
    fn has_turn(&mut self, space: &Space, now: Instant) -> bool {
        if !matches!(self.snapshot.front(), Some(Request::Task(Task::BeginSnapshot(_)))) {
            return true;
        }
        let deadline = self.turn.map_or(now + PATIENCE, |turn| turn.deadline);
        let has_turn = deadline <= now || space.take_turn(self.turn.is_some());
        self.turn = (!has_turn).then_some(TurnWait { poll_at: now + POLL, deadline });
        has_turn
    }
}

const fn is_of_snapshot(request: &Request) -> bool {
    matches!(
        request,
        Request::Task(Task::BeginSnapshot(_) | Task::SnapshotChunk(_) | Task::FinishSnapshot)
            | Request::OpenStaged(_)
    )
}

/// Returns true for a request that neither depends on a snapshot in progress nor ends it.
const fn is_independent(request: &Request) -> bool {
    match request {
        Request::Task(Task::Write(_, write)) => write.reset.is_none(),
        Request::Task(Task::RememberBoot(..)) | Request::Settle => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use mosaik_proto::raft::{Kind, LogIndex, Position, Run, Snapshot, Term, Ticket, Write};

    use super::*;

    const CHUNK: usize = limits::SNAPSHOT_CHUNK;
    const STEP_TIME: Duration = Duration::from_millis(2);

    fn write(bytes: usize) -> Request {
        let run =
            Run { data: vec![0; bytes].into(), ..Run::empty(Term(1), LogIndex(1), Kind::Control) };
        Task::Write(Ticket(1), Write { runs: vec![run], ..Write::default() }).into()
    }

    fn eight_chunks() -> Vec<Request> {
        let chunk = || Request::from(Task::SnapshotChunk(Bytes::from(vec![0; CHUNK])));
        std::iter::repeat_with(chunk).take(8).collect()
    }

    /// Returns work with eight chunks, which a write of `logged` bytes has overtaken.
    fn beside_write(logged: usize) -> BackgroundWork {
        let mut requests = eight_chunks();
        requests.push(write(logged));
        let mut work = BackgroundWork::default();
        work.divert(&mut requests, Instant::ZERO);
        assert!(matches!(requests[..], [Request::Task(Task::Write(..))]), "{requests:?}");
        work
    }

    /// Writes the chunks that are due before the next sync of the log, and returns their number.
    fn write_chunks(work: &mut BackgroundWork, space: &Space, now: &mut Instant) -> usize {
        let mut count = 0;
        while let Some(Step::Request(_)) = work.next(space, *now, count == 0) {
            work.on_written(CHUNK as u64, *now, *now + STEP_TIME);
            *now = *now + STEP_TIME;
            count += 1;
        }
        count
    }

    #[test]
    fn store_88_a_busy_log_waits_for_one_chunk_and_gets_most_of_the_time() {
        let mut work = beside_write(100);
        let space = Space::default();
        let mut now = Instant::ZERO;
        assert_eq!(write_chunks(&mut work, &space, &mut now), 1);
        assert_eq!(write_chunks(&mut work, &space, &mut now), 0);
        assert_eq!(work.deadline(), Some(now + 7 * STEP_TIME));
        now = now + 7 * STEP_TIME;
        assert_eq!(write_chunks(&mut work, &space, &mut now), 1);
    }

    #[test]
    fn store_88_an_idle_log_causes_no_pause() {
        let mut work = beside_write(100);
        let mut now = Instant::from_millis(1_000);
        for _ in 0..8 {
            assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 1);
        }
        assert_eq!(work.deadline(), None);
    }

    #[test]
    fn store_88_a_snapshot_stays_ahead_of_the_log() {
        let mut work = beside_write(2 * CHUNK);
        let mut now = Instant::ZERO;
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 6);
    }

    #[test]
    fn store_88_a_snapshot_catches_up_when_its_next_chunks_arrive() {
        let mut work = beside_write(4 * CHUNK);
        let mut now = Instant::ZERO;
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 8);
        work.on_freed(Freed::Nothing, now, now);
        work.divert(&mut eight_chunks(), now);
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 4);
    }

    #[test]
    fn store_88_a_snapshot_that_is_behind_overtakes_queued_writes() {
        let mut work = beside_write(4 * CHUNK);
        let mut now = Instant::ZERO;
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 8);
        let queue = Queue::<()>::new();
        for request in [write(100)].into_iter().chain(eight_chunks()) {
            queue.submit(request).unwrap();
        }
        for expected in [1, 1, 1, 1, 0] {
            work.catch_up(&queue);
            assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), expected);
        }
        let mut rest = Vec::new();
        queue.take(&mut rest);
        assert!(matches!(rest[..], [Request::Task(Task::Write(..)), _, _, _, _]), "{rest:?}");
    }

    #[test]
    fn store_88_no_chunk_overtakes_the_start_of_its_snapshot() {
        let mut work = beside_write(4 * CHUNK);
        let mut now = Instant::ZERO;
        write_chunks(&mut work, &Space::default(), &mut now);
        let queue = Queue::<()>::new();
        let begin = Request::from(Task::BeginSnapshot(Snapshot::default()));
        for request in [begin].into_iter().chain(eight_chunks()) {
            queue.submit(request).unwrap();
        }
        work.catch_up(&queue);
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 0);
    }

    #[test]
    fn store_88_writes_before_a_snapshot_cause_no_pause() {
        let mut work = BackgroundWork::default();
        let mut requests = vec![write(100), Task::BeginSnapshot(Snapshot::default()).into()];
        let mut now = Instant::ZERO;
        work.divert(&mut requests, now);
        assert_eq!(write_chunks(&mut work, &Space::default(), &mut now), 1);
        assert_eq!(work.deadline(), None);
    }

    #[test]
    fn store_88_a_full_disk_ends_the_pauses() {
        let mut work = beside_write(100);
        let space = Space::default();
        space.change(Account::spend_reserve);
        let mut now = Instant::ZERO;
        assert_eq!(write_chunks(&mut work, &space, &mut now), 8);
    }

    #[test]
    fn a_request_that_needs_the_snapshot_follows_its_chunks() {
        let mut work = beside_write(100);
        let mut requests = vec![Task::Compact(Position::default()).into()];
        work.divert(&mut requests, Instant::ZERO);
        assert_eq!(requests.len(), 9);
        assert!(matches!(requests[8], Request::Task(Task::Compact(_))));
    }
}
