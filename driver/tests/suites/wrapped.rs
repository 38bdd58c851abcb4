//! Tests that the sockets of the default transport work outside an event loop, as behind a wrapper.

use std::net::{Ipv4Addr, SocketAddr};

use mosaik_driver::{
    quic::PolledTransport,
    transport::{Link as _, Transport as _},
};
use mosaik_proto::{crypto::SecretKey, wire::CloseCode};

use crate::on;

async fn sockets_that_no_loop_has_taken_dial_and_accept() {
    let home = [SocketAddr::from((Ipv4Addr::LOCALHOST, 0))].into();
    let keys = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]));
    let [a, b] =
        keys.each_ref().map(|key| PolledTransport::bind(on::quinn(), key, &home).expect("bound"));
    let dial = a.dial(keys[1].public(), b.local_addrs().into_iter().collect());
    let (dialled, accepted) = futures::join!(dial, b.accept());
    assert_eq!(dialled.expect("a link").peer(), keys[1].public());
    assert_eq!(accepted.expect("a link").peer(), keys[0].public());
    b.close(CloseCode::GRACEFUL_SHUTDOWN);
    assert!(b.accept().await.is_none());
}

tests! { both: sockets_that_no_loop_has_taken_dial_and_accept }
