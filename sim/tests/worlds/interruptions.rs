//! Interrupts a stream transfer after each of its messages.

use std::time::Duration;

use mosaik_sim::{
    ConsumerSpec, Fault, HostId, Options, ProducerSpec, World,
    scenario::{
        cuts::{Cut, Kind, hundred},
        single::{connected, stream},
    },
};

/// Interrupts after the first message of an end, after the second, and so on to the last.
fn everywhere(kind: Kind) {
    for of_producer in [true, false] {
        let mut message = 1;
        loop {
            let cut = Cut { seed: 1, kind, message, of_producer };
            let happened = cut.run().unwrap_or_else(|failure| panic!("{cut:?}: {failure}"));
            if !happened {
                break;
            }
            message += 1;
        }
        assert!(message > 20, "{kind:?}: only {message} messages");
    }
}

#[test]
fn a_reset_after_every_message() {
    everywhere(Kind::Reset);
}

#[test]
fn a_silence_after_every_message() {
    everywhere(Kind::Silence);
}

#[test]
fn a_one_way_cut_after_every_message() {
    everywhere(Kind::OneWay);
}

/// STR-09: numbering begins anew, consumers are told so, and old and new numbers are never mixed.
#[test]
fn str_09_a_restart_of_the_producer_after_every_message() {
    everywhere(Kind::ProducerRestarts);
}

#[test]
fn a_restart_of_the_consumer_after_every_message() {
    everywhere(Kind::ConsumerRestarts);
}

#[test]
fn a_hundred_cuts() {
    let world = hundred(1, false).unwrap();
    let counts = world.checkers().order.counts();
    assert!(counts.reported == 0 && counts.between == 0, "{counts:?}");
}

/// With a small replay buffer, interruptions lose items, and both ends must report the same gaps.
#[test]
fn a_hundred_cuts_with_a_short_tail() {
    let world = hundred(2, true).unwrap();
    let counts = world.checkers().order.counts();
    assert!(counts.reported > 0 && counts.between == 0, "{counts:?}");
    assert!(world.checkers().ends.reported() > 0);
}

/// Half of all packets are lost, which is as far as the model goes, then nothing passes for ten
/// seconds.
#[test]
fn loss_and_a_black_hole_lose_nothing() {
    for percent in [5, 20, 50] {
        let spec = ProducerSpec { items: 3_000, ..ProducerSpec::new(stream()) };
        let consumer = ConsumerSpec::new(stream());
        let mut world = connected(percent, 3, spec, &consumer, Options::default()).unwrap();
        world.inject(Fault::Loss(10_000 * percent as u32));
        world.run_for(Duration::from_secs(1)).unwrap();
        let hosts = [HostId(0), HostId(1)];
        let paths = vec![(hosts[0], hosts[1]), (hosts[1], hosts[0])];
        world.inject(Fault::Cut(paths.clone()));
        world.run_for(Duration::from_secs(10)).unwrap();
        world.inject(Fault::Mend(paths));
        let limit = world.now() + Duration::from_secs(120);
        world.run_until_holds(limit, World::delivered).unwrap();
        assert_eq!(world.checkers().order.counts().reported, 0, "{percent} %");
    }
}
