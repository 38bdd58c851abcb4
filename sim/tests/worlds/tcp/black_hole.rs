//! Links over TCP on paths that silently drop large packets.

use std::time::Duration;

use mosaik_sim::{Failure, Fault, level2::TcpFault};

use super::stage::{Node, Role, Role::*, Stage};

/// Starts a listener and a dialler, whose UDP is blocked.
fn pair(listener: &'static [Role], dialler: &'static [Role]) -> Stage {
    let mut stage = Stage::new(1, 10_000);
    stage.add_blocked(Node { roles: listener, listens: true, ..Node::default() });
    stage.add_blocked(Node { roles: dialler, ..Node::default() });
    stage
}

/// The programs check that no item is lost.
#[test]
fn tcp_33_large_items_pass_a_black_hole_in_either_direction() -> Result<(), Failure> {
    let ends: [&[Role]; 2] = [&[Produces], &[Consumes]];
    for (producer, largest) in [(0, 1_360), (1, 1_360), (1, 1_210)] {
        let mut stage = pair(ends[producer], ends[1 - producer]);
        stage.grows(5_000, |notes| notes.items)?;
        stage.world().inject_tcp(TcpFault::BlackHole(Some(largest)));
        stage.notes().is_busy = true;
        let before = stage.notes().items;
        stage.within(20_000, |stage| stage.notes().items > before + 12)?;
        stage.grows(1_000, |notes| notes.items)?;
    }
    Ok(())
}

#[test]
fn tcp_34_nodes_connect_although_their_handshake_does_not_fit() -> Result<(), Failure> {
    let mut stage = pair(&[Produces], &[Consumes]);
    stage.world().inject_tcp(TcpFault::BlackHole(Some(900)));
    stage.grows(25_000, |notes| notes.items)?;
    stage.notes().is_busy = true;
    stage.grows(2_000, |notes| notes.items)
}

/// The trial's connection is replaced after the pause, which must not hit a dial in its handshake.
#[test]
fn tcp_34_a_seed_that_was_paused_is_connected_at_once() -> Result<(), Failure> {
    for pause in (8_000..9_000).step_by(100) {
        let mut stage = Stage::new(1, 100_000);
        let seed = stage.add_blocked(Node { listens: true, ..Node::default() });
        stage.wait(100)?;
        stage.world().inject(Fault::Freeze(seed, Duration::from_millis(pause)));
        let node = stage.add_blocked(Node::default());
        stage.wait(pause)?;
        stage.within(2_500, |stage| stage.way(node, seed).is_some())?;
    }
    Ok(())
}
