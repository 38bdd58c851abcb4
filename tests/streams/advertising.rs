//! Tests producers on a node whose record is full.

use mosaik::{
    Digest, id, proto,
    streams::producer::{BuilderError, Error},
    tickets::Ticket,
};
use mosaik_sim::Cluster;

use crate::common::simulated_nodes::Nodes;

#[test]
fn str_71_a_producer_that_cannot_be_advertised_is_not_created() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [node] = sim.connected();
    let padding = vec![0; proto::limits::ENTRY_BYTES - 2_048];
    node.discovery().add_ticket(Ticket::new(id!("padding"), padding.into()))?;
    let build = |n| node.streams().producer::<u8>().with_stream_id(Digest::from_usize(n)).build();
    let producers = Vec::from_iter((0..1_000).map_while(|n| build(n).ok()));
    let next = producers.len();
    assert!(matches!(build(next), Err(BuilderError::NotAdvertised(_))));

    let closed = node.streams().produce::<u8>();
    assert!(matches!(closed.try_send(1), Err(Error::Closed(_))));
    let again = node.streams().producer::<u8>().build();
    assert!(matches!(again, Err(BuilderError::NotAdvertised(_))), "the closed one does not count");

    drop(producers);
    build(next)?;
    Ok(())
}
