//! The hosts of a cluster, and the supervisor that keeps their processes running.

use std::{
    future::poll_fn,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik_driver::Network;
use mosaik_proto::{internal::sorted::SortedMap, time::Instant};

use super::{
    administration,
    journal::Event,
    node::Node,
    program::Program,
    role::Role,
    scope::Scope,
    shared::{Shared, lock},
    workload::{Slot, State},
    zone::renew_ticket,
};
use crate::{executor::World, net::HostId, world::Fault};

/// The time after which the supervisor restarts a process that has exited.
pub(super) const RESTART_DELAY: Duration = Duration::from_millis(500);
/// The time after which a process that was asked to stop is killed, as in Kubernetes.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

const RETURNED: &str = "the program has returned without being asked to stop";
const NEVER_RAN: &str = "returned right after it spawned a task, which never ran";

pub(super) struct Hosts {
    shared: Shared,
    machines: SortedMap<HostId, Machine>,
}

struct Machine {
    role: Role,
    goal: Goal,
    /// False if only a script controls the host.
    is_supervised: bool,
    has_power: bool,
    process: Arc<Mutex<Weak<Process>>>,
    /// The error with which the program last exited.
    error: Arc<Mutex<Option<String>>>,
    /// What was wrong with the end of the process that was last asked to stop.
    unclean_exit: Arc<Mutex<Option<String>>>,
    /// True from the first start until the host is destroyed.
    is_in_service: bool,
    restart_at: Option<Instant>,
    /// True until the supervisor has seen that the program has returned.
    has_exited: Arc<AtomicBool>,
}

/// What the supervisor was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Run,
    Stop {
        kill_at: Instant,
    },
    /// The supervisor neither starts nor kills the process.
    None,
}

/// What belongs to one process. The program's task owns it, so it ends with the process.
#[derive(Default)]
struct Process {
    program_version: u32,
    network: OnceLock<Network>,
    /// The runs of the workloads, once they have been started.
    runs: Mutex<Option<SortedMap<usize, Scope>>>,
}

impl Hosts {
    pub(super) const fn new(shared: Shared) -> Self {
        Self { shared, machines: SortedMap::new() }
    }

    /// Adds a host whose process is not started yet.
    pub(super) fn add(&mut self, world: &mut World, role: Role, program: Program) -> HostId {
        let host = self.add_behind_nat(world, role, program);
        if world.speaks_quic() {
            world.place(host, world.host(host).addr().ip(), None);
        }
        host
    }

    /// Like [`add`](Self::add), but the host stays behind the world's default NAT.
    pub(super) fn add_behind_nat(
        &mut self,
        world: &mut World,
        role: Role,
        program: Program,
    ) -> HostId {
        let machine = Machine {
            role,
            goal: Goal::Stop { kill_at: world.now() },
            is_supervised: true,
            has_power: true,
            process: Arc::default(),
            error: Arc::default(),
            unclean_exit: Arc::default(),
            is_in_service: false,
            restart_at: None,
            has_exited: Arc::default(),
        };
        let current = Arc::clone(&machine.process);
        let error = Arc::clone(&machine.error);
        let has_exited = Arc::clone(&machine.has_exited);
        let unclean_exit = Arc::clone(&machine.unclean_exit);
        let shared = self.shared.clone();
        let host = world.add_node(&format!("{role:?}"), move |host| {
            let program_version = shared.lock().program_version;
            let process = Arc::new(Process { program_version, ..Process::default() });
            *lock(&current) = Arc::downgrade(&process);
            let launched = Arc::downgrade(&process);
            host.on_launch(move |network| {
                if let Some(process) = launched.upgrade() {
                    process.network.get_or_init(|| network.clone());
                }
            });
            let settings = shared.lock().settings.clone();
            let mut main = program(host.clone(), settings.builder(&host, role));
            let error = Arc::clone(&error);
            let has_exited = Arc::clone(&has_exited);
            let unclean_exit = Arc::clone(&unclean_exit);
            async move {
                let (result, has_spawned) = poll_fn(|cx| {
                    let tasks = host.spawned_tasks();
                    main.as_mut().poll(cx).map(|result| (result, host.spawned_tasks() > tasks))
                })
                .await;
                *lock(&unclean_exit) = match &result {
                    Err(why) => Some(format!("returned an error: {why}")),
                    Ok(()) => has_spawned.then(|| NEVER_RAN.into()),
                };
                if let Err(why) = &result {
                    host.note(format_args!("fails: {why}"));
                }
                *lock(&error) = result.err();
                has_exited.store(true, Relaxed);
                drop(process);
            }
        });
        self.machines.insert(host, machine);
        host
    }

    /// Restarts and kills processes that are due, and starts the workloads of new ones.
    /// Returns what the journal should say about them.
    pub(super) fn supervise(&mut self, world: &mut World, workloads: &[Slot]) -> Vec<Event> {
        let now = world.now();
        let mut events = Vec::new();
        for (host, machine) in &mut self.machines {
            let is_running = world.is_running(*host);
            machine.is_in_service |= is_running;
            if machine.has_exited.swap(false, Relaxed) && machine.goal == Goal::Run {
                let why = lock(&machine.error).get_or_insert_with(|| RETURNED.into()).clone();
                events.push(Event::Exit(*host, why));
            }
            match machine.goal {
                Goal::Run if !is_running && machine.has_power => {
                    if now >= *machine.restart_at.get_or_insert(now + RESTART_DELAY) {
                        machine.restart_at = None;
                        world.inject(Fault::Start(*host));
                    }
                }
                Goal::Stop { kill_at } if is_running && now >= kill_at => {
                    events
                        .push(Event::Note(format!("{host} is killed, because it has not stopped")));
                    let how = format!("was killed, because it still ran after {STOP_TIMEOUT:?}");
                    *lock(&machine.unclean_exit) = Some(how);
                    world.kill_overdue(*host);
                }
                Goal::Run | Goal::Stop { .. } | Goal::None => {}
            }
        }
        for (host, machine) in &self.machines {
            if machine.is_supervised {
                self.start_workloads(world, *host, workloads);
            }
        }
        events
    }

    /// Leaves a host to a script permanently.
    pub(super) fn release(&mut self, host: HostId) {
        self.machine_mut(host).is_supervised = false;
        self.leave_alone(host);
    }

    /// Keeps the supervisor from acting on a host until its next start or stop.
    pub(super) fn leave_alone(&mut self, host: HostId) {
        self.machine_mut(host).goal = Goal::None;
    }

    /// Starts the process now, unless it runs.
    pub(super) fn start(&mut self, world: &mut World, host: HostId) {
        let machine = self.machine_mut(host);
        machine.goal = if machine.is_supervised { Goal::Run } else { Goal::None };
        machine.restart_at = None;
        machine.has_exited.store(false, Relaxed);
        world.inject(Fault::Start(host));
    }

    /// Has the supervisor start the process at `time`, and keep it running.
    pub(super) fn start_at(&mut self, host: HostId, time: Instant) {
        let machine = self.machine_mut(host);
        machine.goal = Goal::Run;
        machine.restart_at = Some(time);
        // The previous process was asked to stop.
        machine.has_exited.store(false, Relaxed);
    }

    /// Asks the process to stop, and kills it if it does not.
    pub(super) fn stop(&mut self, world: &mut World, host: HostId) {
        self.machine_mut(host).goal = Goal::Stop { kill_at: world.now() + STOP_TIMEOUT };
        *lock(&self.machines[&host].unclean_exit) = None;
        world.inject(Fault::Shutdown(host));
    }

    /// Switches a host off permanently.
    pub(super) fn destroy(&mut self, world: &mut World, host: HostId) {
        self.machine_mut(host).goal = Goal::Stop { kill_at: world.now() };
        self.machine_mut(host).is_in_service = false;
        world.inject(Fault::Crash(host));
    }

    pub(super) fn set_power(&mut self, world: &mut World, host: HostId, has_power: bool) {
        if std::mem::replace(&mut self.machine_mut(host).has_power, has_power) && !has_power {
            world.inject(Fault::Crash(host));
        }
    }

    /// Starts a workload in a running process, in place of its previous run.
    pub(super) fn open(&self, world: &World, host: HostId, number: usize, slot: &Slot) {
        let Some(process) = self.process(host) else { return };
        let scope = Scope::default();
        let Some(node) = self.node(world, host, number, &scope) else { return };
        let workload = Arc::clone(&slot.workload);
        let task = match node.role {
            Role::Server | Role::Client => workload.run(node.clone()),
            Role::Outsider => workload.intrude(node.clone()),
        };
        if let Some(runs) = &mut *lock(&process.runs) {
            node.spawn(task);
            runs.insert(number, scope);
        }
    }

    /// Stops a workload on all hosts.
    pub(super) fn close(&self, number: usize) {
        for process in self.machines.keys().filter_map(|host| self.process(*host)) {
            if let Some(runs) = &mut *lock(&process.runs) {
                runs.remove(&number);
            }
        }
    }

    /// Returns a workload's view of a running node. Its tasks belong to `scope`.
    pub(super) fn node(
        &self,
        world: &World,
        host: HostId,
        workload: usize,
        scope: &Scope,
    ) -> Option<Node> {
        let label = format!("workload {}", self.shared.lock().ledger.next_id());
        Some(Node {
            host: world.host(host),
            network: self.network(host)?,
            role: self.role(host),
            program_version: self.process(host)?.program_version,
            workload,
            shared: self.shared.clone(),
            spawner: scope.spawner(),
            rng: Arc::new(Mutex::new(world.host(host).rng(&label))),
        })
    }

    pub(super) fn network(&self, host: HostId) -> Option<Network> {
        self.process(host)?.network.get().cloned()
    }

    pub(super) fn role(&self, host: HostId) -> Role {
        self.machines[&host].role
    }

    pub(super) fn has_power(&self, host: HostId) -> bool {
        self.machines[&host].has_power
    }

    /// Returns true if the process runs and has started its workloads.
    pub(super) fn is_up(&self, host: HostId) -> bool {
        self.process(host).is_some_and(|process| lock(&process.runs).is_some())
    }

    /// Returns true if the current process has started the workload, and not closed it.
    pub(super) fn has_opened(&self, host: HostId, workload: usize) -> bool {
        let Some(process) = self.process(host) else { return false };
        lock(&process.runs).as_ref().is_some_and(|runs| runs.contains_key(&workload))
    }

    /// Returns true unless the workload has returned in the current process.
    pub(super) fn is_busy(&self, host: HostId, workload: usize) -> bool {
        let Some(process) = self.process(host) else { return true };
        let runs = lock(&process.runs);
        runs.as_ref().and_then(|runs| runs.get(&workload)).is_none_or(Scope::is_running)
    }

    pub(super) fn last_error(&self, host: HostId) -> Option<String> {
        lock(&self.machines[&host].error).clone()
    }

    pub(super) fn unclean_exit(&self, host: HostId) -> Option<String> {
        lock(&self.machines[&host].unclean_exit).clone()
    }

    /// Returns the hosts that have been started, and are not gone permanently.
    pub(super) fn in_service(&self) -> impl Iterator<Item = HostId> {
        self.machines.iter().filter(|(_, machine)| machine.is_in_service).map(|(host, _)| *host)
    }

    fn start_workloads(&self, world: &World, host: HostId, workloads: &[Slot]) {
        let Some(process) = self.process(host).filter(|_| !self.is_up(host)) else { return };
        let Some(network) = process.network.get() else { return };
        *lock(&process.runs) = Some(SortedMap::new());
        if self.shared.lock().settings.has_zone && self.role(host) != Role::Outsider {
            let host = world.host(host);
            host.spawn(renew_ticket(host.clone(), network.clone(), self.shared.clone()));
        }
        if self.shared.lock().settings.has_administrators {
            administration::start(&world.host(host), network, self.role(host));
        }
        for (number, slot) in workloads.iter().enumerate() {
            if slot.state == State::Open {
                self.open(world, host, number, slot);
            }
        }
    }

    fn process(&self, host: HostId) -> Option<Arc<Process>> {
        lock(&self.machines.get(&host)?.process).upgrade()
    }

    fn machine_mut(&mut self, host: HostId) -> &mut Machine {
        self.machines.get_mut(&host).expect("the host belongs to the cluster")
    }
}
