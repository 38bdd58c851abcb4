//! Nodes whose UDP is blocked.

use mosaik_proto::reach::Way;
use mosaik_sim::{Failure, Fault, level2::TcpFault};

use super::stage::{Role::*, Stage, dialling, listening};

const RTT_US: u64 = 10_000;

#[test]
fn tcp_02_listening_nodes_connect_directly_and_survive_the_loss_of_their_seed()
-> Result<(), Failure> {
    let mut stage = Stage::new(1, RTT_US);
    let seed = stage.add_blocked(listening(&[Votes]));
    let a = stage.add_blocked(listening(&[Votes, Produces, Serves]));
    let b = stage.add_blocked(listening(&[Votes, Consumes, Calls]));
    stage.grows(15_000, |notes| notes.items.min(notes.calls).min(notes.writes))?;
    stage.wait(5_000)?;
    assert_eq!([stage.way(a, b), stage.way(b, a), stage.way(a, seed)], [Some(Way::Tcp); 3]);
    assert!(stage.status(a).public.is_empty(), "TCP says nothing about UDP addresses");
    stage.world().inject(Fault::Crash(seed));
    stage.grows(5_000, |notes| notes.writes)?;
    stage.wait(10_000)?;
    stage.grows(1_000, |notes| notes.items.min(notes.calls))?;
    assert_eq!(stage.world().tcp_sockets(), 4, "two listeners and one connection");
    Ok(())
}

#[test]
fn tcp_05_nodes_that_only_dial_out_reach_each_other_through_their_seed() -> Result<(), Failure> {
    let mut stage = Stage::new(2, RTT_US);
    let seed = stage.add(listening(&[]));
    let a = stage.add_blocked(dialling(&[Votes, Produces, Serves]));
    let b = stage.add_blocked(dialling(&[Votes, Consumes]));
    let with_udp = stage.add(dialling(&[Votes, Calls]));
    stage.grows(15_000, |notes| notes.items.min(notes.calls).min(notes.writes))?;
    let by = stage.world().host(seed).peer_id();
    assert_eq!([stage.way(b, a), stage.way(with_udp, a)], [Some(Way::Relayed { by }); 2]);
    assert_eq!(stage.way(with_udp, seed), Some(Way::Direct));
    assert_eq!(stage.status(a).via, [by]);
    Ok(())
}

/// TCP-01, TCP-06: no item is lost and no call fails or repeats, which the programs check.
#[test]
fn a_link_outlives_its_tcp_connections() -> Result<(), Failure> {
    let mut stage = Stage::new(3, RTT_US);
    stage.add_blocked(listening(&[Produces, Serves]));
    stage.add_blocked(dialling(&[Consumes, Calls]));
    stage.grows(5_000, |notes| notes.items.min(notes.calls))?;
    for (fault, millis) in
        [(TcpFault::Reset, 600), (TcpFault::Corrupt, 600), (TcpFault::Stall, 1_500)]
    {
        for _ in 0..3 {
            stage.world().inject_tcp(fault);
            stage.grows(millis, |notes| notes.calls)?;
            stage.grows(500, |notes| notes.items)?;
        }
    }
    stage.wait(4_000)?;
    assert_eq!(stage.world().tcp_sockets(), 3, "a listener and one connection");
    Ok(())
}

#[test]
fn tcp_04_a_link_returns_to_udp_when_that_works() -> Result<(), Failure> {
    let mut stage = Stage::new(4, RTT_US);
    let seed = stage.add(listening(&[Produces]));
    let node = stage.add_blocked(dialling(&[Consumes]));
    stage.wait(100_000)?;
    assert_eq!(stage.way(node, seed), Some(Way::Tcp));
    stage.world().block_udp(node, false);
    stage.within(36_000, |stage| stage.way(node, seed) == Some(Way::Direct))?;
    stage.within(4_000, |stage| stage.world().tcp_sockets() == 1)?;
    stage.grows(500, |notes| notes.items)?;
    stage.world().block_udp(node, true);
    stage.within(10_000, |stage| stage.way(node, seed) == Some(Way::Tcp))?;
    stage.grows(2_000, |notes| notes.items)
}

#[test]
fn tcp_03_nodes_with_working_udp_open_no_tcp_connection() -> Result<(), Failure> {
    let mut stage = Stage::new(5, RTT_US);
    stage.add(listening(&[Produces]));
    stage.add(listening(&[Consumes]));
    stage.grows(1_000, |notes| notes.items)?;
    stage.wait(60_000)?;
    assert_eq!((stage.world().tcp_sockets(), stage.world().tcp_bytes()), (2, 0));
    Ok(())
}
