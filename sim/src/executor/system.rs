//! The operating system of a simulated host: its files, and which of its processes run.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use mosaik_proto::{host::simulation, internal::sorted::SortedSet, rng::Rng};

use super::{World, file_system::FileSystem};
use crate::net::HostId;

/// The number of process ids that each host of a shared machine has.
const PROCESS_IDS: u32 = 1 << 16;

/// The operating system of one host.
pub(super) struct System {
    pub(super) files: Arc<Mutex<FileSystem>>,
    /// The file system of [`Host::disk`](super::Host::disk).
    pub(super) disks: Arc<Mutex<FileSystem>>,
    /// False while the host's processes use the real files, wall clock and entropy, on which a
    /// program that has no data directory may rely.
    is_simulated: Arc<AtomicBool>,
    /// The latest process of the host's program, which may have ended.
    pub(super) program: Option<ProcessHandle>,
    running: SortedSet<u32>,
    last_process: u32,
    pub(super) reboots: u64,
    /// The host whose files and name this one shares.
    pub(super) machine: Option<HostId>,
}

/// A process, as the executor needs it.
#[derive(Clone)]
pub(super) struct ProcessHandle {
    system: Arc<dyn simulation::System>,
    is_simulated: Arc<AtomicBool>,
}

/// A task that is polled and dropped in its process, so that its destructors cannot reach the real
/// file system.
struct Bound {
    process: ProcessHandle,
    task: Option<BoxFuture<'static, ()>>,
}

impl System {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            disks: Arc::new(Mutex::new(FileSystem::new(rng.fork("disks")))),
            files: Arc::new(Mutex::new(FileSystem::new(rng))),
            is_simulated: Arc::default(),
            program: None,
            running: SortedSet::new(),
            last_process: 1,
            reboots: 0,
            machine: None,
        }
    }

    /// Simulates the files, wall clock and entropy of all processes from their next poll on.
    pub(super) fn simulate(&self) {
        self.is_simulated.store(true, Relaxed);
    }

    /// Like [`simulate`](Self::simulate), and also for the rest of the program's current poll.
    pub(super) fn simulate_at_once(&self) {
        // `ProcessHandle::enter` restores the thread's previous system after the poll.
        if !self.is_simulated.swap(true, Relaxed)
            && let Some(program) = &self.program
        {
            simulation::install(Some(Arc::clone(&program.system)));
        }
    }

    /// Starts a process, and returns its id.
    pub(super) fn start(&mut self) -> u32 {
        self.last_process += 1;
        self.running.insert(self.last_process);
        self.last_process
    }

    /// Returns the process of the host's program, or a new one if that does not run.
    pub(super) fn program_or_new(&mut self) -> u32 {
        let program = self.program.as_ref().map(|program| program.system.process_id());
        program.filter(|process| self.is_running(*process)).unwrap_or_else(|| self.start())
    }

    pub(super) fn handle(&self, system: Arc<dyn simulation::System>) -> ProcessHandle {
        ProcessHandle { system, is_simulated: Arc::clone(&self.is_simulated) }
    }

    pub(super) fn is_running(&self, process: u32) -> bool {
        self.running.contains(&process)
    }

    /// Ends the process of the host's program, which releases its locks.
    pub(super) fn end_program(&mut self) {
        if let Some(process) = self.program.as_ref().map(|program| program.system.process_id()) {
            self.end(process);
        }
    }

    /// Ends all processes, and loses some of what they have not synced.
    pub(super) fn lose_power(&mut self) {
        while let Some(process) = self.running.first() {
            self.end(*process);
        }
        self.reboots += 1;
        self.files.lock().unwrap_or_else(PoisonError::into_inner).lose_power();
    }

    pub(super) fn end(&mut self, process: u32) {
        self.running.remove(&process);
        for files in [&self.files, &self.disks] {
            files.lock().unwrap_or_else(PoisonError::into_inner).close_files_of(process);
        }
    }
}

impl World {
    /// Gives a new host the files, file locks and name of `machine`. Neither may lose power.
    pub(crate) fn share_machine(&mut self, host: HostId, machine: HostId) {
        self.kernel().with(|state| {
            let files = Arc::clone(&state.hosts[machine.0].system.files);
            let system = &mut state.hosts[host.0].system;
            system.files = files;
            system.machine = Some(machine);
            system.last_process += host.0 as u32 * PROCESS_IDS;
        });
    }
}

impl ProcessHandle {
    /// Runs `work` in this process.
    pub(super) fn enter<R>(&self, work: impl FnOnce() -> R) -> R {
        simulation::enter(self.is_simulated.load(Relaxed).then(|| Arc::clone(&self.system)), work)
    }

    /// Makes a task a part of this process.
    pub(super) fn bind(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(Bound { process: self.clone(), task: Some(task) })
    }
}

impl Future for Bound {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { process, task } = &mut *self;
        process.enter(|| task.as_mut().map_or(Poll::Ready(()), |task| task.as_mut().poll(cx)))
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        self.process.enter(|| self.task = None);
    }
}
