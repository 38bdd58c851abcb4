//! Jobs for several workers, each done though workers die.
//!
//! Start workers in several terminals, end some of them in the middle, and add jobs from another:
//!
//! ```text
//! cargo run --example jobs -- work
//! cargo run --example jobs -- add 20
//! ```
//!
//! A job is an item of a stream that the workers share. One that its worker did not confirm goes to another, so a result may
//! come twice: who adds jobs counts each once. A job that fails three times is given up as a dead letter.

use std::{collections::BTreeSet, error::Error, time::Duration};

use clap::Parser;
use mosaik::{discovery::Config, streams::DeadLetter, *};
use serde::{Deserialize, Serialize};

/// Adds jobs, or does them.
#[derive(Parser)]
enum Args {
    /// Add this many jobs, and wait until all are done
    Add { count: u64 },
    /// Do jobs until this is ended
    Work,
}

/// A text to be reversed.
#[derive(Serialize, Deserialize)]
struct Job {
    number: u64,
    text: String,
}

#[derive(Serialize, Deserialize)]
struct Done {
    /// Whose job it was.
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
            result = tokio::signal::ctrl_c() => result?,
        },
    }
    network.shutdown().await;
    Ok(())
}

async fn add(network: &Network, count: u64) -> Result<(), Box<dyn Error>> {
    let mut results = network.streams().consume::<Done>();
    // The sink must not block, so there is room for every job.
    let (dead, mut dead_letters) = tokio::sync::mpsc::channel(count.max(1) as usize);
    let jobs = network.streams().producer::<Job>().with_max_deliveries(3);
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
                println!("job {number}: given up, {}", letter.reason());
            }
        }
    }
    // Every job is confirmed or given up as well.
    jobs.flush().await?;
    Ok(())
}

async fn work(network: &Network) -> Result<(), Box<dyn Error>> {
    let results = network.streams().produce::<Done>();
    // One at a time: what this worker has not begun, another can do.
    let jobs = network.streams().consumer::<Job>().with_window(1, 1 << 20);
    let mut jobs = jobs.shared("workers").with_ack_timeout(Duration::from_secs(10)).build();
    while let Some(job) = jobs.next().await {
        if job.repeated() {
            println!("job {}: another began it", job.number);
        }
        // The work.
        tokio::time::sleep(Duration::from_millis(500)).await;
        // Progress buys more time. If it is too late, another worker has the job.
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
