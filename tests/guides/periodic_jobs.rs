//! The recipe for periodic jobs, in `job-queues.md`.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::{join, join_all, try_join_all};
use mosaik::collections::{JobId, JobState, Queue};
use mosaik_sim::{
    Action, CheckError, Cluster, Environment, Factor, HostId, Node, Role, Rule, Workload,
};
use mosaik_testkit::seeds;

use super::site::{Scenario, Site, printed};
use crate::common::simulated_nodes::{Nodes as _, modelled};

const SECOND: Duration = Duration::from_secs(1);
const PERIOD: Duration = Duration::from_secs(4);

#[rustfmt::skip]
mod reports {
    use mosaik::prelude::*;
    use std::time::Duration;

    pub(super) async fn seed(reports: &Queue<()>, period: Duration) -> anyhow::Result<()> {
        reports.schedule("report", (), period).await?;
        Ok(())
    }

    pub(super) async fn work(reports: Queue<()>, period: Duration) {
        let mut worker = reports.worker(1);
        loop {
            if let Err(error) = seed(&reports, period).await {
                eprintln!("{error}"); // the next round tries again
            }
            let Ok(next) = tokio::time::timeout(Duration::from_secs(1), worker.next()).await else { continue };
            let Some(job) = next else { return }; // the node has shut down
            report().await;
            if let Err(error) = job.confirm().await {
                eprintln!("{error}"); // the job may run again; the worker continues after an outage
            }
        }
    }

    async fn report() {
        crate::guides::site::work(String::new(), crate::guides::site::WORK).await;
    }

    mod tokio {
        pub(super) mod time {
            use std::{pin::pin, time::Duration};

            use futures::future::{Either, select};

            pub(crate) async fn timeout<F: Future>(time: Duration, future: F) -> Result<F::Output, ()> {
                match select(pin!(future), pin!(crate::guides::site::sleep(time))).await {
                    Either::Left((output, _)) => Ok(output),
                    Either::Right(_) => Err(()),
                }
            }
        }
    }
}

#[test]
fn the_reports_neither_double_nor_stop() {
    for scenario in Scenario::with_outage() {
        let mut site = Site::new(scenario);
        let [queue, ..] = &site.open(|server| Queue::<()>::new(server, "reports"));
        site.start(|network| async move {
            reports::work(Queue::new(&network, "reports"), PERIOD).await;
            Ok(())
        });
        site.interrupt(site.all_have_printed("start "));

        let done = printed("done ").len();
        site.cluster.wait_until(|| printed("done ").len() > done + 1);
        let start = site.cluster.now();
        site.cluster.wait_until(|| {
            assert!(queue.len() <= 1, "{:?}", queue.stats());
            printed("done ").len() > done + 3
        });
        let elapsed = site.cluster.now().since(start);
        assert!((2 * PERIOD..2 * (PERIOD + SECOND)).contains(&elapsed), "{elapsed:?}");
    }
}

/// Three servers that seed the schedule, and have no worker of their own.
struct Seeders {
    cluster: Cluster,
    hosts: [HostId; 3],
    queues: [Queue<()>; 3],
}

impl Seeders {
    fn start(mut cluster: Cluster, hosts: [HostId; 3], window: Duration) -> Self {
        let open = |host| Queue::new(&cluster.start(host), "reports").with_dedup_window(window);
        let queues = hosts.map(open);
        for queue in &queues {
            cluster.wait(queue.when().online());
        }
        Self { cluster, hosts, queues }
    }

    /// Seeds on all hosts at once, each second for this long. Returns the jobs that are not dead.
    fn seed_for(&mut self, time: Duration) -> Vec<JobId> {
        for _ in 0..time.as_secs() {
            let seeds = self.queues.iter().map(|queue| reports::seed(queue, PERIOD));
            self.cluster.wait(join_all(seeds)).into_iter().for_each(|it| it.expect("seeded"));
            self.cluster.pass(SECOND);
        }
        let jobs = self.queues[0].jobs(None, None, 9).into_iter();
        jobs.filter(|job| job.state != JobState::Dead).map(|job| job.id).collect()
    }
}

#[test]
fn seeds_keep_exactly_one_run_in_every_state() {
    for window in [SECOND, PERIOD, 600 * SECOND] {
        let mut cluster = modelled(1);
        let hosts = [(); 3].map(|()| cluster.add_node(Role::Server, |it| it.with_founders(3)));
        let mut site = Seeders::start(cluster, hosts, window);
        let first = site.seed_for(SECOND);
        assert_eq!(first.len(), 1);

        site.hosts.into_iter().for_each(|host| site.cluster.crash(host));
        site.cluster.pass(3 * PERIOD);
        let mut site = Seeders::start(site.cluster, site.hosts, window);
        assert_eq!(site.seed_for(3 * PERIOD), first, "it has waited, and is due");
        let job = site.cluster.wait(site.queues[0].worker(1).next()).expect("a job");
        assert_eq!(site.seed_for(2 * PERIOD), first, "it runs");

        site.cluster.wait(job.reject("no")).expect("rejected");
        let full = site.queues[0].clone().with_max_bytes(300);
        site.cluster.wait(reports::seed(&full, PERIOD)).expect_err("the dead letter fills it");
        let second = site.seed_for(SECOND);
        assert!(second.len() == 1 && second > first, "{second:?}");
        site.cluster.wait(site.queues[0].purge(None)).expect("purged");
        let third = site.seed_for(PERIOD + SECOND);
        assert!(third.len() == 1 && third > second, "{third:?}");
    }
}

#[test]
fn que_52_a_changed_period_takes_effect() {
    const DAY: Duration = Duration::from_secs(86_400);
    for is_purged in [false, true] {
        let mut cluster = modelled(1);
        let hosts = [(); 3].map(|()| cluster.add_node(Role::Server, |it| it.with_founders(3)));
        let Seeders { mut cluster, queues, .. } = Seeders::start(cluster, hosts, DAY);
        let mut worker = queues[0].worker(1);
        // Each step lasts 10 s, and gives the period of each host and the number of runs.
        for (periods, expected) in [
            ([DAY; 3], 0),
            // Without a purge, the first run is overdue.
            ([PERIOD; 3], if is_purged { 2 } else { 3 }),
            ([DAY; 3], usize::from(!is_purged)),
            ([DAY, DAY, PERIOD], if is_purged { 2 } else { 3 }),
        ] {
            if is_purged {
                cluster.wait(queues[0].purge(None)).expect("purged");
            }
            let start = cluster.now();
            let mut runs = 0;
            while cluster.now().since(start) < PERIOD * 5 / 2 {
                let seeds =
                    queues.iter().zip(periods).map(|(it, period)| reports::seed(it, period));
                cluster.wait(try_join_all(seeds)).expect("seeded");
                assert!(queues[0].len() <= 1, "{:?}", queues[0].stats());
                if let Some(job) = cluster.within(SECOND / 2, worker.next()).flatten() {
                    cluster.wait(job.confirm()).expect("confirmed");
                    runs += 1;
                }
            }
            assert_eq!(runs, expected, "{periods:?}, purged: {is_purged}");
        }
    }
}

#[test]
fn que_52_a_shorter_period_changes_neither_a_retry_nor_another_job() {
    let mut cluster = modelled(1);
    let hosts = [(); 3].map(|()| cluster.add_node(Role::Server, |it| it.with_founders(3)));
    let mut site = Seeders::start(cluster, hosts, PERIOD);
    site.cluster.wait(site.queues[0].schedule("other", (), 100 * PERIOD)).expect("added");
    let jobs = site.seed_for(SECOND);
    let job = site.cluster.wait(site.queues[0].worker(1).next()).expect("a job");
    site.cluster.wait(job.retry_after(100 * PERIOD)).expect("released");
    assert_eq!(site.seed_for(2 * PERIOD), jobs);
    assert_eq!(site.queues[0].stats().delayed, 2);
}

/// Runs the recipe on every host, and records each run that a host sees.
struct Reports(Arc<Mutex<BTreeSet<JobId>>>);

impl Workload for Reports {
    async fn run(&self, node: Node) {
        let queue = Queue::<()>::new(node.network(), "reports");
        node.expect_progress();
        let watch = async {
            let mut last = None;
            queue.when().loaded().await;
            loop {
                node.host().sleep(SECOND / 2).await;
                for job in queue.jobs(None, last, 9) {
                    last = Some(job.id);
                    self.0.lock().expect("no panic").insert(job.id);
                    node.note_progress();
                }
                if queue.stats().running > 1 {
                    node.fail(Rule::Durability, "two runs overlap");
                }
            }
        };
        join(reports::work(queue.clone(), PERIOD), watch).await;
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let queue = Queue::<()>::new(node.network(), "reports");
        queue.sync().await?;
        if queue.len() > 1 { Err(format!("{:?}", queue.stats()).into()) } else { Ok(()) }
    }
}

#[test]
fn the_schedule_survives_deployments_and_faults() {
    let faults = [Factor::Kills, Factor::PowerLoss, Factor::Partitions, Factor::Freezes];
    mosaik_sim::sweep(seeds::sweep(0..2, 40), |seed| {
        let runs = Arc::default();
        let builder = Cluster::builder(seed)
            .with_environment(faults.into_iter().fold(Environment::default(), Environment::with))
            .with_workload(Reports(Arc::clone(&runs)));
        let mut cluster = builder.start(move |host, builder| async move {
            let builder = if seed % 2 == 0 { builder } else { builder.without_autopilot() };
            let network = builder.build().await?;
            host.stopping().await;
            network.shutdown().await;
            anyhow::Ok(())
        })?;
        cluster.swarm(&[Action::Deploy], 40 * SECOND)?;
        cluster.verify()?;
        let periods =
            cluster.now().since(mosaik::proto::time::Instant::ZERO).as_secs() / PERIOD.as_secs();
        let runs = runs.lock().expect("no panic").len() as u64;
        assert!((2..=periods + 1).contains(&runs), "{runs} runs in {periods} periods");
        Ok(())
    });
}
