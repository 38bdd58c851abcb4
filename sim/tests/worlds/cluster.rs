//! `Cluster` as a user sees it: each procedure works, and each check can fail.

use std::{fs, future::pending, panic::catch_unwind, path::Path, time::Duration};

use futures_util::FutureExt;
use mosaik_collections::Map;
use mosaik_sim::{
    Action, CheckError, Cluster, ClusterReport, Collection, Environment, Excuse, Factor, Failure,
    Node, Outcome, Rule, Workload,
    level2::{Host, NetworkBuilder},
    sweep,
};
use mosaik_testkit::size;

const SECOND: Duration = Duration::from_secs(1);

/// A bug of the service.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    None,
    /// It acknowledges a write that it has only queued.
    EarlyAcknowledgement,
    /// It refuses writes, but applies them.
    FalseRefusal,
    /// It hangs while any server is away.
    NeedsAllServers,
    /// Its tokens start again with each process.
    VolatileTokens,
    /// It leaves its data outside of the zone.
    NoZone,
    /// It acknowledges writes that it never makes.
    StoresNothing,
    /// It hangs before its first write.
    NeverBegins,
}

struct Shop(Bug);

impl Shop {
    fn orders(&self, node: &Node) -> Map<u64, ()> {
        match self.0 {
            Bug::NoZone => Map::<u64, ()>::new(node.network(), "orders"),
            _ => Map::<u64, ()>::writer_with_config(node.network(), "orders", node.config()),
        }
    }
}

impl Workload for Shop {
    async fn run(&self, node: Node) {
        let orders = self.orders(&node);
        if self.0 == Bug::NeverBegins {
            pending::<()>().await;
        }
        for count in 0..u64::MAX {
            node.next_operation(SECOND).await;
            if self.0 == Bug::NeedsAllServers && count > 0 {
                orders.admin().redundant().await;
            }
            let write = node.begin_write();
            if self.0 == Bug::StoresNothing {
                write.finish(Outcome::Acknowledged);
                continue;
            }
            let insert = orders.insert(write.id(), ());
            match self.0 {
                Bug::EarlyAcknowledgement => write.finish(Outcome::Acknowledged),
                Bug::FalseRefusal if count == 3 => write.finish(Outcome::Refused),
                _ => write.finish(&insert.await),
            }
            if self.0 == Bug::VolatileTokens && node.host().id().0 == 0 {
                node.begin_read().check_token(count);
            }
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let orders = self.orders(&node);
        let read = node.begin_read();
        orders.sync().await?;
        read.check_content(orders.keys());
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let orders = Map::<u64, ()>::reader(node.network(), "orders");
        while orders.is_empty() {
            node.host().sleep(SECOND).await;
        }
        node.fail(Rule::Isolation, "an outsider has the orders");
    }

    fn collection(&self) -> Option<Collection> {
        Some(Collection::named("orders"))
    }
}

fn run(
    seed: u64,
    bug: Bug,
    environment: Environment,
    actions: &[Action],
) -> Result<ClusterReport, Failure> {
    let builder = Cluster::builder(seed).with_environment(environment);
    let mut cluster = builder.with_workload(Shop(bug)).start_nodes()?;
    cluster.run_for(5 * SECOND)?;
    for action in actions {
        cluster.apply(*action)?;
        cluster.run_for(2 * SECOND)?;
    }
    cluster.verify()?;
    Ok(cluster.report())
}

/// Returns the message of the first of ten seeds that fails.
fn first_failure(bug: Bug, environment: &Environment, actions: &[Action]) -> String {
    let failure = (1..=10).find_map(|seed| run(seed, bug, environment.clone(), actions).err());
    failure.expect("the bug is found").to_string()
}

#[test]
fn a_service_keeps_its_data_through_the_procedures_of_the_runbook() {
    use Action::{Backup, Compact, Deploy, Recover, Replace, Restore, RotateSecret};
    let actions = [Deploy, Backup, Replace, Compact, Restore, RotateSecret, Recover];
    let environment = Environment::default().with(Factor::Secret).with(Factor::SeedByName);
    let report = run(1, Bug::None, environment, &actions).unwrap();
    assert!(report.acknowledged > 100, "{report}");
    assert!(report.excused[&Excuse::Restore] > 0, "the writes after the backup are lost");
    for action in actions {
        assert!(report.pairs.contains(&(action, "Shop".into())), "{action:?} did nothing");
    }
}

#[test]
fn a_deployment_reopens_a_closed_collection_that_has_one_voter() {
    let is_deployed = |seed| {
        let builder = Cluster::builder(seed).with_workload(Shop(Bug::None));
        let mut cluster = builder.start_nodes().unwrap();
        cluster.run_for(5 * SECOND).unwrap();
        let servers = cluster.servers().to_vec();
        for server in &servers[1..] {
            let admin = cluster.network(*server).unwrap().groups().admins().remove(0);
            cluster.world().host(*server).spawn(async move { admin.retire().await.unwrap() });
            cluster.run_for(2 * SECOND).unwrap();
        }
        let voter = cluster.network(servers[0]).unwrap();
        assert_eq!(voter.groups().admins()[0].status().voters.len(), 1);
        cluster.apply(Action::Close).unwrap();
        cluster.run_for(2 * SECOND).unwrap();
        cluster.apply(Action::Add).unwrap();
        let has_restarted = voter.closed().now_or_never().is_some();
        cluster.verify().unwrap();
        has_restarted
    };
    assert!((1..=20).any(is_deployed), "the operator never chose a deployment");
}

#[test]
fn a_seed_has_one_trace() {
    let environment = Environment::default().with(Factor::PowerLoss).with(Factor::BlockedUdp);
    let [first, again, other] =
        [2, 2, 3].map(|seed| run(seed, Bug::None, environment.clone(), &[Action::Backup]));
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[test]
fn a_write_that_is_acknowledged_early_is_found_missing() {
    let environment = Environment::default().with(Factor::Partitions).with(Factor::Kills);
    // In a seed that only delays such a write, it shows as a stale read.
    let is_lost = |seed| {
        let result = run(seed, Bug::EarlyAcknowledgement, environment.clone(), &[]);
        result.is_err_and(|it| it.to_string().contains("acknowledged writes are missing"))
    };
    assert!((1..=20).any(is_lost));
}

#[test]
fn a_refused_write_is_found_present() {
    let failure = first_failure(Bug::FalseRefusal, &Environment::default(), &[]);
    assert!(failure.contains("which was refused"), "{failure}");
}

#[test]
fn a_service_must_make_progress_with_only_a_quorum() {
    let environment = Environment::default().with(Factor::Freezes);
    let failure = first_failure(Bug::NeedsAllServers, &environment, &[]);
    assert!(failure.contains("no operation has completed"), "{failure}");
}

#[test]
fn a_token_that_falls_after_a_deployment_is_found() {
    let failure = first_failure(Bug::VolatileTokens, &Environment::default(), &[Action::Deploy]);
    assert!(failure.starts_with("safety: Fencing"), "{failure}");
}

#[test]
fn an_outsider_gets_only_data_outside_of_the_zone() {
    let environment = Environment::default().with(Factor::Zone);
    run(1, Bug::None, environment.clone(), &[]).unwrap();
    let failure = first_failure(Bug::NoZone, &environment, &[]);
    assert!(failure.starts_with("safety: Isolation"), "{failure}");
}

#[test]
fn a_service_that_stores_nothing_fails_in_every_environment() {
    for seed in 1..=size::pick(4, 60) {
        let builder =
            Cluster::builder(seed).with_environment(Environment::swarm().with(Factor::Zone));
        let cluster = builder.with_workload(Shop(Bug::StoresNothing)).start_nodes();
        let failure = cluster.and_then(|mut cluster| cluster.verify()).unwrap_err().to_string();
        assert!(failure.contains("acknowledged writes are missing"), "seed {seed}: {failure}");
    }
}

#[test]
fn a_workload_that_does_nothing_fails() {
    let failure = first_failure(Bug::NeverBegins, &Environment::default(), &[]);
    assert!(failure.contains("it has never had a write acknowledged"), "{failure}");
}

#[test]
fn a_program_that_keeps_exiting_fails_with_its_error() {
    let program = |host: Host, builder: NetworkBuilder| async move {
        let _network = builder.build().await.map_err(|_| "no node")?;
        host.sleep(7 * SECOND).await;
        Err("a corrupt order")
    };
    let mut cluster = Cluster::builder(1).with_hosts(1).start(program).unwrap();
    let failure = cluster.verify().unwrap_err().to_string();
    assert!(failure.contains("all hosts are healthy: a corrupt order"), "{failure}");
}

#[test]
fn a_program_that_cannot_start_fails_with_its_error() {
    let failure = Cluster::builder(1).start(|_, _| async { Err("no such setting") }).unwrap_err();
    assert!(failure.to_string().contains("the start fails: no such setting"), "{failure}");
}

#[test]
fn a_program_that_ignores_the_request_to_stop_is_killed() {
    let program = |_, builder: NetworkBuilder| async move {
        let _network = builder.build().await?;
        pending::<Result<(), mosaik_driver::Error>>().await
    };
    let mut cluster = Cluster::builder(1).with_hosts(1).start(program).unwrap();
    let failure = cluster.apply(Action::Deploy).unwrap_err().to_string();
    assert!(failure.contains("was killed"), "{failure}");
    assert!(cluster.report().time > 30 * SECOND);
}

#[test]
fn a_sweep_prints_a_small_plan_and_the_command_that_replays_it() {
    let environment = Environment::default().with(Factor::ClockJumps);
    let test = |seed| {
        let builder = Cluster::builder(seed).with_hosts(1).with_environment(environment.clone());
        let mut cluster = builder.with_workload(Shop(Bug::VolatileTokens)).start_nodes()?;
        cluster.run_for(5 * SECOND)?;
        cluster.swarm(&[Action::Deploy], 30 * SECOND)?;
        cluster.run_for(5 * SECOND)
    };
    let panic = catch_unwind(|| sweep(1..2, test)).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    let (_, plan) = message.split_once("\nplan:\n").unwrap();
    let [entry, replay] = plan.lines().collect::<Vec<_>>()[..] else { panic!("{message}") };
    let number = entry.strip_suffix("  action Deploy").unwrap().trim();
    let command = format!("replay: MOSAIK_SIM_SEED=1 MOSAIK_SIM_KEEP={number} cargo test ");
    assert!(replay.starts_with(&command), "{replay}");
}

#[test]
fn each_excuse_cites_a_section_of_the_manual() {
    for excuse in Excuse::ALL {
        let (page, anchor) = excuse.guarantee().split_once('#').unwrap();
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page));
        let text = text.unwrap();
        let mut headings = text.lines().filter(|line| line.starts_with('#'));
        let anchor_of =
            |line: &str| line.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-");
        assert!(headings.any(|line| anchor_of(line) == anchor), "{excuse}");
    }
}
