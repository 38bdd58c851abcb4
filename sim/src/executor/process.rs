//! What a simulated process sees of files, clocks and entropy, through [`mosaik_proto::host`].

use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use mosaik_proto::{
    host::simulation::{self, Locals},
    rng::Rng,
    time::Instant,
};

use super::{
    host::Host,
    shared_state::Owner,
    system::{ProcessHandle, System},
    volume::{ProcessFiles, Volume},
};

/// One run of a host's program, or one command.
#[derive(Debug)]
pub(super) struct SimProcess {
    host: Host,
    /// The owner of its blocking work.
    owner: Owner,
    files: ProcessFiles,
    locals: Locals,
    rng: Mutex<Rng>,
}

impl SimProcess {
    /// Starts a process for the program of a host.
    pub(super) fn start_program(host: &Host) -> ProcessHandle {
        let process = Self::start(host, Owner::Host(host.id)).handle();
        let program = process.clone();
        // The previous process is dropped outside the lock.
        drop(host.kernel.with(|state| state.hosts[host.id.0].system.program.replace(program)));
        process
    }

    /// Runs `command` as a new process, which ends with it.
    pub(super) fn start_command(host: &Host, command: impl Future<Output = ()> + Send + 'static) {
        let process = Self::start(host, Owner::Command(host.id));
        let task = process.handle().bind(Box::pin(async move {
            command.await;
            let Self { host, files, .. } = &*process;
            host.kernel.with(|state| state.hosts[host.id.0].system.end(files.process));
        }));
        host.kernel.spawn(Owner::Command(host.id), task);
    }

    fn start(host: &Host, owner: Owner) -> Arc<Self> {
        let process = host.kernel.with(|state| state.hosts[host.id.0].system.start());
        Arc::new(Self {
            host: host.clone(),
            owner,
            files: ProcessFiles { volume: Volume::of(&host.kernel, host.id), process },
            locals: Locals::default(),
            rng: Mutex::new(host.rng(&format!("process {process}"))),
        })
    }

    fn handle(self: &Arc<Self>) -> ProcessHandle {
        self.system(|system| system.handle(Arc::clone(self) as _))
    }

    fn system<R>(&self, read: impl FnOnce(&System) -> R) -> R {
        self.host.kernel.read(|state| read(&state.hosts[self.host.id.0].system))
    }
}

impl simulation::System for SimProcess {
    fn process_id(&self) -> u32 {
        self.files.process
    }

    fn is_running(&self, process: u32) -> bool {
        self.system(|system| system.is_running(process))
    }

    fn host_name(&self) -> String {
        format!("host-{}", self.system(|system| system.machine).unwrap_or(self.host.id).0)
    }

    fn reboots(&self) -> u64 {
        self.system(|system| system.reboots)
    }

    fn now(&self) -> SystemTime {
        self.host.kernel.wall_time(self.host.id)
    }

    /// The host's own monotonic clock would not do, because it restarts with each node.
    fn monotonic(&self) -> Duration {
        self.host.world_now().since(Instant::ZERO)
    }

    fn random(&self) -> [u8; 32] {
        self.rng.lock().unwrap_or_else(PoisonError::into_inner).bytes()
    }

    fn spawn_blocking(self: Arc<Self>, delay: Duration, work: Box<dyn FnOnce() + Send>) {
        let latency = self.host.kernel.with(|state| state.blocking_delay(self.host.id));
        let due = self.host.sleep(delay + latency);
        let process = Arc::clone(&self);
        let task = self.handle().bind(Box::pin(async move {
            due.await;
            if process.is_running(process.process_id()) {
                work();
            }
        }));
        self.host.kernel.spawn(self.owner, task);
    }

    fn locals(&self) -> &Locals {
        &self.locals
    }

    fn files(&self) -> &dyn simulation::FileSystem {
        &self.files
    }
}
