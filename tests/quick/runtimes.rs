//! Nodes that do not run on tokio.

use std::{net::UdpSocket, time::Duration};

use mosaik::{
    driver::book::Books,
    embed::{Driver, Threads},
    *,
};
use mosaik_testkit::eventually;

use crate::nodes::{isolated, start};

#[cfg(feature = "smol")]
#[tokio::test]
async fn a_node_on_smol_streams_to_one_on_tokio() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let peer = start(isolated(id)).await;
    let node = smol::Network::builder(id).with_bootstrap(peer.local().addr()).build().await?;
    crate::nodes::assert_delivers(&node, &peer).await;
    Ok(())
}

#[tokio::test]
async fn a_node_runs_in_the_loop_of_its_program() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let peer = start(isolated(id).with_addresses(([127, 0, 0, 1], 0))).await;
    let producer = peer.streams().produce::<u64>();
    tokio::spawn(async move { producer.send(7).await.is_ok() && producer.flush().await.is_ok() });

    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    let mut driver = Driver::new(socket.local_addr()?, Threads::None);
    let node = driver.builder(id).with_books(Books::isolated());
    let node = node.with_bootstrap(peer.local().addr()).build().wait()?;
    let mut consumer = node.streams().consume::<u64>();
    let item = eventually(|| {
        let mut buffer = [0; 1_500];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            driver.receive(from, &buffer[..length]);
        }
        driver.run(Duration::from_millis(10));
        while let Some(packet) = driver.poll_transmit() {
            _ = socket.send_to(&packet.data, packet.to);
        }
        consumer.try_recv().ok()
    });
    assert_eq!(item.await, 7);
    Ok(())
}
