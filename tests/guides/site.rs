//! Three simulated servers, and the instances of a program that a scenario interrupts.

use std::{cell::RefCell, time::Duration};

use futures::future::join;
use mosaik::{collections::Store, driver::Network};
use mosaik_sim::{Cluster, HostId, Role, level2::Host};
use mosaik_testkit::size;

use crate::common::simulated_nodes::{Nodes, modelled};

macro_rules! println {
    ($($argument:tt)*) => { $crate::guides::site::print(format!($($argument)*)) };
}

macro_rules! eprintln {
    ($($argument:tt)*) => { println!($($argument)*) };
}

/// The time in which a new instance joins, and a lost one is noticed.
pub(super) const SETTLE: Duration = Duration::from_secs(5);
/// The duration of one piece of [`work`].
pub(super) const WORK: Duration = Duration::from_millis(200);

thread_local! {
    /// The lines that the instances have printed. A simulation runs on the thread of its test.
    static OUTPUT: RefCell<Vec<(HostId, String)>> = const { RefCell::new(Vec::new()) };
}

/// What happens to a program in the middle of its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scenario {
    /// The only instance is stopped gracefully, and started again.
    Stop(Role),
    /// The only instance is killed, and started again.
    Kill(Role),
    /// Two instances run, and the one with this index is stopped permanently.
    Twice(usize),
    /// The only instance is cut off until its writes have failed.
    CutOff,
}

impl Scenario {
    /// Returns the scenarios of every program. A server has a data directory, and a client has none.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let small =
            [Self::Stop(Role::Server), Self::Kill(Role::Client), Self::Twice(0), Self::Twice(1)];
        let more = size::pick(Vec::new(), vec![Self::Stop(Role::Client), Self::Kill(Role::Server)]);
        small.into_iter().chain(more)
    }

    /// Returns the scenarios of a program that also promises to outlast an outage.
    pub(super) fn with_outage() -> impl Iterator<Item = Self> {
        Self::all().chain([Self::CutOff])
    }

    pub(super) const fn is_graceful(self) -> bool {
        matches!(self, Self::Stop(_) | Self::Twice(_))
    }
}

pub(super) struct Site {
    pub(super) servers: [Network; 3],
    pub(super) instances: Vec<HostId>,
    pub(super) cluster: Cluster,
    scenario: Scenario,
}

impl Site {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self::in_cluster(modelled(1), scenario)
    }

    /// Uses real QUIC, for promises that need a shutdown to wait until its last frames have arrived.
    pub(super) fn with_quic(scenario: Scenario) -> Self {
        Self::in_cluster(Cluster::empty(1), scenario)
    }

    fn in_cluster(mut cluster: Cluster, scenario: Scenario) -> Self {
        OUTPUT.take();
        let servers = [(); 3].map(|()| {
            let host = cluster.add_node(Role::Server, |it| it.with_founders(2));
            cluster.start(host)
        });
        Self { servers, instances: Vec::new(), cluster, scenario }
    }

    /// Opens something on each server.
    pub(super) fn open<T>(&mut self, open: impl Fn(&Network) -> T) -> [T; 3] {
        let handles = self.servers.each_ref().map(open);
        self.cluster.pass(SETTLE);
        handles
    }

    pub(super) fn stores(&mut self, name: &str) -> [Store; 3] {
        self.open(|server| Store::new(server, name))
    }

    /// Starts the instances. On SIGTERM, each shuts its node down beside `program`.
    pub(super) fn start<F>(&mut self, program: impl Fn(Network) -> F + Copy + Send + 'static)
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        self.start_main(move |network| async move {
            let run = program(network.clone());
            let stop = async {
                sigterm().await;
                network.shutdown().await;
            };
            join(async { println!("returned {:?}", run.await) }, stop).await;
        });
    }

    /// Starts the instances of a program that handles [`sigterm`] itself.
    pub(super) fn start_main<F>(&mut self, main: impl Fn(Network) -> F + Copy + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let roles = match self.scenario {
            Scenario::Stop(role) | Scenario::Kill(role) => vec![role],
            Scenario::Twice(_) => vec![Role::Server, Role::Client],
            Scenario::CutOff => vec![Role::Client],
        };
        for role in roles {
            let host = self.cluster.add_host(role, move |_, builder| async move {
                let network = builder.with_founders(2).build().await?;
                let run = main(Network::clone(&network));
                run.await;
                println!("exit");
                anyhow::Ok(())
            });
            self.cluster.start(host);
            self.instances.push(host);
        }
    }

    pub(super) fn settle(&mut self) {
        self.cluster.pass(SETTLE);
    }

    /// Plays the scenario as soon as `is_working` returns true. Afterwards one instance runs.
    #[track_caller]
    pub(super) fn interrupt(&mut self, is_working: impl FnMut() -> bool) {
        self.cluster.wait_until(is_working);
        let first = self.instances[0];
        match self.scenario {
            Scenario::Stop(_) => {
                self.stop(first);
                self.cluster.start(first);
            }
            Scenario::Kill(_) => {
                self.cluster.crash(first);
                self.cluster.start(first);
            }
            Scenario::Twice(index) => {
                let host = self.instances.remove(index);
                self.stop(host);
            }
            Scenario::CutOff => {
                let heal = self.cluster.isolate(first);
                self.cluster.pass(Duration::from_secs(45));
                self.cluster.world().inject(heal);
            }
        }
    }

    /// Returns true if each instance has printed a line with this prefix.
    pub(super) fn all_have_printed(&self, prefix: &'static str) -> impl Fn() -> bool + use<> {
        let hosts = self.instances.clone();
        move || hosts.iter().all(|host| !printed_by(*host, prefix).is_empty())
    }

    #[track_caller]
    fn stop(&mut self, host: HostId) {
        self.cluster.stop(host);
        assert_eq!(printed_by(host, "exit").len(), 1, "the program does not end by itself");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::eprintln!("the output in {:?}: {:?}", self.scenario, OUTPUT.take());
        }
    }
}

pub(super) fn print(line: String) {
    OUTPUT.with_borrow_mut(|output| output.push((Host::current().id(), line)));
}

/// Returns the rest of each line that has this prefix.
pub(super) fn printed(prefix: &str) -> Vec<String> {
    select(prefix, |_| true)
}

pub(super) fn printed_by(host: HostId, prefix: &str) -> Vec<String> {
    select(prefix, |author| author == host)
}

fn select(prefix: &str, is_wanted: impl Fn(HostId) -> bool) -> Vec<String> {
    OUTPUT.with_borrow(|output| {
        let lines = output.iter().filter(|(host, _)| is_wanted(*host));
        lines.filter_map(|(_, line)| Some(line.strip_prefix(prefix)?.to_owned())).collect()
    })
}

/// Asserts that each of `count` jobs has a line with this prefix, and at most `repeats` have another.
#[track_caller]
pub(super) fn assert_each(prefix: &str, count: u64, repeats: usize) {
    let lines = printed(prefix);
    for job in 0..count {
        assert!(lines.contains(&job.to_string()), "no line `{prefix}{job}`");
    }
    assert!(lines.len() <= count as usize + repeats, "too many repeats: {lines:?}");
}

#[track_caller]
pub(super) fn assert_no_error() {
    assert_eq!(printed("returned Err"), [""; 0]);
}

pub(super) async fn sigterm() {
    Host::current().stopping().await;
}

pub(super) async fn sleep(time: Duration) {
    Host::current().sleep(time).await;
}

/// Stands in for the work on one job.
pub(super) async fn work(job: String, time: Duration) {
    println!("start {job}");
    sleep(time).await;
    println!("done {job}");
}
