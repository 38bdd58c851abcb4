//! One member. It prints `wrote KEY` for each acknowledged write, and `done` for each request on
//! its standard input.

use std::{env, io, net::SocketAddr, process, thread, time::Duration};

use anyhow::{Result, bail};
use mosaik::prelude::*;
use tokio::{
    sync::mpsc::{self, Receiver},
    time::sleep,
};

const WRITE_INTERVAL: Duration = Duration::from_millis(250);

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run() -> Result<()> {
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| "error".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let mut requests = requests();
    let network = Network::builder("autopilot")
        .with_secret(env::var("SECRET")?)
        .with_bootstrap(env::var("SEEDS")?)
        .with_failure_domain(env::var("ZONE")?)
        .with_data_dir(env::var("DIR")?)
        .with_addresses(env::var("LISTEN")?.parse::<SocketAddr>()?)
        .build()
        .await?;
    let keys = Set::<String>::new(&network, "keys");
    tokio::spawn(keep_writing(keys.clone(), env::var("RUN")?));

    while let Some(request) = requests.recv().await {
        let mut answer = String::new();
        match request.split_once(' ').unwrap_or((&request, "")) {
            ("online", _) => keys.when().online().await,
            ("redundant", _) => keys.admin().redundant().await,
            ("write", key) => write(&keys, key).await,
            ("leads", _) => {
                answer = (keys.admin().status().leader == Some(network.local().id())).to_string();
            }
            ("list", _) => {
                while keys.sync().await.is_err() {
                    keys.when().online().await;
                }
                answer = Vec::from_iter(keys.iter()).join(" ");
            }
            ("stop", _) => network.shutdown_within(Duration::from_secs(30)).await,
            _ => bail!("unknown request {request:?}"),
        }
        println!("done {answer}");
    }
    Ok(())
}

async fn keep_writing(keys: Set<String>, run: String) {
    for number in 0..u64::MAX {
        write(&keys, &format!("{run}.{number}")).await;
        sleep(WRITE_INTERVAL).await;
    }
}

/// Inserting is idempotent, so a write whose outcome is unknown can be repeated.
async fn write(keys: &Set<String>, key: &str) {
    while keys.insert(key.to_owned()).await.is_err() {
        sleep(WRITE_INTERVAL).await;
    }
    println!("wrote {key}");
}

/// Reads standard input. It closes however the parent ends, and this process then ends too.
fn requests() -> Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            _ = sender.blocking_send(line);
        }
        process::exit(0);
    });
    receiver
}
