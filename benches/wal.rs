//! The write-ahead log compared with a plain append and fdatasync of the same bytes.
//!
//! `cargo bench --bench wal [-- REGEX]`
//!
//! One iteration writes a batch of commands and syncs it. The baseline appends the batch to a file
//! without framing or checksums. Every sample starts with an empty file in the same directory.
//! `wal-thread` goes through a store's thread, with one write in flight.

use std::{
    fs::{self, File},
    io::Write as _,
    path::Path,
    sync::mpsc,
    time::Duration,
};

use criterion::{BatchSize, Bencher};
use mosaik_bench_support::{report, timing::Timer};
use mosaik_driver::{
    internal::storage::{Report, StoreThread, Task},
    storage::{LogStore, Wal},
};
use mosaik_proto::{
    raft::{Kind, LogIndex, Origin, Run, Term, Ticket, Write},
    streams::item,
};

fn main() {
    let mut timer = Timer::from_args(10, Duration::from_secs(2));
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("wal-{}", std::process::id()));
    for (size, payload) in [("16B", 16), ("1KiB", 1024)] {
        for commands in [1, 64, 1024] {
            let batch = Batch { commands, payload };
            let mut rate = |kind: &str, sample: fn(Batch, &Path, &mut Bencher<'_>)| {
                let name = format!("{kind}/{commands}/{size}");
                let timing = timer.time(&name, commands as usize, |bencher| {
                    sample(batch, &dir, bencher);
                    fs::remove_dir_all(&dir).expect("the directory can be removed");
                });
                timing.map(|timing| (name, 1e9 / timing.median))
            };
            // The baseline runs between the other two, because the cost of a sync drifts.
            let direct = rate("wal", Batch::wal);
            let baseline = rate("append-fdatasync", Batch::append);
            for (name, ours) in direct.into_iter().chain(rate("wal-thread", Batch::wal_thread)) {
                match baseline {
                    Some((_, theirs)) => {
                        report::comparison(&name, ours, "append-fdatasync", theirs, "entries/s");
                    }
                    None => report::result(&name, ours, "entries/s"),
                }
            }
        }
    }
}

/// The size of each write.
#[derive(Clone, Copy)]
struct Batch {
    commands: u32,
    /// Bytes per command.
    payload: usize,
}

impl Batch {
    fn wal(self, dir: &Path, bencher: &mut Bencher<'_>) {
        let mut store = Wal::new(dir);
        store.load().expect("the log opens");
        self.iterate(bencher, |write| {
            store.write(&write).expect("the write succeeds");
            store.sync().expect("the sync succeeds");
        });
    }

    fn wal_thread(self, dir: &Path, bencher: &mut Bencher<'_>) {
        let (report, reports) = mpsc::channel();
        let report = move |it| drop(report.send(it));
        let thread = StoreThread::start(Box::new(Wal::new(dir)), report).expect("a thread starts");
        reports.recv().expect("the log opens");
        let mut ticket = Ticket(0);
        self.iterate(bencher, |write| {
            ticket.0 += 1;
            thread.submit(Task::Write(ticket, write)).expect("the queue is empty");
            let report = reports.recv().expect("the thread is running");
            assert!(matches!(report, Report::Persisted(done) if done == ticket), "{report:?}");
        });
        // The report channel closes when the thread has released its files.
        drop(thread);
        reports.iter().for_each(drop);
    }

    fn append(self, dir: &Path, bencher: &mut Bencher<'_>) {
        fs::create_dir_all(dir).expect("the directory can be created");
        let mut file = File::create(dir.join("log")).expect("the file can be created");
        self.iterate(bencher, |write| {
            file.write_all(&write.runs[0].data).expect("the write succeeds");
            file.sync_data().expect("the sync succeeds");
        });
    }

    /// Times `persist` on consecutive batches. The first one creates the file and is not timed.
    fn iterate(self, bencher: &mut Bencher<'_>, mut persist: impl FnMut(Write)) {
        let mut writes = (1..).step_by(self.commands as usize).map(|first| self.write(first));
        let mut next = || writes.next().expect("the range is unbounded");
        persist(next());
        bencher.iter_batched(next, persist, BatchSize::PerIteration);
    }

    /// Builds the batch that starts at log index `first`.
    fn write(self, first: u64) -> Write {
        let mut data = Vec::with_capacity((self.payload + item::SHORT) * self.commands as usize);
        for n in 0..self.commands {
            data.extend(item::short(self.payload).expect("the length fits a short prefix"));
            data.resize(data.len() + self.payload, n as u8 ^ first as u8);
        }
        let (term, first, count) = (Term(1), LogIndex(first), self.commands);
        let (kind, origin, data) = (Kind::Commands, Origin::default(), data.into());
        Write { runs: vec![Run { term, first, count, kind, origin, data }], ..Write::default() }
    }
}
