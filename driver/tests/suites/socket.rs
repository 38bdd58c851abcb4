//! Tests of the UDP sockets that a runtime provides to quinn.

use std::{
    future::poll_fn,
    io::IoSliceMut,
    net::{Ipv4Addr, UdpSocket},
    sync::Arc,
    task::Poll,
};

use quinn::{
    AsyncUdpSocket,
    udp::{BATCH_SIZE, RecvMeta},
};

use crate::on;

/// Returns a socket of the runtime and a blocking socket connected to it.
fn pair() -> (Arc<dyn AsyncUdpSocket>, UdpSocket) {
    let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("bound");
    let (to, from) = (bind(), bind());
    from.connect(to.local_addr().expect("an address")).expect("connected");
    (on::quinn().wrap_udp_socket(to).expect("wrapped"), from)
}

/// Receives in batches until the socket is empty, as quinn does. Waits for at least one packet and
/// returns the first byte of each.
async fn received(socket: &dyn AsyncUdpSocket) -> Vec<u8> {
    let mut firsts = Vec::new();
    let mut bytes = [[0; 64]; BATCH_SIZE];
    poll_fn(|cx| {
        loop {
            let mut meta = [RecvMeta::default(); BATCH_SIZE];
            let mut bufs = bytes.each_mut().map(|bytes| IoSliceMut::new(bytes));
            match socket.poll_recv(cx, &mut bufs, &mut meta) {
                Poll::Ready(count) => {
                    let count = count.expect("received");
                    let packets = bufs.iter().zip(meta).take(count);
                    // With receive offload, one buffer may hold several packets of the same length.
                    firsts.extend(packets.flat_map(|(buf, meta)| {
                        buf[..meta.len]
                            .chunks(meta.stride)
                            .map(|packet| packet[0])
                            .collect::<Vec<_>>()
                    }));
                }
                Poll::Pending if firsts.is_empty() => return Poll::Pending,
                Poll::Pending => return Poll::Ready(()),
            }
        }
    })
    .await;
    firsts
}

/// A socket that was drained must wake its reader for the next packet, whenever it arrives.
async fn every_single_packet_wakes_the_reader() {
    let (socket, from) = pair();
    for number in 0..200 {
        from.send(&[number]).expect("sent");
        assert_eq!(received(&*socket).await, [number]);
    }
}

async fn a_burst_larger_than_one_batch_is_received_completely() {
    let (socket, from) = pair();
    let numbers: Vec<u8> = (0..BATCH_SIZE as u8 + 8).collect();
    for (at, number) in numbers.iter().enumerate() {
        // Use different lengths, so that the OS does not coalesce the packets.
        from.send(&vec![*number; 1 + at]).expect("sent");
    }
    let mut all = Vec::new();
    while all.len() < numbers.len() {
        all.extend(received(&*socket).await);
    }
    assert_eq!(all, numbers);
}

tests! {
    both:
    every_single_packet_wakes_the_reader
    a_burst_larger_than_one_batch_is_received_completely
}
