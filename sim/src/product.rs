//! The simulation of the whole product: each seed draws workloads, actions and an environment.
//!
//! The workloads use only the public interface of [`Cluster`].

mod calls;
mod clients;
mod corridor;
mod eventual;
#[cfg(mosaik_mutants)]
pub(crate) mod focus;
mod home;
mod json;
mod loaders;
mod lock;
mod log;
mod lone_node;
mod map;
mod memory;
mod names;
mod orders;
mod processes;
mod scripts;
mod servers;
mod short_lived;
mod streams;
mod workers;

use std::{collections::BTreeSet, fmt, future::ready, time::Duration};

use mosaik_proto::{internal::sorted::sort, rng::Rng};

use crate::{
    Action, Cluster, ClusterBuilder, ClusterReport, Environment, Factor, Failure, Workload,
    cluster::{includes, seeded},
};

const KINDS: &[Kind] = &[
    Kind::of::<map::MapUsers>(),
    Kind::of::<orders::Orders>(),
    Kind::of::<log::LogUsers>(),
    Kind::of::<lock::LockUsers>(),
    Kind::of::<streams::StreamUsers>(),
    Kind::of::<calls::Calls>(),
    Kind::of::<eventual::EventualUsers>(),
    Kind::of::<json::JsonUsers>(),
    Kind::of::<names::NameUsers>(),
    Kind::of::<scripts::Scripts>(),
];

/// One seed of the whole product.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Product {
    /// The seed.
    pub seed: u64,
    /// The time for actions and incidents.
    pub time: Duration,
    /// If true, every event and action is printed to stderr.
    pub trace: bool,
}

/// A workload whose settings the seed draws.
trait Draw: Workload + fmt::Debug {
    /// The result of [`Workload::kind`].
    const KIND: &str;
    /// True if a cluster can have only one such workload.
    const IS_SINGLE: bool = false;

    /// `name` is unique in the cluster, and `pause` is the longest time between two operations.
    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self;
}

/// A type of workload.
struct Kind {
    name: &'static str,
    is_single: bool,
    describe: fn(&Drawn) -> String,
    add: fn(ClusterBuilder, &Drawn) -> ClusterBuilder,
}

/// Everything from which a workload can be created again.
struct Drawn {
    kind: &'static Kind,
    name: String,
    pause: Duration,
    settings: [u8; 32],
    is_open: bool,
}

impl Product {
    /// Creates a run with a minute of actions and incidents.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, time: Duration::from_secs(60), trace: false }
    }

    /// Runs the seed. Use [`Plan::record`](crate::Plan::record) to get or restrict its plan.
    ///
    /// # Errors
    /// Returns the first broken promise.
    pub fn run(&self) -> Result<ClusterReport, Failure> {
        let workloads = draw_workloads(KINDS, &mut seeded(self.seed, "workloads"));
        let environment = Environment::swarm().preferring_defaults();
        let report = self.run_cluster(&workloads, &environment, Action::ALL, |_| ())?;
        memory::run(self.seed, self.trace)?;
        short_lived::run(self.seed, self.trace)?;
        clients::run(self.seed, self.trace)?;
        loaders::run(self.seed, self.trace)?;
        corridor::run(self.seed, self.trace)?;
        lone_node::run(self.seed, self.trace)?;
        workers::run(self.seed, self.trace)?;
        Ok(report)
    }

    fn run_cluster(
        &self,
        workloads: &[Drawn],
        environment: &Environment,
        actions: &[Action],
        prepare: fn(&mut Cluster),
    ) -> Result<ClusterReport, Failure> {
        let configure = |builder: ClusterBuilder| {
            let builder = builder
                .with_clients(1)
                .with_administrators()
                .with_memory_limits()
                .without_tokio()
                .with_environment(environment.clone());
            workloads.iter().fold(builder, |builder, drawn| (drawn.kind.add)(builder, drawn))
        };
        let builder = Cluster::builder(self.seed);
        let mut cluster = configure(builder.with_trace(self.trace)).start_nodes()?;
        cluster.enable_untimely_backups();
        prepare(&mut cluster);
        cluster.inject_targeted_faults(seeded(self.seed, "targeted faults"))?;
        cluster.swarm(actions, self.time)?;
        cluster.verify()?;
        cluster.check_stores()?;
        cluster.check_idle_cost(configure)?;
        Ok(cluster.report())
    }

    /// Returns the pairs of an action and a workload or factor that none of the runs had.
    pub fn missing_pairs<'a>(
        reports: impl IntoIterator<Item = &'a ClusterReport>,
    ) -> Vec<(Action, String)> {
        let occurred: BTreeSet<_> = reports.into_iter().flat_map(|report| &report.pairs).collect();
        let kinds = KINDS.iter().map(|kind| kind.name.to_owned());
        let factors = Factor::ALL.iter().map(|factor| format!("{factor:?}"));
        let mut missing = Vec::new();
        for name in kinds.chain(factors) {
            missing.extend(Action::ALL.iter().map(|action| (*action, name.clone())));
        }
        missing.retain(|pair| !occurred.contains(pair));
        sort(&mut missing);
        missing
    }
}

impl Kind {
    const fn of<W: Draw>() -> Self {
        Self {
            name: W::KIND,
            is_single: W::IS_SINGLE,
            describe: |drawn| format!("{:?}", drawn.create::<W>()),
            add: |builder, drawn| {
                let workload = drawn.create::<W>();
                if drawn.is_open {
                    builder.with_workload(workload)
                } else {
                    builder.with_closed_workload(workload)
                }
            },
        }
    }
}

impl Drawn {
    fn create<W: Draw>(&self) -> W {
        W::draw(self.name.clone(), self.pause, &mut Rng::new(self.settings))
    }
}

fn draw_workloads(kinds: &'static [Kind], rng: &mut Rng) -> Vec<Drawn> {
    let count = match rng.below(100) {
        0..75 => 1 + rng.below(5),
        75..93 => 6 + rng.below(4),
        _ => 12 + rng.below(5),
    };
    // Many workloads share the rate of a few.
    let pause = Duration::from_millis(500 * count.max(4));
    let mut workloads = Vec::new();
    let mut kinds = Vec::from_iter(kinds);
    for number in 0..count {
        if kinds.is_empty() {
            break;
        }
        let at = rng.below(kinds.len() as u64) as usize;
        let kind = if kinds[at].is_single { kinds.remove(at) } else { kinds[at] };
        let name = format!("{}-{number}", kind.name);
        let is_open = number == 0 || rng.chance(850_000);
        let drawn = Drawn { kind, name, pause, settings: rng.bytes(), is_open };
        let state = if is_open { "" } else { "closed " };
        if includes(format_args!("{state}workload {}", (kind.describe)(&drawn))) {
            workloads.push(drawn);
        }
    }
    workloads
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

/// Repeats an operation that adds no data until it succeeds. It has to work on a full volume.
async fn retry<T, E: fmt::Display, F>(node: &crate::Node, operation: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, E>>,
{
    retry_adding(node, operation, || ready(false)).await
}

/// Repeats an operation until it succeeds. After a failure, `adds_data` tells whether it needs room.
async fn retry_adding<T, E: fmt::Display, F, G>(
    node: &crate::Node,
    operation: impl Fn() -> F,
    adds_data: impl Fn() -> G,
) -> T
where
    F: Future<Output = Result<T, E>>,
    G: Future<Output = bool>,
{
    loop {
        let error = match operation().await {
            Ok(value) => return value,
            Err(error) => error.to_string(),
        };
        if adds_data().await {
            node.note_error(error);
        } else {
            node.note_error_without_growth(error);
        }
        node.sleep_up_to(Duration::from_secs(2)).await;
    }
}
