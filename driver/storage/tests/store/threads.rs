//! Tests the store thread: ordering, group commit, errors and shutdown.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, Receiver, Sender},
    },
};

use mosaik_fixtures::hooked_store::{Call, HookedStore};
use mosaik_proto::{
    limits,
    raft::{Ticket, Write},
};
use mosaik_storage::{Loaded, LogStore, Report, StoreError, StoreThread, Task, Wal};

use crate::{
    files::store_dir,
    model::{commands, content, replica_id, snapshot},
};

/// The result that the test chooses for a sync.
enum SyncResult {
    Success,
    Error,
    Panic,
}

impl SyncResult {
    fn end(self) -> Result<(), StoreError> {
        match self {
            Self::Success => Ok(()),
            Self::Error => {
                let error = Arc::new(std::io::Error::other("no"));
                Err(StoreError::Io { doing: "testing", error })
            }
            Self::Panic => panic!("injected panic"),
        }
    }
}

struct Fixture {
    thread: StoreThread,
    reports: Receiver<Report>,
    syncs: Arc<AtomicUsize>,
    entered: Receiver<()>,
    gate: Sender<SyncResult>,
    settled: Receiver<()>,
}

pub(crate) fn start(store: impl LogStore) -> (StoreThread, Receiver<Report>) {
    let (report, reports) = mpsc::channel();
    let thread = StoreThread::start(Box::new(store), move |it| {
        let _ = report.send(it);
    });
    (thread.unwrap(), reports)
}

/// Starts a store whose syncs block until the test chooses their result.
fn gated() -> Fixture {
    let (enter, entered) = mpsc::channel();
    let (gate, gated) = mpsc::channel::<SyncResult>();
    let (settle, settled) = mpsc::channel();
    let syncs = Arc::new(AtomicUsize::new(0));
    let counted = syncs.clone();
    let (thread, reports) = start(HookedStore::new(move |call| match call {
        Call::Sync => {
            counted.fetch_add(1, Ordering::SeqCst);
            let _ = enter.send(());
            match gated.recv() {
                Ok(result) => result.end(),
                // Simulate a disk that hangs.
                Err(_) => loop {
                    std::thread::park();
                },
            }
        }
        Call::Settle => {
            let _ = settle.send(());
            Ok(())
        }
        Call::Load | Call::Write | Call::BeginSnapshot | Call::SnapshotChunk | Call::Wipe => Ok(()),
    }));
    assert_eq!(loaded(&reports).boot, 1);
    Fixture { thread, reports, syncs, entered, gate, settled }
}

/// Starts a [`gated`] store, submits write 1 and waits until the store is blocked in its sync.
fn syncing() -> Fixture {
    let fixture = gated();
    fixture.thread.submit(write(1)).unwrap();
    fixture.entered.recv().unwrap();
    fixture
}

fn loaded(reports: &Receiver<Report>) -> Loaded {
    match reports.recv().unwrap() {
        Report::Loaded(Ok(loaded)) => *loaded,
        other => panic!("the store did not load: {other:?}"),
    }
}

fn write(ticket: u64) -> Task {
    let run = commands(1, ticket, 1, 16);
    Task::Write(Ticket(ticket), Write { runs: vec![run], ..Write::default() })
}

fn persisted(reports: &Receiver<Report>) -> Option<u64> {
    match reports.recv().unwrap() {
        Report::Persisted(ticket) => Some(ticket.0),
        Report::PersistFailed { .. } => None,
        other => panic!("{other:?}"),
    }
}

/// STORE-15: a store waits for a directory that an exiting process still has locked.
#[test]
fn a_locked_directory_is_retried() {
    let mut refusals = 3;
    let (thread, reports) = start(HookedStore::new(move |call| match call {
        Call::Load if refusals > 0 => {
            refusals -= 1;
            Err(StoreError::Locked)
        }
        _ => Ok(()),
    }));
    assert_eq!(loaded(&reports).boot, 1);
    thread.submit(write(1)).unwrap();
    assert_eq!(persisted(&reports), Some(1));
}

/// STORE-17: writes that wait while the disk is busy share the next sync, and reports keep their
/// order.
#[test]
fn queued_writes_share_one_sync() {
    let fixture = syncing();
    (2..=500).for_each(|ticket| fixture.thread.submit(write(ticket)).unwrap());
    fixture.gate.send(SyncResult::Success).unwrap();
    fixture.gate.send(SyncResult::Success).unwrap();
    for ticket in 1..=500 {
        assert_eq!(persisted(&fixture.reports), Some(ticket));
    }
    assert_eq!(fixture.syncs.load(Ordering::SeqCst), 2);
}

/// STORE-04: `settle` is called once when the store becomes idle.
#[test]
fn an_idle_thread_settles_its_store() {
    let fixture = gated();
    fixture.settled.recv().unwrap();
    fixture.thread.submit(write(1)).unwrap();
    fixture.gate.send(SyncResult::Success).unwrap();
    assert_eq!(persisted(&fixture.reports), Some(1));
    fixture.settled.recv().unwrap();
}

/// STORE-07: after a failed sync, the store is reopened and the writes are repeated. They are
/// reported as durable only after a successful sync.
#[test]
fn store_07_writes_are_repeated_after_a_failed_sync() {
    for result in [SyncResult::Error, SyncResult::Panic] {
        let fixture = syncing();
        fixture.thread.submit(write(2)).unwrap();
        fixture.gate.send(result).unwrap();
        assert!(
            matches!(fixture.reports.recv().unwrap(), Report::Failed(_)),
            "the failure is reported once"
        );
        fixture.entered.recv().unwrap();
        fixture.thread.submit(write(3)).unwrap();
        fixture.gate.send(SyncResult::Error).unwrap();
        fixture.entered.recv().unwrap();
        let mut other_reports = fixture.reports.try_iter();
        assert!(
            other_reports.all(|report| matches!(report, Report::Failed(_))),
            "nothing is durable yet"
        );
        fixture.gate.send(SyncResult::Success).unwrap();
        fixture.gate.send(SyncResult::Success).unwrap();
        let durable: Vec<_> = (0..3).map(|_| persisted(&fixture.reports)).collect();
        assert_eq!(durable, [Some(1), Some(2), Some(3)]);
    }
}

/// STORE-18: the queue is bounded in tasks and in bytes, and returns a task that does not fit.
#[test]
fn a_full_queue_returns_the_task() {
    let fixture = syncing();
    let tasks = limits::STORE_TASKS as u64;
    (2..2 + tasks).for_each(|ticket| fixture.thread.submit(write(ticket)).unwrap());
    let busy = fixture.thread.submit(write(0)).unwrap_err();
    assert!(matches!(*busy.0, Task::Write(Ticket(0), _)));
    drop(fixture);

    let fixture = syncing();
    let large = || Task::SnapshotChunk(vec![0; limits::STORE_QUEUE_BYTES / 2 + 1].into());
    fixture.thread.submit(large()).unwrap();
    fixture.thread.submit(large()).unwrap_err();
    fixture.thread.submit(write(2)).unwrap();
    fixture.gate.send(SyncResult::Success).unwrap();
    fixture.gate.send(SyncResult::Success).unwrap();
    assert_eq!((persisted(&fixture.reports), persisted(&fixture.reports)), (Some(1), Some(2)));
}

/// STORE-18: dropping the handle waits for queued tasks, with a timeout.
#[test]
fn drop_flushes_queued_writes_with_a_timeout() {
    let dir = store_dir();
    let (thread, reports) = start(Wal::new(dir.path()));
    assert!(matches!(reports.recv().unwrap(), Report::Loaded(Ok(_))));
    (1..=300).for_each(|ticket| thread.submit(write(ticket)).unwrap());
    drop(thread);
    assert_eq!(reports.iter().count(), 300);
    let loaded = Wal::new(dir.path()).load().unwrap();
    assert_eq!(loaded.stored.runs.len(), 300);

    let Fixture { thread, gate, reports, .. } = syncing();
    drop(gate);
    drop(thread);
    assert!(reports.try_recv().is_err());
}

#[test]
fn a_store_that_fails_at_the_start_of_a_snapshot_reports_the_cause() {
    let mut is_poisoned = false;
    let (thread, reports) = start(HookedStore::new(move |call| {
        match call {
            Call::Load => is_poisoned = false,
            Call::BeginSnapshot => {
                is_poisoned = true;
                let error = Arc::new(std::io::ErrorKind::StorageFull.into());
                return Err(StoreError::Full { doing: "testing", error });
            }
            _ if is_poisoned => return Err(StoreError::Poisoned),
            _ => {}
        }
        Ok(())
    }));
    loaded(&reports);
    thread.submit(Task::BeginSnapshot(snapshot(1))).unwrap();
    thread.submit(write(1)).unwrap();
    let failure = std::iter::from_fn(|| reports.recv_timeout(mosaik_testkit::timeout()).ok())
        .find(|report| matches!(report, Report::Failed(_)));
    assert!(matches!(failure, Some(Report::Failed(StoreError::Full { .. }))), "{failure:?}");
}

/// Sends every kind of task through the store thread, then corrupts and wipes the store.
#[test]
fn snapshots_boots_and_damage() {
    let dir = store_dir();
    let (thread, reports) = start(Wal::new(dir.path()));
    let first = loaded(&reports);
    let snapshot = snapshot(2);
    let bytes = content(300_000);
    let tasks = [
        Task::SnapshotChunk(vec![1].into()),
        write(1),
        write(2),
        write(3),
        Task::RememberBoot(replica_id(2), 7),
        Task::BeginSnapshot(snapshot.clone()),
        Task::SnapshotChunk(bytes[..200_000].to_vec().into()),
        Task::SnapshotChunk(bytes[200_000..].to_vec().into()),
        Task::FinishSnapshot,
        Task::Compact(snapshot.last),
        Task::Compact(snapshot.last),
        Task::OpenSnapshot,
    ];
    tasks.into_iter().for_each(|task| thread.submit(task).unwrap());
    let mut seen: Vec<Report> = Vec::new();
    while !matches!(seen.last(), Some(Report::Opened(_))) {
        seen.push(reports.recv().unwrap());
    }
    let count = |what: fn(&Report) -> bool| seen.iter().filter(|report| what(report)).count();
    assert_eq!(count(|report| matches!(report, Report::Persisted(_))), 3);
    assert_eq!(count(|report| matches!(report, Report::Staged(Ok(())))), 1);
    assert_eq!(count(|report| matches!(report, Report::Compacted(Ok(_)))), 1);
    let none =
        |report: &Report| matches!(report, Report::Compacted(Err(StoreError::NoSnapshot(_))));
    assert_eq!(count(none), 1);
    let Some(Report::Opened(Ok(Some(reader)))) = seen.pop() else { panic!("there is a snapshot") };
    assert_eq!((reader.snapshot(), reader.bytes()), (&snapshot, 300_000));
    assert_eq!(reader.chunk(1).unwrap().unwrap(), bytes[limits::SNAPSHOT_CHUNK..]);
    thread.submit(write(4)).unwrap();
    assert_eq!(persisted(&reports), Some(4));
    drop(thread);

    let (thread, reports) = start(Wal::new(dir.path()));
    let second = loaded(&reports);
    assert_eq!((second.storage_id, first.boot, second.boot), (first.storage_id, 1, 2));
    assert_eq!((second.stored.base, second.boots), (snapshot, vec![(replica_id(2), 7)]));
    assert_eq!(second.stored.runs, [commands(1, 3, 1, 16), commands(1, 4, 1, 16)]);
    drop(thread);

    let file = dir.join("0000000000000001.wal");
    let mut bytes = fs::read(&file).unwrap();
    bytes[12_500] ^= 1;
    fs::write(&file, bytes).unwrap();
    let (thread, reports) = start(Wal::new(dir.path()));
    let report = reports.recv().unwrap();
    assert!(matches!(report, Report::Loaded(Err(StoreError::Damaged { .. }))), "{report:?}");
    thread.submit(write(1)).unwrap();
    assert_eq!(persisted(&reports), None);
    thread.submit(Task::Wipe).unwrap();
    let third = loaded(&reports);
    assert!(third.fresh && third.storage_id != first.storage_id && third.boot == 1);
}
