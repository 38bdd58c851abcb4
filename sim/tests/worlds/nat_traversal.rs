//! NAT traversal over real QUIC in virtual time: hole punching, relays, migration and suspend.

mod setup;

use std::time::Duration;

use mosaik_proto::{
    reach::{RelayMode, Way},
    rng::Rng,
};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::Carrier,
    nat::{
        Gateway,
        Nat::{self, Address, Full, Port, Symmetric},
    },
};
use mosaik_testkit::seeds;

use self::setup::{
    Part::{Checks, Counts, Idle},
    Stage,
};

const SEED: HostId = HostId(0);

fn seeds() -> impl Iterator<Item = u64> {
    seeds::sweep(1..2, 5)
}

fn behind(nat: Nat) -> Option<Gateway> {
    Some(nat.into())
}

/// Creates a publicly reachable seed, and a producer and a consumer behind these NATs.
fn pair(seed: u64, a: Option<Gateway>, b: Option<Gateway>) -> (Stage, HostId, HostId) {
    println!("{a:?} and {b:?}");
    let mut stage = Stage::new(seed);
    stage.add(Idle, None);
    let (a, b) = (stage.add(Counts, a), stage.add(Checks, b));
    (stage, a, b)
}

/// REACH-07, REACH-09, REACH-11: each pair that theory allows is linked directly, every other one by the relay.
#[test]
fn every_pair_of_nats() -> Result<(), Failure> {
    let kinds = [Full, Address, Port, Symmetric];
    for (seed, accepts) in seeds().flat_map(|seed| [(seed, false), (seed, true)]) {
        for (one, other) in kinds.into_iter().flat_map(|one| kinds.map(|other| (one, other))) {
            let gateway = |nat| Some(Gateway { nat, accepts });
            let (mut stage, a, b) = pair(seed, gateway(one), gateway(other));
            stage.flows_within(3_500)?;
            let is = |x, y| (one, other) == (x, y) || (one, other) == (y, x);
            if is(Symmetric, Symmetric) || is(Symmetric, Port) {
                assert_eq!(stage.way(a, b), stage.through(SEED));
            } else if !(accepts && (is(Address, Symmetric) || is(Address, Port))) {
                assert!(stage.way(a, b).is_some_and(Way::is_direct), "{:?}", stage.notes());
            }
        }
    }
    Ok(())
}

/// REACH-01, REACH-03, REACH-04: a node learns its public address and whether it is reachable.
#[test]
fn nodes_know_where_they_are() -> Result<(), Failure> {
    let (mut stage, cloud, home) = pair(1, behind(Full), behind(Port));
    let mobile = stage.add(Idle, behind(Symmetric));
    stage.add(Idle, None);
    stage.wait(8)?;
    let text = |host| stage.status(host).to_string();
    assert!(text(SEED).starts_with("open: ") && !stage.status(SEED).nat, "{}", text(SEED));
    assert!(
        text(cloud).starts_with("open: a peer reached this node at 198.2.0.1:4433"),
        "{}",
        text(cloud)
    );
    assert!(
        text(home).starts_with("closed: seen at 198.3.0.1:4433, where a NAT"),
        "{}",
        text(home)
    );
    assert!(text(mobile).contains("a different port for each peer"), "{}", text(mobile));
    assert_eq!([SEED, home, mobile].map(|host| stage.status(host).via.len()), [0, 2, 2]);
    Ok(())
}

/// REACH-06, REACH-08, REACH-15, REACH-16: if an early packet occupies a NAT's port, a later hole
/// punch succeeds and replaces the relay transparently.
#[test]
fn an_early_packet_is_waited_out() -> Result<(), Failure> {
    for seed in seeds() {
        let (mut stage, a, b) =
            pair(seed, Some(Gateway { nat: Port, accepts: true }), behind(Port));
        stage.world.inject(Fault::Cut(vec![(a, b), (b, a)]));
        stage.flows_within(3_500)?;
        stage.wait(3)?;
        stage.world.inject(Fault::Calm);
        stage.wait(25)?;
        assert_eq!(stage.way(a, b), stage.through(SEED), "the gateways have their quiet");
        stage.within(60_000, |stage| stage.way(a, b) == Some(Way::Punched))?;
        stage.flows_within(1_000)?;
        stage.within(2_000, |stage| stage.status(SEED).relaying == 0)?;
        let notes = stage.notes();
        assert!(notes.ends == 0 && notes.pause < Duration::from_millis(300), "{notes:?}");
    }
    Ok(())
}

/// REACH-12: another member takes over from a relay that dies or leaves.
#[test]
fn the_relay_dies() -> Result<(), Failure> {
    for (seed, carrier) in seeds().flat_map(|seed| Carrier::ALL.map(|carrier| (seed, carrier))) {
        for (end, millis) in [(Fault::Crash as fn(_) -> _, 8_000), (Fault::Shutdown, 2_500)] {
            println!("{carrier:?}");
            let (mut stage, a, b) = pair(seed, behind(Symmetric), behind(Symmetric));
            stage.world.use_carrier(carrier);
            let second = stage.add(Idle, None);
            stage.wait(5)?;
            let (first, next) = if stage.way(a, b) == stage.through(SEED) {
                (SEED, second)
            } else {
                (second, SEED)
            };
            stage.world.inject(end(first));
            stage.flows_within(millis)?;
            stage.wait(5)?;
            assert_eq!(
                (stage.way(a, b), stage.way(b, a)),
                (stage.through(next), stage.through(next))
            );
            assert_eq!(stage.notes().ends, 0);
        }
    }
    Ok(())
}

/// REACH-33
#[test]
fn a_relay_is_left_when_the_direct_path_returns() -> Result<(), Failure> {
    for carrier in Carrier::ALL {
        println!("{carrier:?}");
        let (mut stage, a, b) = pair(1, None, None);
        stage.world.use_carrier(carrier);
        stage.flows_within(3_000)?;
        stage.world.inject(Fault::Cut(vec![(a, b), (b, a)]));
        stage.wait(15)?;
        assert_eq!(stage.way(a, b), stage.through(SEED));
        stage.world.inject(Fault::Mend(vec![(a, b), (b, a)]));
        stage.within(12_000, |stage| stage.way(a, b).is_some_and(Way::is_direct))?;
        stage.flows_within(1_000)?;
    }
    Ok(())
}

/// REACH-14: whichever end of a stream moves, and whoever dialled, items go on.
#[test]
fn listeners_and_diallers_move() -> Result<(), Failure> {
    for seed in seeds() {
        for (first, second) in [(Counts, Checks), (Checks, Counts)] {
            let mut stage = Stage::new(seed);
            let (listener, dialler) = (stage.add(first, None), stage.add(second, None));
            for (mover, millis) in [(dialler, 300), (listener, 2_000)] {
                stage.flows_within(3_000)?;
                stage.relocate(mover, None);
                stage.wait(8)?;
                stage.flows_within(1_000)?;
                let notes = stage.notes();
                assert!(
                    notes.ends == 0 && notes.pause <= Duration::from_millis(millis),
                    "{notes:?}"
                );
            }
        }
    }
    Ok(())
}

/// REACH-14: a node hears from its peers that its gateway has another address.
#[test]
fn items_flow_again_after_a_gateway_changes_its_address() -> Result<(), Failure> {
    for (seed, nat) in seeds().flat_map(|seed| [Full, Port, Symmetric].map(|nat| (seed, nat))) {
        let (mut stage, a, b) = pair(seed, behind(nat), behind(nat));
        stage.flows_within(3_500)?;
        for mover in [a, b, a] {
            stage.relocate(mover, behind(nat));
            stage.wait(8)?;
            stage.flows_within(1_000)?;
            assert_eq!(stage.way(a, b).map(Way::is_direct), Some(nat != Symmetric));
            let notes = stage.notes();
            assert!(notes.ends == 0 && notes.pause <= Duration::from_millis(2_500), "{notes:?}");
        }
    }
    Ok(())
}

/// REACH-14: a host suspends until its peers remove it, and resumes behind a different NAT.
#[test]
fn a_sleeper_is_back() -> Result<(), Failure> {
    for seed in seeds() {
        let (mut stage, _, laptop) = pair(seed, behind(Port), behind(Port));
        stage.flows_within(3_500)?;
        stage.world.inject(Fault::Freeze(laptop, Duration::from_secs(120)));
        stage.relocate(laptop, behind(Port));
        stage.wait(120)?;
        stage.flows_within(3_000)?;
    }
    Ok(())
}

/// REACH-13: what each mode does and refuses.
#[test]
fn modes() -> Result<(), Failure> {
    use RelayMode::{Auto, Client, Off, Only};
    let cases = [
        (Client, Auto, behind(Port), Some(true)),
        (Client, Auto, behind(Symmetric), None),
        (Off, Auto, behind(Port), None),
        (Auto, Off, behind(Port), None),
        (Auto, Only, None, Some(false)),
    ];
    for (of_seed, of_end, gateway, direct) in cases {
        let mut stage = Stage::new(1);
        stage.add_in(of_seed, Idle, None);
        let (a, b) = (stage.add(Counts, gateway), stage.add_in(of_end, Checks, gateway));
        stage.wait(8)?;
        assert_eq!(stage.way(a, b).map(Way::is_direct), direct, "{of_seed}, {of_end}");
        assert_eq!(stage.notes().items > 0, direct.is_some());
    }
    Ok(())
}

/// REACH-04, REACH-07: beyond a full mesh, nodes find the few relays, and are called through them.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn a_large_network_with_three_open_members() -> Result<(), Failure> {
    let mut stage = Stage::new(1);
    let nat = |n: usize| (n >= 3).then(|| [Port, Port, Symmetric][n % 3].into());
    let mut hosts: Vec<_> = (0..48).map(|n| stage.add(Idle, nat(n))).collect();
    stage.wait(3)?;
    hosts.extend([Counts, Checks].map(|part| stage.add(part, behind(Symmetric))));
    stage.flows_within(3_500)?;
    stage
        .within(20_000, |stage| hosts[3..].iter().all(|host| stage.status(*host).via.len() == 2))?;
    stage.world.inject(Fault::Crash(SEED));
    stage.wait(10)?;
    stage.flows_within(1_000)
}

/// Under NAT, path and relay faults, the stream has no gaps and all nodes reconnect.
#[test]
fn nats_under_faults() -> Result<(), Failure> {
    for seed in seeds() {
        assert_eq!(faults(seed)?, faults(seed)?, "one seed is one run");
    }
    Ok(())
}

fn faults(seed: u64) -> Result<mosaik_proto::Digest, Failure> {
    let mut rng = Rng::new([0; 32]).fork(&seed.to_string());
    let gateway = |rng: &mut Rng| {
        let nat = [Full, Address, Port, Symmetric][rng.below(4) as usize];
        Some(Gateway { nat, accepts: rng.chance(300_000) })
    };
    let (mut stage, a, b) = pair(seed, gateway(&mut rng), gateway(&mut rng));
    let all = [a, b, stage.add(Idle, gateway(&mut rng)), stage.add(Idle, None), SEED];
    stage.flows_within(5_000)?;
    for _ in 0..10 {
        let [one, other] = [(); 2].map(|()| all[rng.below(5) as usize]);
        match rng.below(7) {
            0 | 1 => stage.relocate(all[rng.below(3) as usize], gateway(&mut rng)),
            2 => stage.world.inject(Fault::Crash(all[2 + rng.below(3) as usize])),
            3 => stage.world.inject(Fault::Cut(vec![(one, other)])),
            4 => stage.world.inject(Fault::Freeze(one, Duration::from_secs(rng.below(10)))),
            5 => stage.world.inject(Fault::Loss(50_000)),
            _ => stage.world.inject(Fault::Calm),
        }
        stage.world.run_for(Duration::from_millis(rng.below(5_000)))?;
    }
    stage.world.inject(Fault::Calm);
    stage.wait(10)?;
    stage.within(80_000, |stage| all.iter().all(|host| stage.status(*host).links.len() == 4))?;
    stage.flows_within(5_000)?;
    Ok(stage.world.trace_hash())
}
