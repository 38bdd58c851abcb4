use super::{
    SeedAnswer::{Peer, Pending, Silent},
    *,
};

const ME: u8 = 0;

fn id(n: u8) -> PeerId {
    PeerId::from_bytes([n; 32])
}

fn by_id(ids: &[u8]) -> Seeds {
    Seeds::new(ids.iter().map(|n| id(*n).into()).collect())
}

fn name(name: &str, addrs: &[(&str, SeedAnswer)]) -> NamedSeed {
    let addrs = addrs.iter().map(|(ip, it)| (SocketAddr::new(ip.parse().unwrap(), 1), *it));
    NamedSeed { addrs: Some(addrs.collect()), ..NamedSeed::new(name.into(), None) }
}

/// The seeds reached and needed while these peers are synced, if groups have to wait.
fn waits(seeds: &mut Seeds, synced: &[u8]) -> Option<(usize, usize)> {
    let contact = |peer: &PeerId| {
        if synced.contains(&peer.as_bytes()[0]) { Contact::Synced } else { Contact::None }
    };
    seeds.review(id(ME), !synced.is_empty(), contact).map(|it| (it.reached, it.needed))
}

#[test]
fn disc_56_one_seed_is_needed_until_the_node_has_joined_and_when_it_is_isolated() {
    assert_eq!(waits(&mut by_id(&[]), &[]), None);
    let seeds = &mut by_id(&[1, 2, 3]);
    assert_eq!(waits(seeds, &[9]), Some((0, 1)));
    assert!(seeds.review(id(ME), true, |_| Contact::Alive).is_some(), "gossip is not admission");
    assert_eq!(waits(seeds, &[2]), None);
    assert_eq!(waits(seeds, &[9]), None);
    assert_eq!(waits(seeds, &[]), Some((0, 1)));
    assert_eq!(waits(seeds, &[9]), None);
}

#[test]
fn disc_56_a_seed_needs_a_majority_of_the_seeds_that_have_not_departed() {
    assert_eq!(waits(&mut by_id(&[ME]), &[]), None);
    let seeds = &mut by_id(&[ME, 1, 2, 3]);
    assert_eq!(waits(seeds, &[1]), Some((2, 3)));
    assert_eq!(waits(seeds, &[1, 2]), None);
    assert_eq!(waits(seeds, &[1]), Some((2, 3)));
    assert!(seeds.review(id(ME), true, |_| Contact::Departed).is_none());
    assert!(seeds.review(id(ME), false, |_| Contact::Departed).is_some());
}

#[test]
fn disc_56_an_address_may_be_this_node_until_its_first_attempt_ends() {
    for (answer, expected) in [(Silent, None), (Peer(id(ME)), Some((2, 3)))] {
        let seeds = &mut by_id(&[1, 2, 3]);
        seeds.update(NamedSeed::new("a".into(), None));
        assert!(waits(seeds, &[1, 2, 3]).is_some());
        seeds.update(name("a", &[("10.0.0.1", Pending)]));
        assert_eq!(waits(seeds, &[1]), Some((1, 3)));
        seeds.update(name("a", &[("10.0.0.1", answer)]));
        assert_eq!(waits(seeds, &[1]), expected);
    }
}

#[test]
fn disc_56_a_host_counts_once() {
    let (seeds, me) = (&mut by_id(&[ME]), Peer(id(ME)));
    seeds.update(name("local", &[("127.0.0.1", me), ("::1", Silent)]));
    assert_eq!(waits(seeds, &[]), None);
    seeds.update(name("all", &[("10.0.0.1", me), ("10.0.0.2", Silent), ("10.0.0.3", Silent)]));
    seeds.update(name("third", &[("10.0.0.3", Silent)]));
    let shortfall = seeds.review(id(ME), false, |_| Contact::None).unwrap();
    assert_eq!((shortfall.reached, shortfall.needed), (1, 2));
    assert_eq!(shortfall.missing, ["all (10.0.0.2)", "all (10.0.0.3)"]);
}

#[test]
fn disc_56_the_preset_needs_a_majority_on_every_node_and_at_all_times() {
    let seeds = &mut by_id(&[1, 2, 3]);
    seeds.require_majority();
    assert!(seeds.review(id(ME), true, |_| Contact::Alive).is_some(), "no seed has admitted it");
    assert_eq!(waits(seeds, &[1]), Some((1, 2)));
    assert!(seeds.review(id(ME), true, |_| Contact::Alive).is_none());
    assert_eq!(waits(seeds, &[1, 2]), None);
    assert_eq!(waits(seeds, &[1, 9]), Some((1, 2)));
    assert!(seeds.review(id(ME), true, |_| Contact::Departed).is_some());
}

#[test]
fn disc_56_a_new_key_at_the_address_of_a_seed_takes_its_place_in_the_majority() {
    let seeds = &mut by_id(&[1, 2]);
    seeds.require_majority();
    for key in 3..6 {
        seeds.update(name("c", &[("10.0.0.3", Peer(id(key)))]));
        assert_eq!(waits(seeds, &[1]), Some((1, 2)));
        assert_eq!(waits(seeds, &[1, key]), None);
    }
}
