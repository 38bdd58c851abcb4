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

fn is_among(numbers: &[u8]) -> impl Fn(&PeerId) -> bool {
    |peer| numbers.contains(&peer.as_bytes()[0])
}

/// The missing seeds while these peers are synced, and those nodes remember the founding.
fn missing(seeds: &mut Seeds, synced: &[u8], founded: &[u8]) -> Option<MissingSeeds> {
    let contact =
        |peer: &PeerId| if is_among(synced)(peer) { Contact::Synced } else { Contact::None };
    let reached = seeds.reached(id(ME), !synced.is_empty(), contact);
    seeds.missing(&reached, is_among(founded))
}

/// The seeds reached and needed in a founded network, if groups have to wait.
fn waits(seeds: &mut Seeds, synced: &[u8]) -> Option<(usize, usize)> {
    missing(seeds, synced, &[ME, 1, 2, 3, 4, 5]).map(|it| (it.reached, it.needed))
}

#[test]
fn disc_56_all_seeds_are_needed_or_a_majority_that_remembers_the_founding() {
    assert_eq!(missing(&mut by_id(&[]), &[], &[]), None);
    assert_eq!(missing(&mut by_id(&[ME]), &[], &[]), None);
    let seeds = &mut by_id(&[ME, 1, 2]);
    for founded in [&[][..], &[ME], &[1], &[1, 2]] {
        let shortfall = missing(seeds, &[1], founded).unwrap();
        assert_eq!((shortfall.reached, shortfall.needed), (2, 3));
        assert_eq!(missing(seeds, &[1, 2], founded), None);
    }
    assert_eq!(missing(seeds, &[1], &[ME, 1]), None);
    assert_eq!(waits(seeds, &[]), Some((1, 2)));
}

#[test]
fn disc_56_gossip_counts_once_a_seed_has_admitted_the_node_and_a_departed_seed_never() {
    let seeds = &mut by_id(&[1, 2, 3]);
    assert!(seeds.reached(id(ME), true, |_| Contact::Alive).is_empty());
    assert_eq!(waits(seeds, &[1]), Some((1, 2)));
    assert_eq!(seeds.reached(id(ME), true, |_| Contact::Alive).len(), 3);
    assert_eq!(waits(seeds, &[1, 2]), None);
    assert_eq!(waits(seeds, &[1, 9]), Some((1, 2)));
    assert!(seeds.reached(id(ME), true, |_| Contact::Departed).is_empty());
}

#[test]
fn disc_56_a_name_may_stand_for_any_number_of_seeds_until_it_is_resolved() {
    let seeds = &mut by_id(&[1, 2, 3]);
    seeds.update(NamedSeed::new("a".into(), None));
    assert_eq!(waits(seeds, &[1, 2, 3]), Some((3, 4)));
    seeds.update(name("a", &[("10.0.0.1", Pending)]));
    assert_eq!(waits(seeds, &[1, 2, 3]), None);
}

#[test]
fn disc_56_a_host_counts_once_and_each_has_to_answer_at_first() {
    let seeds = &mut by_id(&[ME]);
    let me = Peer(id(ME));
    seeds.update(name("local", &[("127.0.0.1", me), ("::1", Silent)]));
    assert_eq!(missing(seeds, &[], &[]), None);
    seeds.update(name("all", &[("10.0.0.1", me), ("10.0.0.2", Silent), ("10.0.0.3", Silent)]));
    seeds.update(name("third", &[("10.0.0.3", Silent)]));
    let shortfall = missing(seeds, &[], &[]).unwrap();
    assert_eq!((shortfall.reached, shortfall.needed), (1, 3));
    assert_eq!(shortfall.missing, ["all (10.0.0.2)", "all (10.0.0.3)"]);
}

#[test]
fn disc_56_a_new_key_at_the_address_of_a_seed_takes_its_place_in_the_majority() {
    let seeds = &mut by_id(&[1, 2]);
    for key in 3..6 {
        seeds.update(name("c", &[("10.0.0.3", Peer(id(key)))]));
        assert_eq!(waits(seeds, &[1]), Some((1, 2)));
        assert_eq!(waits(seeds, &[1, key]), None);
    }
}

#[test]
fn disc_82_all_other_seeds_vouch_for_the_network_or_a_founded_majority_of_them() {
    let seeds = by_id(&[ME, 1, 2, 3, 4]);
    let vouch = |answered, founded| seeds.vouch(id(ME), is_among(answered), is_among(founded));
    assert!(vouch(&[1, 2, 3, 4], &[]) && vouch(&[1, 2, 3], &[1, 2, 3]));
    assert!(!vouch(&[1, 2, 3], &[ME, 1, 2, 4]) && !vouch(&[1, 2], &[ME, 1, 2, 3, 4]));
}
