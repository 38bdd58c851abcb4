//! Tasks that do not await each write: batches, best-effort writes, and futures that are dropped, kept
//! or cancelled (COL-40, COL-42, GRP-70, GRP-144, GRP-153, GRP-155, GRP-156, GRP-199).
//!
//! The checks compare the content of a store with what each task was told. A restore or a deletion
//! would excuse any missing write, so these nodes have a network of their own.

mod batch;
mod cut_off;
mod history;
mod plan;
mod steps;
mod task;

use std::sync::{Arc, Mutex};

use mosaik_collections::{Store, best_effort};

use self::{
    plan::Round,
    task::{Shared, Task},
};
use super::servers::{STORE, Servers};
use crate::{
    Cluster, Failure,
    cluster::{includes, lock, production_world, seeded},
    executor::{Host, NetworkBuilder, Options},
};

const ROUNDS: usize = 4;

type Flow<T = ()> = Result<T, Failure>;

/// Runs the rounds that the seed draws on a member without a disk.
pub(super) fn run(seed: u64, trace: bool) -> Flow {
    let rng = &mut seeded(seed, "loaders");
    let names_tasks = rng.chance(250_000);
    let mut rounds = Vec::from_iter((0..ROUNDS).map(|number| Round::draw(number, rng)));
    let tasks = if names_tasks { "named" } else { "unnamed" };
    rounds.retain(|round| includes(format_args!("loaders in {tasks} tasks: {round:?}")));
    if rounds.is_empty() {
        return Ok(());
    }
    let mut world = production_world(seed, Options { trace, ..Options::default() });
    if !names_tasks {
        world.hide_task_ids();
    }
    let mut servers = Servers::start(Cluster::without_tokio(world), "loaders", rng, serve)?;
    let (host, network) = servers.add_client(rng, configure);
    let store = <Store>::new(&network, STORE);
    servers.wait_until("the join", || store.is_online())?;
    for round in rounds {
        let shared = Shared::new(host.clone(), store.clone(), round, names_tasks);
        run_round(&mut servers, &Arc::new(shared))?;
    }
    cut_off::run(&mut servers, host.id(), &store)
}

fn run_round(servers: &mut Servers, shared: &Arc<Shared>) -> Flow {
    let round = &shared.round;
    let healed_at = round.incident.as_ref().map(|incident| servers.schedule(incident));
    let results = Arc::new(Mutex::new(Vec::new()));
    for number in 0..round.tasks {
        let (task, results) = (Task::new(shared, number), Arc::clone(&results));
        shared.host.spawn(async move {
            let result = steps::run(task).await;
            lock(&results).push(result);
        });
    }
    servers.wait_until("a round", || lock(&results).len() == round.tasks)?;
    lock(&results).drain(..).collect::<Flow>()?;
    if let Some(healed_at) = healed_at {
        servers.recover(healed_at)?;
    }
    servers.wait("the last writes", Task::new(shared, round.tasks).collect_reports())?;
    shared.check()
}

fn configure(builder: NetworkBuilder) -> NetworkBuilder {
    builder.with_founders(2)
}

async fn serve(host: Host, builder: NetworkBuilder) -> Result<(), String> {
    let network = configure(builder).build().await.map_err(|error| error.to_string())?;
    let store = <Store>::new(&network, STORE);
    // A group has one voter until its first write.
    best_effort(|| store.counter("starts").add(1));
    host.stopping().await;
    network.shutdown().await;
    Ok(())
}

fn unsafe_because<T>(what: impl std::fmt::Display) -> Flow<T> {
    Err(Failure::Safety(format!("loaders: {what}")))
}
