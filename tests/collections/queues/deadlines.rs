//! The deadlines of jobs, by the clocks of their workers.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::collections::JobFailure;
use mosaik_sim::Fault;

use super::shop::{SECOND, join, next, shop};
use crate::common::simulated_nodes::Nodes as _;

#[test]
fn que_45_a_worker_that_is_cut_off_gets_its_full_time_and_stops_before_the_next_starts() {
    for extension in [None, Some(8 * SECOND)] {
        let (mut cluster, [server, _second, far]) = shop(1);
        let queue = server.queue::<u8>(&mut cluster);
        let worker = far.queue::<u8>(&mut cluster).worker(1).with_session_timeout(60 * SECOND);
        let mut worker = worker.with_ack_timeout(5 * SECOND);
        join(&mut cluster, &mut worker);
        cluster.pass(20 * SECOND);
        cluster.wait(queue.push(1)).expect("committed");
        let job = next(&mut cluster, &mut worker);
        if let Some(time) = extension {
            cluster.pass(SECOND);
            cluster.wait(job.extend_deadline(time)).expect("extended");
        }
        cluster.pass(SECOND / 10);
        cluster.isolate(far.host);
        cluster.pass(extension.unwrap_or(5 * SECOND) - SECOND / 5);
        assert!(!job.is_lost());

        cluster.wait(job.lost());
        assert_eq!(queue.stats().running, 1);
        let again = cluster.within(3 * SECOND, queue.worker(1).next()).flatten();
        assert_eq!(again.expect("the session does not delay it").deliveries(), 2);
    }
}

#[test]
fn que_46_a_worker_that_hears_of_a_job_late_does_not_outlast_its_deadline() {
    let (mut cluster, mut processes) = shop(2);
    let leader = processes[0].store.admin().status().leader;
    processes.sort_by_key(|it| Some(it.network.local().id()) != leader);
    let [server, _second, far] = processes;
    let queue = server.queue::<u8>(&mut cluster);
    let worker = far.queue::<u8>(&mut cluster).worker(1).with_session_timeout(60 * SECOND);
    let mut worker = worker.with_ack_timeout(5 * SECOND);
    join(&mut cluster, &mut worker);
    cluster.world().inject(Fault::Freeze(far.host, 3 * SECOND));
    cluster.wait(queue.push(1)).expect("committed");
    let job = next(&mut cluster, &mut worker);
    cluster.isolate(far.host);
    cluster.pass(4 * SECOND);
    assert!(!job.is_lost());

    let _again = next(&mut cluster, &mut queue.worker(1));
    assert!(job.lost().now_or_never().is_some());
}

#[test]
fn a_job_that_is_dropped_at_its_deadline_fails_for_that_reason() {
    for timeout in [Duration::ZERO, SECOND] {
        let (mut cluster, [server, _second, _third]) = shop(3);
        let queue = server.queue::<u8>(&mut cluster).with_retries(0);
        cluster.wait(queue.push(1)).expect("committed");
        let job = next(&mut cluster, &mut queue.worker(1).with_ack_timeout(timeout));
        cluster.wait(job.lost());
        drop(job);
        cluster.wait_until(|| queue.stats().dead == 1);
        assert_eq!(queue.dead_letters()[0].cause, JobFailure::Deadline);
    }
}
