//! The first program of `docs/guides/own-loop.md`. Its argument is the address of a server that
//! sends moves and stores the score. Enter quits.

mod game;

use std::time::Duration;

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
    let mut moves = network.streams().consume::<u64>();
    let config = CollectionConfig::default().non_voting();
    let score = Counter::new_with_config(&network, "score", config);

    let mut game = Game::new();
    let mut saving = None;
    let mut stopping = None;
    let mut events = mio::Events::with_capacity(8);
    let mut buffer = [0; 1_500];
    while !driver.is_finished() {
        // An interrupted wait is harmless.
        let _ = poll.poll(&mut events, Some(driver.timeout().min(game.until_tick())));
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            driver.receive(from, &buffer[..length]);
        }
        while let Ok(step) = moves.try_recv() {
            game.apply(step);
        }
        game.tick();
        if let Some(result) = saving.as_mut().and_then(Task::try_take) {
            game.show(result);
            saving = None;
        }
        if saving.is_none() {
            saving = game.take_points().map(|points| driver.spawn(score.add(points)));
        }
        if saving.is_none() && game.has_quit() {
            stopping.get_or_insert_with(|| driver.spawn(network.shutdown()));
        }
        driver.run(Duration::from_millis(2));
        while let Some(packet) = driver.poll_transmit() {
            let _ = socket.send_to(&packet.data, packet.to); // QUIC repairs loss.
        }
    }
    Ok(())
}
