//! A job queue that completes every job even if workers crash.
//!
//! Start workers in several terminals, kill some of them mid-job, and add jobs from another:
//!
//! ```text
//! cargo run --example jobs -- work
//! cargo run --example jobs -- add 20
//! ```
//!
//! A job is an item of a stream that the workers share. A job that is not acknowledged goes to
//! another worker, so a result may arrive twice, and the submitter ignores duplicates. A job that
//! fails three times becomes a dead letter.

use std::{collections::BTreeSet, error::Error, time::Duration};

use clap::Parser;
use mosaik::{discovery::Config, prelude::*, streams::DeadLetter};
use serde::{Deserialize, Serialize};

/// Submits jobs, or runs a worker.
#[derive(Parser)]
enum Args {
    /// Add this many jobs, and wait until all are done
    Add { count: u64 },
    /// Process jobs until stopped
    Work,
}

/// A job, which asks a worker to reverse a string.
#[derive(Serialize, Deserialize)]
struct Job {
    number: u64,
    text: String,
}

#[derive(Serialize, Deserialize)]
struct Done {
    /// The peer that submitted the job.
    owner: PeerId,
    number: u64,
    result: String,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    let discovery = Config::builder().with_local_discovery(true);
    let network = Network::builder("jobs").with_discovery(discovery).build().await?;
    match args {
        Args::Add { count } => add(&network, count).await?,
        Args::Work => tokio::select! {
            result = work(&network) => result?,
            result = mosaik::stop_signal() => result?,
        },
    }
    network.shutdown().await;
    Ok(())
}

async fn add(network: &Network, count: u64) -> Result<(), Box<dyn Error>> {
    let mut results = network.streams().consumer::<Done>().with_stream_id("results").build();
    // The sink must not block, so there is room for every job.
    let (dead, mut dead_letters) = tokio::sync::mpsc::channel(count.max(1) as usize);
    let jobs = network.streams().producer::<Job>().with_stream_id("jobs").with_max_deliveries(3);
    let jobs =
        jobs.with_dead_letter_sink(move |letter: DeadLetter<Job>| drop(dead.try_send(letter)));
    let jobs = jobs.build()?;
    for number in 0..count {
        jobs.send(Job { number, text: format!("text {number}") }).await?;
    }
    let mut left: BTreeSet<u64> = (0..count).collect();
    while !left.is_empty() {
        tokio::select! {
            done = results.next() => {
                let Some(Done { owner, number, result }) = done else { break };
                if owner == network.local().id() && left.remove(&number) {
                    println!("job {number}: {result:?}; {} left", left.len());
                }
            }
            Some(letter) = dead_letters.recv() => {
                let number = letter.item()?.number;
                left.remove(&number);
                println!("job {number}: dead-lettered, {}", letter.reason());
            }
        }
    }
    // Wait until every job is acknowledged or dead-lettered.
    jobs.flush().await?;
    Ok(())
}

async fn work(network: &Network) -> Result<(), Box<dyn Error>> {
    let results = network.streams().producer::<Done>().with_stream_id("results").build()?;
    // Prefetch only one job, so that the others stay available to idle workers.
    let jobs = network.streams().consumer::<Job>().with_stream_id("jobs").with_window(1, 1 << 20);
    let mut jobs = jobs.shared("workers").with_ack_timeout(Duration::from_secs(10)).build();
    while let Some(job) = jobs.next().await {
        if job.repeated() {
            println!("job {}: redelivered; another worker may have started it", job.number);
        }
        // Simulate the work.
        tokio::time::sleep(Duration::from_millis(500)).await;
        // Extend the deadline. If it has already passed, the job was given to another worker.
        if job.extend_deadline(Duration::from_secs(10)).is_err() {
            continue;
        }
        let (owner, number) = (job.sender().peer, job.number);
        let result = job.text.chars().rev().collect();
        results.send(Done { owner, number, result }).await?;
        results.flush().await?;
        job.confirm();
        println!("job {number}: done");
    }
    Ok(())
}
