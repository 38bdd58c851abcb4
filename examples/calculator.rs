//! An RPC example: any number of servers add numbers, and calls are load balanced across them.
//!
//! ```text
//! cargo run --example calculator -- serve          # in several terminals
//! cargo run --example calculator -- sum 3 4 5
//! cargo run --example calculator -- ask 100000     # concurrent calls; kill some servers meanwhile
//! ```

use std::{error::Error, time::Instant};

use clap::Parser;
use futures::{StreamExt as _, stream};
use mosaik::{discovery::Config, functions::CallError, prelude::*};

function!(
    /// A function that returns the sum of a list of numbers.
    pub Sum = Vec<i64> -> Result<i64, String>, "sum", idempotent: true
);

/// Serves or calls a function that adds numbers.
#[derive(Parser)]
enum Args {
    /// Serve requests until stopped
    Serve,
    /// Ask for the sum of these numbers
    Sum { numbers: Vec<i64> },
    /// Request this many sums, 64 at a time, and check the results
    Ask { count: i64 },
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    let discovery = Config::builder().with_local_discovery(true);
    let network = Network::builder("calculator").with_discovery(discovery).build().await?;
    match args {
        Args::Serve => {
            let _handler = Sum::handler(&network, async |numbers, _| {
                let sum = numbers.iter().try_fold(0_i64, |sum, n| sum.checked_add(*n));
                sum.ok_or_else(|| "the sum is too large".to_owned())
            })?;
            let stop = mosaik::stop_signal();
            println!("serving");
            stop.await?;
        }
        Args::Sum { numbers } => match Sum::caller(&network).call(numbers).await {
            Ok(sum) => println!("{sum}"),
            Err(error) => eprintln!("{error}"),
        },
        Args::Ask { count } => ask(&Sum::online_caller(&network).await, count).await?,
    }
    network.shutdown().await;
    Ok(())
}

/// Makes `count` concurrent calls and prints how many results were correct.
async fn ask(sum: &CallerOf<Sum>, count: i64) -> Result<(), CallError<String>> {
    let begun = Instant::now();
    let mut answers = stream::iter(0..count)
        .map(async |n| sum.call(vec![n, n]).await.map(|sum| sum == 2 * n))
        .buffer_unordered(64);
    let mut right = 0;
    while let Some(answer) = answers.next().await {
        right += i64::from(answer?);
        if right == 1 {
            println!("first answer");
        }
    }
    println!(
        "{right} of {count} correct, {:.0} per second",
        right as f64 / begun.elapsed().as_secs_f64()
    );
    Ok(())
}
