//! Links choose between UDP, TCP and relays by how those work, and change between them without
//! harm. The programs check that no item is lost and that no call fails or repeats.

use std::time::Duration;

use mosaik_proto::reach::Way;
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{TcpFault, UdpLimit},
};

use super::stage::{Node, Role::*, Stage, dialling, listening};

const RTT_US: u64 = 10_000;
/// A trial takes about 60 of the jumbo packets of these worlds, and six times as many on Ethernet.
const LIMITS: [UdpLimit; 3] =
    [UdpLimit::BytesPerSecond(30_000), UdpLimit::PacketsPerFlow(15), UdpLimit::PacketsPerFlow(50)];

fn between(a: HostId, b: HostId) -> Vec<(HostId, HostId)> {
    vec![(a, b), (b, a)]
}

/// TCP-03, LINK-40
#[test]
fn udp_that_is_throttled_or_cut_in_either_direction_never_displaces_tcp() -> Result<(), Failure> {
    for (limit, limited) in LIMITS.into_iter().flat_map(|limit| [(limit, 0), (limit, 1)]) {
        let mut stage = Stage::new(1, RTT_US);
        let seed = stage.add(listening(&[Serves]));
        let node = stage.add_with_tcp_seed(dialling(&[Calls]));
        stage.world().limit_udp(HostId(limited), Some(limit));
        stage.grows(1_000, |notes| notes.calls)?;
        for _ in 0..60 {
            stage.grows(500, |notes| notes.calls)?;
            assert_eq!(stage.way(node, seed), Some(Way::Tcp), "{limit:?} at host {limited}");
        }
    }
    Ok(())
}

#[test]
fn tcp_04_failed_trials_are_repeated_less_and_less_often() -> Result<(), Failure> {
    let mut stage = Stage::new(2, RTT_US);
    let seed = stage.add(listening(&[]));
    let node = stage.add_with_tcp_seed(dialling(&[]));
    stage.world().limit_udp(seed, Some(LIMITS[0]));
    stage.wait(120_000)?;
    let before = stage.world().wire_bytes(node);
    stage.world().limit_udp(seed, None);
    stage.wait(280_000)?;
    assert_eq!(stage.world().wire_bytes(node), before, "UDP is left alone");
    stage.wait(40_000)?;
    assert_eq!(stage.way(node, seed), Some(Way::Direct));
    Ok(())
}

#[test]
fn tcp_04_blocked_udp_is_probed_with_few_packets() -> Result<(), Failure> {
    let mut stage = Stage::new(2, RTT_US);
    let seed = stage.add(listening(&[]));
    let node = stage.add_with_tcp_seed(dialling(&[]));
    stage.world().limit_udp(node, Some(UdpLimit::PacketsPerFlow(0)));
    stage.wait(20_000)?;
    let before = stage.world().wire_bytes(node);
    stage.wait(10 * 35_000)?;
    let sent = stage.world().wire_bytes(node) - before;
    assert!((10 * 1_200..10 * 5_200).contains(&sent), "{sent} bytes in ten probes");
    stage.world().limit_udp(node, None);
    stage.wait(40_000)?;
    assert_eq!(stage.way(node, seed), Some(Way::Direct));
    Ok(())
}

/// TCP-24: either end may be the one that notices, and only one can dial.
#[test]
fn a_link_leaves_udp_that_is_throttled() -> Result<(), Failure> {
    for (roles, limited) in [([&[Produces], &[Consumes]], 1), ([&[Consumes], &[Produces]], 0)] {
        let mut stage = Stage::new(3, RTT_US);
        let seed = stage.add(listening(roles[0]));
        let node = stage.add(dialling(roles[1]));
        stage.grows(2_000, |notes| notes.items)?;
        assert_eq!(stage.way(node, seed), Some(Way::Direct));
        stage.world().limit_udp(HostId(limited), Some(LIMITS[0]));
        stage.notes().is_busy = true;
        stage.within(15_000, |stage| stage.way(node, seed) == Some(Way::Tcp))?;
        stage.grows(1_000, |notes| notes.items)?;
    }
    Ok(())
}

/// TCP-25
#[test]
fn a_link_whose_udp_was_cut_returns_over_tcp_or_a_relay_and_stays_there() -> Result<(), Failure> {
    for listens in [true, false] {
        let mut stage = Stage::new(4, RTT_US);
        stage.add(listening(&[]));
        let a = stage.add(Node { roles: &[Produces], listens, ..Node::default() });
        let b = stage.add(dialling(&[Consumes]));
        for host in [a, b] {
            stage.world().limit_udp(host, Some(UdpLimit::PacketsPerFlow(60)));
        }
        stage.wait(40_000)?;
        for _ in 0..150 {
            stage.grows(500, |notes| notes.items)?;
        }
        assert_eq!(stage.way(b, a) == Some(Way::Tcp), listens, "{:?}", stage.way(b, a));
    }
    Ok(())
}

/// LINK-41, REACH-33: calls overlap in both directions, so no moment is free of them.
#[test]
fn running_calls_survive_the_way_from_a_relay_to_tcp_and_udp() -> Result<(), Failure> {
    let mut stage = Stage::new(5, RTT_US);
    let seed = stage.add_blocked(listening(&[]));
    let a = stage.add_blocked(listening(&[Produces, CallsSlowly]));
    let b = stage.add_blocked(listening(&[Consumes, CallsSlowly]));
    stage.world().inject(Fault::Cut(between(a, b)));
    stage.grows(15_000, |notes| notes.calls)?;
    assert!(matches!(stage.way(a, b), Some(Way::Relayed { .. })));
    stage.world().inject(Fault::Mend(between(a, b)));
    stage.within(12_000, |stage| stage.way(a, b) == Some(Way::Tcp))?;
    stage.within(8_000, |stage| stage.status(seed).relaying == 0)?;
    for host in [seed, a, b] {
        stage.world().block_udp(host, false);
    }
    stage.within(40_000, |stage| stage.way(a, b) == Some(Way::Direct))?;
    stage.within(45_000, |stage| stage.world().tcp_sockets() == 3)?;
    stage.grows(1_000, |notes| notes.items.min(notes.calls))
}

/// LINK-41
#[test]
fn running_calls_survive_a_change_of_the_path_to_their_relay() -> Result<(), Failure> {
    let mut stage = Stage::new(6, RTT_US);
    let seed = stage.add(listening(&[]));
    let a = stage.add_blocked(dialling(&[CallsSlowly]));
    let b = stage.add_blocked(dialling(&[CallsSlowly]));
    stage.grows(15_000, |notes| notes.calls)?;
    stage.world().block_udp(a, false);
    stage.within(40_000, |stage| stage.way(a, seed) == Some(Way::Direct))?;
    stage.wait(5_000)?;
    assert!(matches!(stage.way(a, b), Some(Way::Relayed { .. })));
    stage.grows(1_000, |notes| notes.calls)
}

/// LINK-41: either end may be the dialler, and the worker is never idle before the last job.
#[test]
fn held_jobs_survive_the_way_from_tcp_to_udp() -> Result<(), Failure> {
    for roles in [[&[SendsJobs], &[Works]], [&[Works], &[SendsJobs]]] {
        let mut stage = Stage::new(9, RTT_US);
        let seed = stage.add(listening(roles[0]));
        let node = stage.add_with_tcp_seed(dialling(roles[1]));
        stage.within(7_000, |stage| stage.way(node, seed) == Some(Way::Direct))?;
        assert!((1..80).contains(&stage.notes().jobs), "the link moves while jobs run");
        stage.within(60_000, |stage| stage.notes().jobs == 80)?;
        stage.within(8_000, |stage| stage.world().tcp_sockets() == 1)?;
    }
    Ok(())
}

/// TCP-22: the leader is the dialler of none, one or both of its links.
#[test]
fn connections_that_go_silent_or_are_reset_cause_no_election() -> Result<(), Failure> {
    for (seed, rtt_us) in [(1, 400), (2, 400), (3, 10_000), (4, 60_000)] {
        let mut stage = Stage::new(seed, rtt_us);
        let voters = [(); 3].map(|()| stage.add_blocked(listening(&[Idles])));
        // A diskless member that joins late waits 10 s for its vote.
        stage.wait(18_000)?;
        for voter in voters {
            stage.lead(voter)?;
            let changes = stage.notes().leader_changes;
            for fault in [TcpFault::Stall, TcpFault::Reset] {
                stage.world().inject_tcp(fault);
                stage.wait(3_130)?;
                assert_eq!(stage.notes().leader_changes, changes, "{fault:?} at {rtt_us} µs");
            }
        }
    }
    Ok(())
}

/// The listener resumes at various times around the timeout, when both connections are still open.
#[test]
fn tcp_22_a_new_link_does_not_keep_the_spare_of_one_that_timed_out() -> Result<(), Failure> {
    for stall_ms in (4_500..7_000).step_by(100) {
        let mut stage = Stage::new(stall_ms, RTT_US);
        let seed = stage.add_blocked(listening(&[]));
        stage.add_blocked(dialling(&[]));
        stage.wait(5_000)?;
        stage.world().stall_node(seed, Duration::from_millis(stall_ms));
        stage.wait(stall_ms + 20_000)?;
        assert_eq!(stage.world().tcp_sockets(), 3, "after a stall of {stall_ms} ms");
    }
    Ok(())
}

#[test]
fn tcp_23_a_link_finds_its_backend_again_behind_a_balancer() -> Result<(), Failure> {
    let mut stage = Stage::new(7, RTT_US);
    let servers = [&[Serves][..], &[], &[], &[]].map(|roles| stage.add(listening(roles)));
    let client = stage.add_behind_balancer(dialling(&[Calls]), &servers);
    stage.grows(5_000, |notes| notes.calls)?;
    for fault in [TcpFault::Reset, TcpFault::Stall].repeat(3) {
        stage.world().inject_tcp(fault);
        stage.grows(1_000, |notes| notes.calls)?;
        assert_eq!(stage.way(client, servers[0]), Some(Way::Tcp));
        stage.wait(2_500)?;
    }
    Ok(())
}

#[test]
fn tcp_26_a_node_for_tcp_only_sends_no_udp() -> Result<(), Failure> {
    let mut stage = Stage::new(8, RTT_US);
    let seed = stage.add(listening(&[Votes]));
    let a = stage.add_with_tcp_seed(Node { tcp_only: true, ..listening(&[Votes, Produces]) });
    let b = stage.add_with_tcp_seed(Node { tcp_only: true, ..dialling(&[Serves]) });
    let other = stage.add(dialling(&[Consumes, Calls]));
    stage.grows(10_000, |notes| notes.items.min(notes.calls).min(notes.writes))?;
    stage.wait(45_000)?;
    assert_eq!([stage.way(a, seed), stage.way(b, seed), stage.way(other, a)], [Some(Way::Tcp); 3]);
    assert!(matches!(stage.way(other, b), Some(Way::Relayed { .. })));
    assert_eq!(stage.way(other, seed), Some(Way::Direct), "reordering is no loss");
    assert_eq!([a, b].map(|host| stage.world().wire_bytes(host)), [0, 0]);
    for status in [a, b].map(|host| stage.status(host)) {
        assert!(status.interfaces.is_empty() && status.to_string().starts_with("TCP only"));
    }
    Ok(())
}
