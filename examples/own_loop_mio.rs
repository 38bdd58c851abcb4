//! The first program of `docs/guides/own-loop.md`. Its argument is the address of a server that
//! sends moves and stores the score. Enter quits.

mod game;

use std::{collections::VecDeque, time::Duration};

use mosaik::{
    Wait,
    embed::{Driver, Task, Threads},
    prelude::*,
};

use self::game::Game;

fn main() -> anyhow::Result<()> {
    let seed = std::env::args().nth(1).unwrap_or_else(|| "seed.example:4400".into());
    let mut poll = mio::Poll::new()?;
    let mut socket = mio::net::UdpSocket::bind("0.0.0.0:0".parse()?)?;
    poll.registry().register(&mut socket, mio::Token(0), mio::Interest::READABLE)?;
    let waker = mio::Waker::new(poll.registry(), mio::Token(1))?;

    let mut driver = Driver::new(socket.local_addr()?, Threads::Pool);
    driver.on_wake(move || drop(waker.wake()));
    let builder = driver.builder("game").with_secret_file("secret");
    let network = builder.with_bootstrap(seed).build().wait()?;
    let mut moves = network.streams().consumer::<u64>().with_stream_id("moves").build();
    let config = CollectionConfig::default().non_voting();
    let score = Counter::new_with_config(&network, "score", config);

    let mut game = Game::new();
    let mut saves = VecDeque::new();
    let mut stopping = None;
    let mut events = mio::Events::with_capacity(8);
    let mut buffer = [0; 1_500];
    while !driver.is_finished() || !saves.is_empty() {
        // An interrupted wait is harmless.
        let _ = poll.poll(&mut events, Some(driver.timeout().min(game.until_tick())));
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            driver.receive(from, &buffer[..length]);
        }
        while let Ok(step) = moves.try_recv() {
            game.apply(step);
        }
        game.tick();
        while let Some(result) = saves.front_mut().and_then(Task::try_take) {
            game.show(result);
            saves.pop_front();
        }
        // Points add up while a save is pending. The last ones must be queued before the shutdown.
        if saves.is_empty() || game.has_quit() {
            saves.extend(game.take_points().map(|points| driver.spawn(score.add(points))));
        }
        if game.has_quit() && stopping.is_none() {
            stopping = Some(driver.spawn(network.shutdown_within(Duration::from_secs(2))));
        }
        driver.run(Duration::from_millis(2));
        while let Some(packet) = driver.poll_transmit() {
            let _ = socket.send_to(&packet.data, packet.to); // QUIC repairs loss.
        }
    }
    Ok(())
}
