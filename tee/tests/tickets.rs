//! Tests of TDX tickets: peer binding, validity period and required measurements.

use std::time::Duration;

use mosaik_fixtures::tdx::{DAY, Machine, Maker, NOW, Published};
use mosaik_proto::{
    NetworkId,
    crypto::SecretKey,
    discovery::{LocalEntry, PeerEntry},
    ids::{Digest, TicketClass},
    limits,
    tickets::{Expiration, Refusal, Ticket, TicketValidator},
    time::UnixMillis,
};
use mosaik_tee::tdx::{
    Collateral, Collaterals, Measurements, MeasurementsCriteria, Policy, Quote, TICKET_CLASS, Tdx,
    TdxTicket, Verifier,
};

const fn at(seconds: u64) -> UnixMillis {
    UnixMillis(seconds * 1_000)
}

const HOUR: u64 = 3_600;

fn entry(key: u8, network: &str) -> PeerEntry {
    let key = SecretKey::from_bytes(&[key; 32]);
    LocalEntry::new(NetworkId::from(network), key, at(NOW)).signed().entry().clone()
}

/// Creates a ticket for a mock machine, bound to a peer and a validity period.
fn ticket(machine: &Machine, peer: &PeerEntry, from: u64, expiration: Expiration) -> Ticket {
    let report_data = TdxTicket::report_data(&peer.id(), peer.network_id(), at(from), expiration);
    let quote = Maker::default().quote(&Machine { report_data, ..machine.clone() });
    let quote = Quote::parse(&quote).expect("a quote");
    (&TdxTicket::new(quote, at(from), expiration)).into()
}

fn collaterals(published: &Published) -> Collaterals {
    Collateral::parse(&Maker::default().collateral(published)).expect("collateral").into()
}

fn image() -> MeasurementsCriteria {
    let machine = Machine::default();
    MeasurementsCriteria::new().require_mrtd(machine.mrtd).require_rtmr2(machine.rtmr[2])
}

fn trusting(tdx: Tdx, collaterals: &Collaterals) -> Tdx {
    let verifier = Verifier::new(Policy::default(), collaterals.clone());
    tdx.with_verifier(verifier.trusting_root(Maker::default().root()))
}

fn validator() -> Tdx {
    trusting(Tdx::baseline(image()), &collaterals(&Published::default()))
}

fn day() -> Expiration {
    Expiration::at(at(NOW + DAY))
}

#[test]
fn tdx_01_the_class_is_the_id_of_its_name() {
    assert_eq!(TICKET_CLASS, TicketClass::from("mosaik.tee.tdx.ticket.v2"));
}

#[test]
fn tdx_02_a_ticket_is_bound_to_its_peer_network_and_validity_period() {
    let (peer, other) = (entry(1, "a"), entry(2, "a"));
    let ticket = ticket(&Machine::default(), &peer, NOW, day());
    let tdx = validator();
    let judge = |peer, seconds| tdx.judge(&ticket.data, peer, at(seconds));
    assert_eq!(judge(&peer, NOW), Ok(day()));
    assert_eq!(judge(&peer, NOW + DAY - 1), Ok(day()));
    assert_eq!(judge(&peer, NOW + DAY), Err(Refusal::Expired));
    assert_eq!(judge(&peer, NOW - 1), Err(Refusal::Early));
    assert_eq!(judge(&other, NOW), Err(Refusal::OtherPeer));
    assert_eq!(judge(&entry(1, "b"), NOW), Err(Refusal::OtherPeer));
    // The report data covers the times, so the expiry cannot be extended.
    let mut longer = ticket.data.to_vec();
    longer[8..16].copy_from_slice(&at(NOW + 2 * DAY).0.to_le_bytes());
    assert_eq!(tdx.judge(&longer, &peer, at(NOW)), Err(Refusal::OtherPeer));
    assert!(
        TdxTicket::try_from(&ticket).expect("a ticket").is_bound_to(&peer.id(), peer.network_id())
    );
}

/// The encoding is specified, so that other implementations can produce the same bytes.
#[test]
fn tdx_01_and_02_bytes_are_as_the_specification_says() {
    let peer = entry(1, "a");
    for end in [Some(at(NOW + DAY)), None] {
        let expiration = end.map_or(Expiration::Never, Expiration::at);
        let (from, until) = (at(NOW).0.to_le_bytes(), end.map(|end| end.0.to_le_bytes()));
        let mut text = Vec::new();
        for part in [
            &b"mosaik.tee.tdx.ticket.v2"[..],
            peer.id().as_bytes(),
            peer.network_id().as_bytes(),
            &from,
            until.as_ref().map_or(&[], |until| until),
        ] {
            text.extend((part.len() as u32).to_le_bytes());
            text.extend(part);
        }
        let mut report_data = [0; 64];
        report_data[..32].copy_from_slice(Digest::hash(&text).as_bytes());
        let quote = Maker::default().quote(&Machine { report_data, ..Machine::default() });
        let data = [&from, &until.unwrap_or([0xff; 8]), &quote[..]].concat();
        let tdx = validator().max_lifetime(Duration::MAX);
        tdx.judge(&data, &peer, at(NOW)).expect("a ticket encoded from the specification is valid");
        let quote = Quote::parse(&quote).expect("a quote");
        let ticket = TdxTicket::new(quote, at(NOW), expiration);
        assert_eq!(Ticket::from(&ticket).data, data);
    }
}

#[test]
fn half_of_the_report_data_is_not_enough() {
    let peer = entry(1, "a");
    let (whose, network) = (peer.id(), *peer.network_id());
    let mut report_data = TdxTicket::report_data(&whose, &network, at(NOW), day());
    report_data[63] = 1;
    let quote = Maker::default().quote(&Machine { report_data, ..Machine::default() });
    let ticket = TdxTicket::new(Quote::parse(&quote).expect("a quote"), at(NOW), day());
    let refused = validator().judge(&Ticket::from(&ticket).data, &peer, at(NOW));
    assert_eq!(refused, Err(Refusal::OtherPeer));
}

#[test]
fn only_the_required_image_passes() {
    let peer = entry(1, "a");
    let good = ticket(&Machine::default(), &peer, NOW, day());
    let mut machine = Machine::default();
    machine.rtmr[2] = [9; 48];
    let other = ticket(&machine, &peer, NOW, day());
    let store = collaterals(&Published::default());
    let judge = |tdx: Tdx, ticket: &Ticket| {
        trusting(tdx, &store).judge(&ticket.data, &peer, at(NOW)).map(|_| ())
    };
    assert_eq!(judge(Tdx::baseline(image()), &good), Ok(()));
    assert_eq!(judge(Tdx::baseline(image()), &other), Err(Refusal::Measurement));
    assert_eq!(judge(Tdx::new(), &good), Err(Refusal::Measurement), "no measurement is required");
    assert_eq!(judge(Tdx::new().allow_any_image(), &other), Ok(()));

    let variant = |kernel| MeasurementsCriteria::new().require_rtmr2(kernel);
    let firmware = Tdx::new().require_mrtd(machine.mrtd);
    let two = firmware.allow_variant(variant([9; 48])).allow_variant(variant([8; 48]));
    assert_eq!(judge(two.clone(), &other), Ok(()));
    assert_eq!(judge(two.clone(), &good), Err(Refusal::Measurement));
    assert_eq!(judge(two.require_mrtd([7; 48]), &other), Err(Refusal::Measurement));
    let empty = Tdx::new().allow_variant(variant([9; 48])).allow_variant(Default::default());
    assert_eq!(
        judge(empty, &other),
        Err(Refusal::Measurement),
        "an empty variant matches no image"
    );
}

#[test]
fn tickets_that_last_too_long_or_began_too_early_are_refused() {
    let peer = entry(1, "a");
    let long = ticket(&Machine::default(), &peer, NOW, Expiration::at(at(NOW + 8 * DAY)));
    let endless = ticket(&Machine::default(), &peer, NOW, Expiration::Never);
    let tdx = validator();
    let judge = |tdx: &Tdx, ticket: &Ticket, seconds| tdx.judge(&ticket.data, &peer, at(seconds));
    assert_eq!(judge(&tdx, &long, NOW), Err(Refusal::TooLong));
    assert_eq!(judge(&tdx, &endless, NOW), Err(Refusal::Endless));
    let patient = tdx.clone().max_lifetime(Duration::MAX);
    assert_eq!(
        judge(&patient, &endless, NOW),
        Ok(Expiration::at(at(NOW + 29 * DAY))),
        "the result expires with the collateral"
    );
    let young = patient.max_age(Duration::from_secs(HOUR));
    assert_eq!(judge(&young, &endless, NOW), Ok(Expiration::at(at(NOW + HOUR))));
    assert_eq!(judge(&young, &endless, NOW + HOUR), Err(Refusal::TooOld));
    let later = tdx.not_before(at(NOW + 1));
    assert_eq!(
        judge(&later, &ticket(&Machine::default(), &peer, NOW, day()), NOW + 5),
        Err(Refusal::TooOld)
    );
}

#[test]
fn new_collateral_invalidates_cached_results() {
    let peer = entry(1, "a");
    let ticket = ticket(&Machine::default(), &peer, NOW, day());
    let store = collaterals(&Published::default());
    let tdx = trusting(Tdx::baseline(image()), &store);
    let judge = |seconds| tdx.judge(&ticket.data, &peer, at(seconds)).map(|_| ());
    assert_eq!(judge(NOW), Ok(()));
    // New collateral that revokes the processor also invalidates cached results.
    let revoked = Published {
        evaluation: 21,
        revoked_processors: Published::PROCESSOR,
        ..Published::default()
    };
    let revoked = Collateral::parse(&Maker::default().collateral(&revoked)).expect("collateral");
    assert_eq!(store.insert(revoked), Ok(true));
    assert!(tdx.revocable());
    assert_eq!(judge(NOW + 1), Err(Refusal::Platform));
    store.clear();
    assert_eq!(judge(NOW + 1), Err(Refusal::Collateral));
}

#[test]
fn tdx_03_all_tickets_are_refused_without_collateral() {
    let peer = entry(1, "a");
    let ticket = ticket(&Machine::default(), &peer, NOW, day());
    let refused = Tdx::baseline(image()).judge(&ticket.data, &peer, at(NOW));
    assert_eq!(refused, Err(Refusal::Collateral));
    let intel = Tdx::baseline(image()).with_collaterals(collaterals(&Published::default()));
    intel.judge(&ticket.data, &peer, at(NOW)).expect_err("Intel's root did not sign this");
}

#[test]
fn a_peer_with_many_forged_tickets_causes_few_checks() {
    let (peer, honest) = (entry(1, "a"), entry(2, "a"));
    let tdx = validator();
    let forged = ticket(&Machine::default(), &peer, NOW, day());
    let refusals = (0..1_000_u32).map(|number| {
        let mut forged = forged.data.to_vec();
        let end = forged.len() - 100;
        forged[end..end + 4].copy_from_slice(&number.to_le_bytes());
        // Corrupt the quote's signature.
        forged[16 + 636 + 8] ^= 1;
        tdx.judge(&forged, &peer, at(NOW)).expect_err("forged")
    });
    let refusals: Vec<Refusal> = refusals.collect();
    let checked = refusals.iter().filter(|refusal| **refusal != Refusal::TooMany).count();
    assert_eq!(checked, limits::TICKET_CHECKS as usize);
    let ticket = ticket(&Machine::default(), &honest, NOW, day());
    assert_eq!(
        tdx.judge(&ticket.data, &honest, at(NOW)),
        Ok(day()),
        "other peers are not rate limited"
    );
}

#[test]
fn malformed_tickets_are_refused() {
    let peer = entry(1, "a");
    let tdx = validator();
    let good = ticket(&Machine::default(), &peer, NOW, day());
    let judge = |data: &[u8]| tdx.judge(data, &peer, at(NOW));
    for end in [0, 15, 16, 100, 700, good.data.len() - 1] {
        judge(&good.data[..end]).expect_err("the input is truncated");
    }
    assert_eq!(judge(&vec![0xff; 60_000]), Err(Refusal::TooLarge));
    assert_eq!(judge(&[&good.data[..], &[0; 9]].concat()), Err(Refusal::Malformed), "padding");
    assert!(good.data.len() < limits::ENTRY_BYTES / 8, "several fit into an entry");
}

#[test]
fn different_criteria_have_different_signatures() {
    let registers = |n: u8| Measurements::new([n; 48].into(), [[n; 48].into(); 4]);
    let mut signatures = vec![
        MeasurementsCriteria::new().signature(),
        MeasurementsCriteria::from(registers(0)).signature(),
        MeasurementsCriteria::from(registers(1)).signature(),
        MeasurementsCriteria::new().require_rtmr0([0; 48]).signature(),
        MeasurementsCriteria::new().require_rtmr1([0; 48]).signature(),
        MeasurementsCriteria::new().require_mrtd([0; 48]).signature(),
        Tdx::new().signature(),
        Tdx::new().allow_any_image().signature(),
        Tdx::new().max_age(Duration::ZERO).signature(),
        Tdx::new().allow_variant(image()).signature(),
        Tdx::baseline(image()).signature(),
    ];
    let all = signatures.len();
    signatures.sort();
    signatures.dedup();
    assert_eq!(signatures.len(), all);
}

#[test]
fn with_policy_keeps_the_root_and_the_collateral_and_forgets_cached_results() {
    let peer = entry(1, "a");
    let outdated = ticket(&Machine { cpu_svn: 3, ..Machine::default() }, &peer, NOW, day());
    let judge = |tdx: &Tdx| tdx.judge(&outdated.data, &peer, at(NOW));
    let lenient = validator().with_policy(Policy::lenient());
    assert_eq!(judge(&lenient), Ok(day()));
    assert_eq!(judge(&lenient.with_policy(Policy::standard())), Err(Refusal::Platform));
}

#[test]
fn each_register_requirement_checks_its_own_register() {
    let (peer, machine) = (entry(1, "a"), Machine::default());
    let ticket = ticket(&machine, &peer, NOW, day());
    let methods: [fn(Tdx, [u8; 48]) -> Tdx; 4] =
        [Tdx::require_rtmr0, Tdx::require_rtmr1, Tdx::require_rtmr2, Tdx::require_rtmr3];
    for (index, require) in methods.into_iter().enumerate() {
        let judge = |value| require(validator(), value).judge(&ticket.data, &peer, at(NOW));
        assert_eq!(judge(machine.rtmr[index]), Ok(day()));
        assert_eq!(judge(machine.rtmr[(index + 1) % 4]), Err(Refusal::Measurement));
    }
    let found = TdxTicket::try_from(&ticket).unwrap().quote().measurements();
    let criteria = |index: usize| MeasurementsCriteria::new().require_rtmr3(machine.rtmr[index]);
    assert!(criteria(3).matches(&found));
    assert_eq!(criteria(2).mismatch(&found), Some("RTMR3"));
}

#[test]
fn no_dependency_changes_the_order_of_a_programs_json() {
    assert_eq!(serde_json::json!({ "b": 1, "a": 2 }).to_string(), r#"{"a":2,"b":1}"#);
}

#[test]
fn tdx_05_applications_on_one_operating_system_differ_in_mrconfigid() {
    let peer = entry(1, "a");
    let store = collaterals(&Published::default());
    let judge = |tdx: Tdx, application| {
        let machine = Machine { mrconfigid: [application; 48], ..Machine::default() };
        let ticket = ticket(&machine, &peer, NOW, day());
        trusting(tdx, &store).judge(&ticket.data, &peer, at(NOW)).map(|_| ())
    };
    let ours = MeasurementsCriteria::new().require_mrconfigid([1; 48]);
    let system = || Tdx::baseline(image());
    for tdx in [system().require_mrconfigid([1; 48]), system().allow_variant(ours)] {
        assert_eq!(judge(tdx.clone(), 1), Ok(()));
        assert_eq!(judge(tdx.clone(), 2), Err(Refusal::Measurement));
        assert_eq!(judge(tdx, 0), Err(Refusal::Measurement));
    }
    // Any host can set the field for any software.
    for tdx in [Tdx::baseline(ours), Tdx::new().allow_variant(image()).allow_variant(ours)] {
        assert_eq!(judge(tdx, 1), Err(Refusal::Measurement));
    }
}
