//! Injects a transient fault at every disk call of a store thread. No durable write may be lost,
//! and the store must recover without a restart.

use std::sync::mpsc::Receiver;

use mosaik_proto::raft::{HardState, LogIndex, Term, Ticket, Write};
use mosaik_storage::{LogStore, Report, StoreThread, Task};
use mosaik_testkit::timeout;

use crate::{
    model::{commands, content, replica_id, snapshot},
    random_steps::wal,
    sim_disk::{Fault, Rng, SimDisk},
    threads::start,
};

fn entries(ticket: u64, term: u64, first: u64, count: u8, size: u16) -> Task {
    let vote = Some(replica_id(ticket as u8));
    let hard = Some(HardState { term: Term(ticket), vote });
    let runs = vec![commands(term, first, count, size)];
    Task::Write(Ticket(ticket), Write { runs, hard, ..Write::default() })
}

/// Returns a workload that fills segments, then truncates, compacts and resets the log. Each part
/// starts when the previous one is durable and its snapshot, if any, is staged.
fn workload() -> [(Option<u64>, Vec<Task>); 5] {
    let cut = Write {
        truncate: Some(LogIndex(8)),
        runs: vec![commands(2, 8, 4, 700)],
        ..Write::default()
    };
    let reset =
        Write { reset: Some(snapshot(30)), runs: vec![commands(3, 31, 2, 60)], ..Write::default() };
    let compact = Task::Compact(snapshot(5).last);
    let seen = Task::RememberBoot(replica_id(4), 9);
    [
        (None, vec![entries(1, 1, 1, 4, 1400), entries(2, 1, 5, 6, 1400)]),
        (None, vec![Task::Write(Ticket(3), cut)]),
        (Some(5), vec![compact, entries(4, 2, 12, 3, 900)]),
        (Some(30), vec![Task::Write(Ticket(5), reset), entries(6, 3, 33, 2, 1400)]),
        (None, vec![entries(7, 3, 35, 5, 1400), seen, entries(8, 3, 40, 1, 10)]),
    ]
}

/// Writes a snapshot, retrying until it is staged.
fn stage(index: u64, thread: &StoreThread, reports: &Receiver<Report>) {
    loop {
        let chunk = Task::SnapshotChunk(content(3_000).into());
        for task in [Task::BeginSnapshot(snapshot(index)), chunk, Task::FinishSnapshot] {
            thread.submit(task).unwrap();
        }
        let staged = reports.iter().find_map(|report| match report {
            Report::Staged(staged) => Some(staged.is_ok()),
            _ => None,
        });
        if staged == Some(true) {
            return;
        }
    }
}

/// STORE-07, STORE-08, STORE-19: runs the workload on a disk where one call fails, then cuts the
/// power and checks the contents. Returns whether the fault was reached.
fn fail_at(call: u64, fault: Fault) -> bool {
    let disk = SimDisk::default();
    disk.fail_at(call, fault);
    let (thread, reports) = start(wal(&disk));
    let (mut durable, mut other_reports) = (0, Vec::new());
    for (staged, tasks) in workload() {
        staged.into_iter().for_each(|index| stage(index, &thread, &reports));
        let writes = tasks.iter().filter(|task| matches!(task, Task::Write(..))).count() as u64;
        let all = durable + writes;
        tasks.into_iter().for_each(|task| thread.submit(task).unwrap());
        while durable < all {
            match reports
                .recv_timeout(timeout())
                .unwrap_or_else(|_| panic!("call {call}: {other_reports:?}"))
            {
                Report::Persisted(ticket) => {
                    durable += 1;
                    assert_eq!(ticket, Ticket(durable), "in order, once");
                }
                report @ Report::PersistFailed { .. } => panic!("call {call}: {report:?}"),
                other => other_reports.push(other),
            }
        }
    }
    let happened = disk.has_failed();
    disk.fail_at(0, Fault::Crash);
    drop(thread);
    disk.crash(&mut Rng(call));
    let loaded = LogStore::load(&mut wal(&disk)).unwrap();
    assert_eq!(loaded.stored.base, snapshot(30), "call {call}");
    let last = loaded.stored.runs.last().map(|run| run.end().index);
    assert_eq!(last, Some(LogIndex(40)), "call {call}: {:?}", loaded.stored.runs);
    let hard = HardState { term: Term(8), vote: Some(replica_id(8)) };
    assert_eq!((loaded.stored.hard, loaded.boots), (hard, vec![(replica_id(4), 9)]), "call {call}");
    happened
}

fn fail_everywhere(fault: Fault) {
    let mut call = 0;
    while fail_at(call, fault) {
        call += 1;
    }
    assert!(call > 60, "{call} calls");
}

#[test]
fn store_07_a_briefly_full_disk_loses_nothing() {
    fail_everywhere(Fault::Full);
}

#[test]
fn store_07_a_single_io_error_loses_nothing() {
    fail_everywhere(Fault::Io);
}

/// STORE-40: the log has preallocated space, so only a write to a new file shows a full disk.
#[test]
fn store_40_restating_the_term_and_vote_needs_free_space() {
    let hard = Some(HardState { term: Term(1), vote: Some(replica_id(1)) });
    let write = Write { hard, ..Write::default() };
    for full in [false, true] {
        let disk = SimDisk::default();
        let mut store = wal(&disk);
        store.load().unwrap();
        store.write(&write).and_then(|()| store.sync()).unwrap();
        let files = disk.contents();
        if full {
            // The call after the one that creates the file.
            disk.fail_at(1, Fault::Full);
        }
        let error = store.write(&write).err().map(|error| error.to_string());
        assert_eq!(error.is_some_and(|error| error.contains("free space")), full);
        assert_eq!(disk.contents(), files, "the test leaves no file");
    }
}
