//! The workers of in-memory queues, in `job-queues.md`.

use mosaik::streams::Producer;

use super::site::{Scenario, Site, assert_each, printed};

const JOBS: u64 = 20;

/// Sends jobs, plays the scenario, and waits until all are confirmed.
fn process(site: &mut Site, producer: &Producer<String>) {
    site.settle();
    for job in 0..JOBS {
        site.cluster.wait(producer.send(job.to_string())).expect("accepted");
    }
    site.interrupt(site.all_have_printed("done "));
    site.cluster.wait(producer.flush()).expect("confirmed");
}

#[rustfmt::skip]
mod pictures {
    use mosaik::prelude::*;

    pub(super) async fn work(network: &Network) {
        let pictures = network.streams().consumer::<String>().with_stream_id("pictures");
        let mut pictures = pictures.shared("resizers").build();
        while let Some(picture) = pictures.next().await {
            if picture.repeated() {
                println!("delivery {} of {}", picture.deliveries(), *picture);
            }
            resize(&picture).await;
            picture.confirm();
        }
    }

    use mosaik::driver::Network;
    use crate::guides::site;

    async fn resize(picture: &str) {
        site::work(picture.to_owned(), site::WORK).await;
    }
}

#[test]
fn each_picture_is_resized_and_a_repeat_is_marked() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let producer = site.servers[0].streams().producer::<String>().with_stream_id("pictures");
        let producer = producer.build().expect("the first producer");
        site.start(|network| async move {
            pictures::work(&network).await;
            Ok(())
        });
        process(&mut site, &producer);
        assert_each("done ", JOBS, 1);
        let started = printed("start ");
        for (position, job) in started.iter().enumerate() {
            assert!(!started[..position].contains(job) || printed("delivery 2 of ").contains(job));
        }
    }
}

#[rustfmt::skip]
mod videos {
    use mosaik::{prelude::*, streams::DeadLetter};
    use std::time::Duration;

    pub(super) fn open(network: &Network) -> anyhow::Result<Producer<String>> {
        let producer = network.streams().producer::<String>().with_stream_id("videos").with_max_deliveries(5);
        let sink = |letter: DeadLetter<String>| eprintln!("{:?}: {}", letter.item(), letter.reason());
        Ok(producer.with_dead_letter_sink(sink).build()?)
    }

    pub(super) async fn work(network: &Network) {
        let minute = Duration::from_secs(60);
        let worker = network.streams().consumer::<String>().with_stream_id("videos").shared("encoders");
        let mut worker = worker.with_ack_timeout(minute).build();
        'jobs: while let Some(video) = worker.next().await {
            for part in 0..10 {
                encode(&video, part).await;
                if video.extend_deadline(minute).is_err() {
                    continue 'jobs; // the deadline has passed, and the job is redelivered
                }
            }
            video.confirm();
        }
    }

    use mosaik::driver::Network;
    use crate::guides::site;

    async fn encode(video: &str, part: u32) {
        site::sleep(site::WORK / 10).await;
        if part == 9 {
            println!("done {video}");
        }
    }
}

#[test]
fn each_video_is_encoded() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let producer = videos::open(&site.servers[0]).expect("a new stream");
        site.start(|network| async move {
            videos::work(&network).await;
            Ok(())
        });
        process(&mut site, &producer);
        assert_each("done ", JOBS, 1);
    }
}
