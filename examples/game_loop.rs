//! A 60 Hz loop on mio, without an async runtime. `game_server.rs` shows how to run it.

use anyhow::Result;
use mosaik::embed::{Driver, Task, Threads};
use mosaik::{Wait, functions::Caller, prelude::*};
use std::time::{Duration, Instant};

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, addr, seeds, flags @ ..] = &args[..] else { anyhow::bail!("give DIR ADDR SEEDS") };
    let threads = if flags == ["--no-threads"] { Threads::None } else { Threads::Pool };
    let mut poll = mio::Poll::new()?;
    let mut socket = mio::net::UdpSocket::bind(addr.parse()?)?;
    poll.registry().register(&mut socket, mio::Token(0), mio::Interest::READABLE)?;
    let waker = mio::Waker::new(poll.registry(), mio::Token(1))?;
    let mut driver = Driver::new(socket.local_addr()?, threads);
    driver.on_wake(move || drop(waker.wake()));
    let builder = driver.builder("game").with_data_dir(dir).with_bootstrap(seeds.as_str());
    let network = builder.with_founders(3).build().wait()?;
    let mut moves = network.streams().consumer::<u64>().with_stream_id("moves").build();
    let scores = Map::<String, u64>::new(&network, "scores");
    let level = network.functions().caller::<u64, u64, ()>().with_function_id("level").build();
    let mut events = mio::Events::with_capacity(8);
    let mut buffer = [0; 1_500];
    let mut next_tick = Instant::now();
    let mut saving = None;
    while !driver.is_finished() {
        let until_tick = next_tick.saturating_duration_since(Instant::now());
        let _ = poll.poll(&mut events, Some(driver.timeout().min(until_tick)));
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            driver.receive(from, &buffer[..length]);
        }
        if next_tick <= Instant::now() {
            next_tick += Duration::from_secs(1) / 60;
            let start = |points| driver.spawn(save(scores.clone(), level.clone(), points));
            saving = saving.or_else(|| moves.try_recv().ok().map(start));
            if let Some(result) = saving.as_mut().and_then(Task::try_take) {
                println!("{}", result.unwrap_or_else(|error| format!("not saved: {error}")));
                saving = None;
            }
        }
        driver.run(Duration::from_millis(2));
        while let Some(packet) = driver.poll_transmit() {
            let _ = socket.send_to(&packet.data, packet.to); // QUIC repairs loss.
        }
    }
    Ok(())
}

async fn save(scores: Map<String, u64>, level: Caller<u64, u64>, points: u64) -> Result<String> {
    scores.when().loaded().await; // `main` cannot wait for `open`, which needs its loop.
    loop {
        let old = scores.get("ada");
        let score = old.unwrap_or(0) + points;
        if scores.compare_exchange("ada".into(), old, Some(score)).await?.matched() {
            return Ok(format!("score {score}, level {}", level.call(score).await?));
        }
    }
}
