//! What a preference costs in connections and wake-ups.

use super::star::{Star, locate, secs};
use crate::common::simulated_nodes::Nodes;

impl Star {
    fn connections(&self) -> usize {
        let catalog = self.client.network.discovery().catalog();
        self.peers().iter().filter(|peer| catalog.rtt(peer).is_some()).count()
    }

    /// Returns how often the client's tasks run in a minute, once it has settled.
    fn idle_polls(&mut self) -> u64 {
        self.sim.pass(secs(30));
        let before = self.sim.world().polls_of(self.client.host);
        self.sim.pass(secs(60));
        self.sim.world().polls_of(self.client.host) - before
    }
}

/// PREF-05, PREF-06: the best producer is found although it is not connected, at first and later.
#[test]
fn many_producers_are_surveyed_with_few_connections() {
    // Smaller networks are a full mesh anyway.
    let mut rtts_ms: Vec<u64> = (0..52).map(|server| 40 + server).collect();
    rtts_ms[30] = 20;
    let mut star = Star::new(&rtts_ms);
    let _producers = star.produce();
    star.sim.pass(secs(15));
    let for_discovery = star.connections();
    let subscriber = star.consume(|all| all.prefer_lowest_rtt());
    star.assert_takes(&subscriber, &[30], secs(10));
    star.sim.pass(secs(30));
    let connections = star.connections();
    assert!(
        connections <= for_discovery + 18 && connections < 40,
        "{connections}, {for_discovery}"
    );

    star.set_rtt(35, 2);
    star.assert_takes(&subscriber, &[35], secs(140));
    drop(subscriber);
    star.sim.pass(secs(20));
    assert!(star.connections() <= for_discovery + 2, "{} of {for_discovery}", star.connections());
}

/// PREF-05.
#[test]
fn only_a_ranking_that_can_change_wakes_an_idle_node() {
    let mut star = Star::new(&[2, 2, 2]);
    let (_producers, _handlers) = (star.produce(), star.serve());
    locate(&star.client.network, 0.0, 0.0);
    let _plain = (star.consume(|all| all), star.caller(|all| all));
    let plain = star.idle_polls();
    let _by_record =
        (star.consume(|all| all.prefer_nearest()), star.caller(|all| all.prefer_tags("a")));
    let by_record = star.idle_polls();
    let by_rtt = star.consume(|all| all.prefer_lowest_rtt());
    let measuring = star.idle_polls();
    drop(by_rtt);
    let after = star.idle_polls();
    let polls = [plain, by_record, measuring, after];
    assert!(by_record.max(after) < plain + 30 && measuring > plain + 60, "{polls:?}");
}
