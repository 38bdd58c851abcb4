//! The rules for jobs whose workers have sessions.

use mosaik::collections::{JobFailure, JobState, Queue};
use serde::{Deserialize, Serialize};

use super::shop::{Process, SECOND, join, next, shop};
use crate::common::{log, simulated_nodes::Nodes as _};

#[test]
fn que_24_a_crash_kills_only_the_job_that_has_started() {
    let (mut cluster, [server, _second, _third]) = shop(1);
    let queue = server.queue::<u8>(&mut cluster).with_retries(0);
    let ids = cluster.wait(queue.push_many([1, 2, 3])).expect("committed");
    let client = Process::client(&mut cluster);
    let mut worker = client.queue::<u8>(&mut cluster).worker(3);
    let _job = next(&mut cluster, &mut worker);
    cluster.crash(client.host);
    cluster.wait_until(|| queue.stats().running == 0);
    let jobs = queue.jobs(None, None, 9).into_iter().map(|job| (job.state, job.deliveries));
    assert!(jobs.eq([(JobState::Dead, 1), (JobState::Ready, 0), (JobState::Ready, 0)]));
    let line = format!("job={} deliveries=1 cause=\"the worker stopped", ids[0]);
    assert!(log::lines(&line) > 0, "{}", log::warnings());
}

#[test]
fn que_25_a_job_that_keeps_crashing_its_workers_is_set_aside() {
    let (mut cluster, [server, _second, _third]) = shop(2);
    let queue = server.queue::<u8>(&mut cluster);
    cluster.wait(queue.push(1)).expect("committed");
    for crashes in 1..=3 {
        let client = Process::client(&mut cluster);
        let mut worker = client.queue::<u8>(&mut cluster).worker(1).with_max_crashes(3);
        let job = next(&mut cluster, &mut worker);
        assert_eq!(job.deliveries(), crashes);
        cluster.crash(client.host);
    }
    cluster.wait_until(|| queue.is_empty());
    assert_eq!(queue.dead_letters()[0].cause, JobFailure::WorkerLost);
    assert!(log::lines("a job may be crashing its workers") > 0);
}

mod old {
    #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
    pub(super) enum Task {
        Pack,
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Task {
    Pack,
    Ship,
}

#[test]
fn que_26_an_old_worker_leaves_new_jobs_to_a_new_one() {
    let (mut cluster, [new, old, _third]) = shop(3);
    let queue = new.queue::<Task>(&mut cluster).with_retries(0);
    cluster.wait(queue.push_many([Task::Ship, Task::Ship, Task::Pack])).expect("committed");
    let mut worker = old.queue::<old::Task>(&mut cluster).worker(1);
    let job = next(&mut cluster, &mut worker);
    cluster.wait(job.confirm()).expect("confirmed");
    cluster.assert_pending(SECOND, worker.next());
    let version = queue.version();
    cluster.assert_pending(10 * SECOND, worker.next());
    assert_eq!(queue.version(), version, "the jobs are not offered again");
    assert_eq!(queue.jobs(JobState::Ready, None, 9)[0].cause, Some(JobFailure::Undecodable));

    let mut worker = queue.worker(2);
    let deliveries = [(); 2].map(|()| next(&mut cluster, &mut worker)).map(|job| job.deliveries());
    assert_eq!(deliveries, [1, 1]);
}

#[test]
fn que_28_a_postponed_job_keeps_its_deliveries() {
    let (mut cluster, [server, _second, _third]) = shop(4);
    let queue = server.queue::<u8>(&mut cluster).with_retries(0);
    cluster.wait(queue.push(1)).expect("committed");
    let mut worker = queue.worker(1);
    for _ in 0..3 {
        let job = next(&mut cluster, &mut worker);
        assert_eq!(job.deliveries(), 1);
        cluster.wait(job.postpone(5 * SECOND)).expect("postponed");
        cluster.assert_pending(4 * SECOND, worker.next());
    }
}

#[test]
fn que_23_a_worker_passes_the_gate_when_it_joins() {
    let (mut cluster, [server, _second, _third]) = shop(5);
    let queue = Queue::<u8>::new(&server.network, "alone").with_retries(0);
    cluster.wait(queue.when().online());
    let mut worker = queue.worker(1).with_ack_timeout(SECOND);
    join(&mut cluster, &mut worker);
    cluster.wait(queue.push(1)).expect("committed");
    cluster.pass(5 * SECOND);
    assert_eq!(
        next(&mut cluster, &mut worker).deliveries(),
        1,
        "the missed deadline did not count"
    );
}
