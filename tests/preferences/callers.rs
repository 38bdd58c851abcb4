//! Callers that rank their handlers.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use mosaik::{
    discovery::PeerInfo,
    functions::{Caller, Handler, caller},
};
use mosaik_sim::Cluster;

use super::star::{Star, locate, secs};
use crate::common::simulated_nodes::Nodes;

type Where = Caller<(), usize, ()>;
type Builder<'a> = caller::Builder<'a, (), usize, ()>;

fn millis(peer: &PeerInfo) -> u32 {
    peer.rtt().map_or(u32::MAX, |rtt| rtt.as_millis() as u32)
}

impl Star {
    /// Serves a function that returns the server's position.
    pub(super) fn serve(&self) -> Vec<Handler<(), usize, ()>> {
        let mut handlers = Vec::new();
        for (number, server) in self.servers.iter().enumerate() {
            let builder = server.network.functions().handler().with_function_id("where");
            handlers.push(builder.serve(move |(), _| async move { Ok(number) }).expect("served"));
        }
        handlers
    }

    pub(super) fn caller(&mut self, configure: impl FnOnce(Builder<'_>) -> Builder<'_>) -> Where {
        let builder = self.client.network.functions().caller().with_function_id("where");
        let caller = configure(builder.with_idempotent(true)).build();
        self.sim.wait(caller.when().online());
        self.sim.pass(secs(2));
        caller
    }

    /// Returns the servers that answer ten calls at once.
    fn answering(&mut self, caller: &Where) -> BTreeSet<usize> {
        let responses = self.sim.wait(join_all((0..10).map(|_| caller.call(()))));
        responses.into_iter().map(|response| response.expect("a response")).collect()
    }
}

/// PREF-07, PREF-08, over QUIC. The caller is ranked before most connections exist, and makes no
/// call while the paths change.
#[test]
fn calls_follow_the_round_trip_time() {
    let mut star = Star::in_cluster(Cluster::empty(1), &[100, 20, 50]);
    let _handlers = star.serve();
    let callers =
        [star.caller(|all| all.prefer(millis)), star.caller(|all| all.prefer_lowest_rtt())];
    let assert_best = |star: &mut Star, best| {
        for caller in &callers {
            assert_eq!(star.answering(caller), [best].into());
        }
    };
    assert_best(&mut star, 1);
    star.set_rtt(0, 2);
    star.sim.pass(secs(6));
    assert_best(&mut star, 0);
    star.set_rtt(0, 200);
    star.sim.pass(secs(12));
    assert_best(&mut star, 1);
    star.sim.crash(star.servers[1].host);
    assert_best(&mut star, 2);
}

/// PREF-06: the handler is not among the standbys, so only a survey finds it.
#[test]
fn the_slowest_of_many_handlers_becomes_the_fastest() {
    let mut star = Star::new(&[20, 30, 40, 50, 60, 70, 80, 90, 100]);
    let _handlers = star.serve();
    let caller = star.caller(|all| all.prefer_lowest_rtt());
    assert_eq!(star.answering(&caller), [0].into());
    star.set_rtt(8, 2);
    star.sim.pass(secs(10));
    assert_eq!(star.answering(&caller), [8].into());
}

/// PREF-03, PREF-08: whole milliseconds are often equal by chance, which is no reason to alternate.
#[test]
fn jitter_does_not_move_calls() {
    let mut star = Star::with_jitter(&[20, 20, 21], 50);
    let _handlers = star.serve();
    let caller = star.caller(|all| all.prefer(millis));
    star.sim.pass(secs(10));
    let mut used = BTreeSet::new();
    for _ in 0..100 {
        used.append(&mut star.answering(&caller));
        star.sim.pass(secs(1));
    }
    assert_eq!(used.len(), 1, "{used:?}");
}

/// PREF-08.
#[test]
fn handlers_of_one_class_share_the_calls() {
    let mut star = Star::new(&[100, 10, 11]);
    let _handlers = star.serve();
    let is_far = |peer: &PeerInfo| u32::from(!peer.rtt_below(Duration::from_millis(50)));
    let caller = star.caller(|all| all.prefer(is_far));
    assert_eq!(star.answering(&caller), [1, 2].into());
}

/// PREF-01.
#[test]
fn calls_go_to_the_nearest_location() {
    let mut star = Star::new(&[2, 30, 30]);
    let _handlers = star.serve();
    locate(&star.servers[1].network, 52.5, 13.4);
    locate(&star.servers[2].network, 35.7, 139.7);
    locate(&star.client.network, 48.9, 2.4);
    let caller = star.caller(|all| all.prefer_nearest());
    assert_eq!(star.answering(&caller), [1].into());
    locate(&star.client.network, 37.6, 127.0);
    star.sim.pass(Duration::from_millis(100));
    assert_eq!(star.answering(&caller), [2].into());
}

/// PREF-08.
#[test]
fn equally_near_handlers_share_the_calls_and_so_do_their_fallbacks() {
    let mut star = Star::new(&[4, 4, 5, 40, 42, 90]);
    let mut handlers = star.serve();
    for (server, latitude) in star.servers.iter().zip([10.0, 10.0, 10.01, 20.0, 20.01, 30.0]) {
        locate(&server.network, latitude, 0.0);
    }
    locate(&star.client.network, 0.0, 0.0);
    let callers = [
        star.caller(|all| all.prefer_lowest_rtt()),
        star.caller(|all| all.prefer(|peer| millis(peer) / 30)),
        star.caller(|all| all.prefer_nearest()),
    ];
    for caller in &callers {
        assert_eq!(star.answering(caller), [0, 1, 2].into());
    }

    handlers.drain(..3);
    for server in &star.servers[..3] {
        let builder = server.network.functions().handler().with_function_id("where");
        handlers.push(builder.require(|_| false).serve(async |(), _| Err(())).expect("served"));
    }
    star.sim.pass(secs(2));
    for caller in &callers {
        assert_eq!(star.answering(caller), [3, 4].into());
    }
}
