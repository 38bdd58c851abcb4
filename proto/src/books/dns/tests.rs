use alloc::{collections::VecDeque, vec};

use super::*;

const SEED: PeerId = PeerId::from_bytes([1; 32]);

fn addr(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

/// A node that knows only the seed, and may have a link to it.
struct OneSeed {
    local: EndpointAddr,
    linked: bool,
}

impl Peers for OneSeed {
    fn local(&self) -> &EndpointAddr {
        &self.local
    }

    fn is_linked(&self, peer: &PeerId) -> bool {
        self.linked && *peer == SEED
    }

    fn is_known(&self, peer: &PeerId) -> bool {
        self.is_linked(peer)
    }

    fn is_alone(&self) -> bool {
        !self.linked
    }

    fn count(&self) -> usize {
        self.linked.into()
    }

    fn is_local(&self, addr: Address) -> bool {
        addr.udp().is_some_and(|addr| self.local.addrs.contains(&addr))
    }

    fn is_external(&self, _: Address) -> bool {
        false
    }

    fn has_external_tcp(&self) -> bool {
        false
    }

    fn advertises(&self, _: &PeerId, _: Address) -> Option<bool> {
        Some(true)
    }
}

/// A simulated driver whose lookups and probes complete immediately.
struct Host {
    finder: SeedFinder,
    peers: OneSeed,
    now: Instant,
    resolves_to: SocketAddr,
    probe_result: Result<PeerId, DialError>,
    drops_new_flows: bool,
}

impl Host {
    fn new(resolves_to: &str, probe_result: Result<PeerId, DialError>) -> Self {
        let local = EndpointAddr::new(PeerId::from_bytes([2; 32]), [addr("10.0.0.2:1")]);
        Self {
            finder: SeedFinder::new(NamedSeed::new("seed:1".into(), None)),
            peers: OneSeed { local, linked: false },
            now: Instant::ZERO,
            resolves_to: addr(resolves_to),
            probe_result,
            drops_new_flows: false,
        }
    }

    /// Handles `first`, runs for a minute, and returns all operations.
    fn minute(&mut self, first: Event) -> Vec<Operation> {
        let (end, mut all) = (self.now + Duration::from_secs(60), Vec::new());
        let (mut events, mut out) = (VecDeque::from([first]), Outbox::new());
        while self.now < end {
            while let Some(event) = events.pop_front() {
                self.finder.handle((self.now, &self.peers), event, &mut out);
                for operation in out.drain() {
                    events.extend(match operation {
                        Operation::Resolve => Some(Event::Resolved(Ok(vec![self.resolves_to]))),
                        Operation::IdentifyInNewFlow(at) if self.drops_new_flows => {
                            Some(Event::Identified(at, Err(DialError::Timeout)))
                        }
                        Operation::Identify(at) | Operation::IdentifyInNewFlow(at) => {
                            Some(Event::Identified(at, self.probe_result))
                        }
                        _ => None,
                    });
                    self.peers.linked |=
                        matches!(&operation, Operation::Found(it) if it.id == SEED);
                    all.push(operation);
                }
            }
            self.now = self.finder.deadline().expect("a deadline");
            events.push_back(Event::Changed);
        }
        all
    }

    /// Runs for a minute and returns the numbers of lookups and of probes.
    fn count(&mut self, first: Event) -> (usize, usize) {
        let all = self.minute(first);
        let probes = all.iter().filter(|it| matches!(it, Operation::Identify(_))).count();
        (all.iter().filter(|it| **it == Operation::Resolve).count(), probes)
    }

    fn warnings(&mut self) -> Vec<String> {
        let text =
            |operation| if let Operation::Warn(text) = operation { Some(text) } else { None };
        self.minute(Event::Changed).into_iter().filter_map(text).collect()
    }
}

#[test]
fn disc_58_lookups_back_off_while_probes_continue() {
    let mut host = Host::new("10.0.0.1:1", Err(DialError::Timeout));
    assert_eq!(host.count(Event::Changed), (11, 60));
    assert_eq!(host.count(Event::Changed), (4, 24));
    assert_eq!(host.count(Event::Moved), (11, 60));
}

#[test]
fn disc_58_a_linked_seed_is_not_probed_and_a_lost_one_is_resolved_again() {
    let mut host = Host::new("10.0.0.1:1", Ok(SEED));
    assert_eq!(host.count(Event::Changed), (7, 1));
    (host.peers.linked, host.resolves_to) = (false, addr("10.0.0.9:1"));
    let found = Operation::Found(EndpointAddr::new(SEED, [host.resolves_to]));
    assert!(host.minute(Event::Changed).contains(&found));
}

#[test]
fn disc_58_a_name_whose_peers_are_present_is_resolved_again() {
    let mut host = Host::new("10.0.0.1:1", Ok(SEED));
    host.minute(Event::Changed);
    host.minute(Event::Changed);
    assert_eq!(host.count(Event::Changed), (2, 0));
    let other = PeerId::from_bytes([3; 32]);
    (host.resolves_to, host.probe_result) = (addr("10.0.0.9:1"), Ok(other));
    let found = Operation::Found(EndpointAddr::new(other, [host.resolves_to]));
    assert!(host.minute(Event::Changed).contains(&found));
}

#[test]
fn disc_58_an_address_or_a_pinned_peer_is_not_resolved_again() {
    for (name, pinned) in [("10.0.0.1:1", None), ("seed:1", Some(SEED))] {
        let mut host = Host::new("10.0.0.1:1", Ok(SEED));
        host.finder = SeedFinder::new(NamedSeed::new(name.into(), pinned));
        assert_eq!(host.count(Event::Changed), (1, 1));
    }
}

#[test]
fn disc_64_a_sample_ends_if_only_the_usual_flow_is_answered() {
    let me = PeerId::from_bytes([2; 32]);
    for (usual_flow, may_hide_peers) in [(Ok(me), false), (Err(DialError::Timeout), true)] {
        let mut host = Host::new("192.0.2.2:1", usual_flow);
        host.drops_new_flows = true;
        let at = host.resolves_to;
        for event in [Event::Changed, Event::Resolved(Ok(vec![at]))] {
            host.finder.handle((host.now, &host.peers), event, &mut Outbox::new());
        }
        host.minute(Event::Identified(at, Ok(me)));
        let seed = &host.finder.seed;
        assert_eq!((seed.is_sampling, seed.may_hide_peers), (false, may_hide_peers));
    }
}

#[test]
fn disc_64_a_balancer_that_recovers_is_not_taken_for_a_firewall() {
    let peers = Host::new("192.0.2.2:1", Err(DialError::Timeout)).peers;
    let mut now = Instant::ZERO;
    let mut sampler = Sampler::new(now);
    sampler.on_own_answer();
    sampler.on_response();
    while let Probes::InNewFlows(count) = sampler.poll(now, Some(true), false, &peers) {
        for _ in 0..count {
            sampler.on_failure(false);
        }
        now = sampler.deadline(now).expect("a deadline");
        assert!(now < Instant::ZERO + FAST_PERIOD, "the usual flow is not probed");
    }

    // The balancer is back, and the usual flow leads to this node.
    sampler.on_own_answer();
    sampler.on_response();
    let probes = sampler.poll(now, Some(true), false, &peers);
    assert_eq!(sampler.doubt(), Some(Doubt::MissingBackends));
    assert!(matches!(probes, Probes::InNewFlows(1..)), "{probes:?}");
}

#[test]
fn a_node_does_not_probe_its_own_address() {
    let mut host = Host::new("10.0.0.2:1", Err(DialError::Timeout));
    assert_eq!(host.count(Event::Changed).1, 0);
    assert!(host.warnings().is_empty());
}

#[test]
fn each_problem_is_logged_once_with_its_cause() {
    let warnings = Host::new("[2001:db8::1]:1", Err(DialError::NoAddress)).warnings();
    assert!(
        matches!(&warnings[..], [text] if text.contains("IPv6 listen address")),
        "{warnings:?}"
    );
    let mut host = Host::new("10.0.0.1:1", Ok(SEED));
    host.finder.seed.pinned = Some(PeerId::from_bytes([3; 32]));
    assert!(matches!(&host.warnings()[..], [text] if text.contains("is expected")));
    assert!(!host.peers.linked);
}

#[test]
fn disc_79_only_a_slow_answer_pauses_the_probes() {
    let seed = addr("10.0.0.1:1");
    let busy = Err(DialError::Closed(CloseCode::BUSY));
    for (result, has_others, pauses) in [
        (busy, true, true),
        (Ok(SEED), true, true),
        (busy, false, false),
        (Err(DialError::Timeout), true, false),
    ] {
        let mut throttle = Throttle::new();
        throttle.on_result(seed, result, has_others, Instant::ZERO);
        for (now, allows) in [(4_999, !pauses), (5_000, true)] {
            let now = Instant::from_millis(now);
            throttle.on_step(now, now);
            assert_eq!(throttle.allows(seed, false, now), allows, "{result:?} at {now:?}");
        }
        throttle.on_result(seed, Err(DialError::Timeout), false, Instant::from_millis(10_000));
        assert_eq!(throttle.allows(seed, false, Instant::from_millis(19_999)), !pauses);
        assert!(throttle.allows(seed, false, Instant::from_millis(20_000)));
    }
}

#[test]
fn disc_79_the_probes_of_a_lagging_node_do_not_overlap() {
    for (lag, expected) in [(limits::LAG_MIN, 4), (2 * limits::LAG_MIN, 1)] {
        let Host { mut finder, peers, mut now, resolves_to, .. } =
            Host::new("10.0.0.1:1", Ok(SEED));
        let mut out = Outbox::new();
        let mut probes = 0;
        for _ in 0..4 {
            finder.handle((now, &peers), Event::Changed, &mut out);
            if finder.resolving {
                finder.handle((now, &peers), Event::Resolved(Ok(vec![resolves_to])), &mut out);
            }
            probes += out.drain().filter(|it| matches!(it, Operation::Identify(_))).count();
            now = finder.deadline().expect("a deadline") + lag;
        }
        assert_eq!(probes, expected);
    }
}
