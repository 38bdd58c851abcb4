//! The workers of durable queues, in `job-queues.md` and `cluster-without-rust.md`.

use mosaik::{
    collections::{Queue, Store},
    json::Document,
};
use mosaik_sim::Role;

use super::site::{Scenario, Site, assert_each, assert_no_error, printed, sigterm};

const JOBS: u64 = 6;

#[rustfmt::skip]
mod pictures {
    use mosaik::prelude::*;

    pub(super) async fn submit(network: &Network) -> anyhow::Result<()> {
        let pictures = Queue::<String>::new(network, "pictures");
        pictures.push(String::from("cat.png")).await?; // returns once the job is committed
        Ok(())
    }

    pub(super) async fn work(network: &Network) -> anyhow::Result<()> {
        let pictures = Queue::<String>::new(network, "pictures");
        let mut worker = pictures.worker(1); // holds one job at a time
        while let Some(picture) = worker.next().await {
            let name = picture.clone();
            tokio::task::spawn_blocking(move || resize(&name)).await?; // a job that is dropped is delivered again
            if let Err(error) = picture.confirm().await {
                eprintln!("{error}"); // the job may run again; the worker continues after an outage
            }
        }
        Ok(())
    }

    use mosaik::driver::Network;

    fn resize(picture: &str) -> String {
        picture.to_owned()
    }

    mod tokio {
        pub(super) mod task {
            use crate::guides::site::{WORK, work};

            pub(crate) async fn spawn_blocking(resize: impl FnOnce() -> String) -> anyhow::Result<()> {
                work(resize(), WORK).await;
                Ok(())
            }
        }
    }
}

#[test]
fn each_picture_is_resized_and_only_an_interrupted_one_twice() {
    for scenario in Scenario::with_outage() {
        let mut site = Site::new(scenario);
        let [queue, ..] = &site.open(|server| Queue::<String>::new(server, "pictures"));
        site.start(|network| async move { pictures::work(&network).await });
        site.settle();
        for job in 0..JOBS {
            site.cluster.wait(queue.push(job.to_string())).expect("committed");
        }
        site.interrupt(site.all_have_printed("start "));
        site.cluster.wait_until(|| queue.stats().bytes == 0);
        assert_each("done ", JOBS, usize::from(!scenario.is_graceful()));

        site.cluster.wait(pictures::submit(&site.servers[0])).expect("committed");
        site.cluster.wait_until(|| printed("done cat.png").len() == 1);
        assert_no_error();
    }
}

#[rustfmt::skip]
mod invoices {
    use mosaik::{collections::{Condition, Step}, prelude::*};

    pub(super) async fn place(shop: &Store, id: u64, item: String) -> anyhow::Result<()> {
        let (orders, invoices) = (shop.map::<u64, String>("orders"), shop.queue::<u64>("invoices").await?);
        let new = shop.transact().when(&orders, Condition::Absent(id));
        new.then(&orders, Step::Insert(id, item)).then(&invoices, id.into()).await?; // both or neither
        Ok(())
    }

    pub(super) async fn work(shop: &Store) -> anyhow::Result<()> {
        let sent = shop.counter("sent");
        let mut worker = shop.queue::<u64>("invoices").await?.worker(1);
        while let Some(job) = worker.next().await {
            println!("sending invoice {}", *job); // can be repeated
            if let Err(error) = shop.transact().then(&sent, 1).confirming(&job).await {
                eprintln!("{error}"); // the job is delivered again unless the write was committed
            }
        }
        Ok(())
    }
}

#[test]
fn each_invoice_is_counted_once() {
    for scenario in Scenario::with_outage() {
        let mut site = Site::new(scenario);
        let [shop, ..] = &site.stores("shop");
        let queue = site.cluster.wait(shop.queue::<u64>("invoices")).expect("created");
        site.start(|network| async move { invoices::work(&Store::new(&network, "shop")).await });
        site.settle();
        let orders = (0..JOBS).map(|id| invoices::place(shop, id, "a book".into()));
        site.cluster.wait(futures::future::try_join_all(orders)).expect("committed");
        site.interrupt(site.all_have_printed("sending invoice "));
        site.cluster.wait_until(|| queue.stats().bytes == 0);
        assert_eq!(shop.counter("sent").get(), JOBS as i64);
        assert_each("sending invoice ", JOBS, usize::from(!scenario.is_graceful()));
        assert_no_error();
    }
}

#[rustfmt::skip]
mod exports {
    use mosaik::prelude::*;
    use std::time::Duration;

    pub(super) async fn work(network: &Network, exports: Queue<u64>, sigterm: impl Future) {
        let run = async {
            let mut worker = exports.worker(1);
            while let Some(job) = worker.next().await {
                tokio::select! {
                    () = export(*job) => drop(job.confirm().await),
                    () = job.lost() => eprintln!("gave up export {}", *job),
                }
            }
        };
        let stop = async {
            sigterm.await;
            network.shutdown_within(Duration::from_secs(25)).await;
        };
        tokio::join!(run, stop);
    }

    use mosaik::driver::Network;

    /// Takes as many seconds as its id.
    async fn export(id: u64) {
        crate::guides::site::work(id.to_string(), Duration::from_secs(id)).await;
    }
}

/// Runs two exports through a scenario.
fn export(scenario: Scenario, seconds: [u64; 2]) -> Site {
    let mut site = Site::new(scenario);
    let [queue, ..] = &site.open(|server| Queue::<u64>::new(server, "exports"));
    site.start_main(|network| async move {
        exports::work(&network, Queue::new(&network, "exports"), sigterm()).await;
    });
    for job in seconds {
        site.cluster.wait(queue.push(job)).expect("committed");
    }
    site.interrupt(site.all_have_printed("start "));
    site.cluster.wait_until(|| queue.stats().bytes == 0);
    site
}

#[test]
fn an_export_outlasts_a_deployment_and_is_repeated_after_a_crash() {
    for scenario in Scenario::with_outage() {
        let _site = export(scenario, [7, 8]);
        assert_eq!(printed("done ").len(), 2);
        assert_eq!(printed("start ").len(), if scenario.is_graceful() { 2 } else { 3 });
    }
}

#[test]
fn an_export_that_is_too_long_for_the_shutdown_is_given_up_and_repeated() {
    let _site = export(Scenario::Stop(Role::Client), [28, 1]);
    assert_eq!(printed("gave up export "), ["28"]);
    assert_eq!(printed("done ").len(), 2);
}

#[rustfmt::skip]
mod service {
    use mosaik::{json::Document, prelude::*};

    pub(super) async fn service(network: &Network, members: Vec<PeerId>) -> anyhow::Result<()> {
        let config = CollectionConfig::default().non_voting().require(move |peer| members.contains(&peer.id()));
        let store = <Store>::writer_with_config(network, "data", config);
        let stock = store.map::<String, Document>("stock");
        stock.insert("pears".into(), Document::new(&[90, 5])?).await?;

        let mut worker = store.queue::<Document>("mails").await?.worker(1);
        while let Some(job) = worker.next().await {
            println!("{}", job.as_str());
            if let Err(error) = job.confirm().await {
                eprintln!("{error}"); // the job may run again; the worker continues after an outage
            }
        }
        Ok(())
    }

    use mosaik::driver::Network;
}

#[test]
fn a_rust_service_prints_each_mail() {
    for scenario in Scenario::with_outage() {
        let mut site = Site::new(scenario);
        let [data, ..] = &site.stores("data");
        let queue = site.cluster.wait(data.queue::<Document>("mails")).expect("created");
        let members = site.servers.each_ref().map(|server| server.local().id());
        site.start(move |network| async move { service::service(&network, members.into()).await });
        site.settle();
        for job in 0..JOBS {
            drop(queue.push(Document::new(&[job]).expect("JSON")));
        }
        site.interrupt(site.all_have_printed("["));
        site.cluster.wait_until(|| queue.stats().bytes == 0);
        assert!((0..JOBS).all(|job| !printed(&format!("[{job}]")).is_empty()));
        assert!(printed("[").len() as u64 <= JOBS + u64::from(!scenario.is_graceful()));
        assert_no_error();
    }
}
