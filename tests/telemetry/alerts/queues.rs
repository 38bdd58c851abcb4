//! Job queues that nobody works off, each with all the alerts that it raises.

use std::convert::identity;

use mosaik::collections::{Queue, Store};

use super::site::Site;

/// Opens a queue on all three servers, and returns that of the first. The stores have to be kept.
fn open(site: &mut Site) -> (Queue<u8>, Vec<Store>) {
    let stores = Vec::from_iter((0..3).map(|host| site.store(host)));
    let mails = site.cluster.wait(stores[0].queue("mails")).expect("created");
    (mails, stores)
}

#[test]
fn a_queue_without_workers_warns_and_then_its_backlog_does() {
    Site::run(3, identity, |site| {
        let (mails, _stores) = open(site);
        site.expect_lasting(&[]);
        site.cluster.wait(mails.push(1)).expect("committed");
        site.pass(7);
        site.replay.expect(&["QueueWithoutWorkers"]);
        site.pass(12);
        site.replay.expect(&["QueueWithoutWorkers", "OldBacklog"]);

        // This worker is stuck on the first job, and the second one waits.
        site.cluster.wait(mails.push(2)).expect("committed");
        let mut worker = mails.worker(1);
        let job = site.cluster.wait(worker.next()).expect("a job");
        site.pass(1);
        site.replay.expect(&["OldBacklog"]);
        site.cluster.wait(job.confirm()).expect("confirmed");
        let job = site.cluster.wait(worker.next()).expect("a job");
        site.cluster.wait(job.confirm()).expect("confirmed");
        site.expect_lasting(&[]);
    });
}

#[test]
fn a_dead_letter_warns_for_an_hour_even_if_no_scrape_precedes_it() {
    Site::run(3, identity, |site| {
        let (mails, _stores) = open(site);
        let mut worker = mails.worker(1);
        for _ in 0..2 {
            site.cluster.wait(mails.push(1)).expect("committed");
            let job = site.cluster.wait(worker.next()).expect("a job");
            site.cluster.wait(job.reject("no such address")).expect("rejected");
            site.expect_lasting(&["DeadLetters"]);
            site.replay.hold(50);
            site.replay.expect(&[]);
        }
    });
}
