//! Verifies quotes from real TDX machines against Intel's root certificate.

use mosaik_fixtures::tdx::{Maker, NOW, Published, samples};
use mosaik_proto::time::UnixMillis;
use mosaik_tee::tdx::{
    Attestation, Collateral, CollateralError, Collaterals, Policy, QuoteError, TcbStatus, Verifier,
};

fn verify(
    quote: &[u8],
    collateral: &str,
    policy: Policy,
    seconds: u64,
) -> Result<Attestation, QuoteError> {
    let verifier = Verifier::new(policy, Collateral::parse(collateral).expect("valid").into());
    verifier.verify(quote, UnixMillis(seconds * 1_000))
}

#[test]
fn the_default_policy_accepts_genuine_quotes_while_their_collateral_is_valid() {
    for (name, first, last) in samples::VALID {
        let (quote, collateral) = samples::read(name);
        let verify = |policy, seconds| verify(&quote, &collateral, policy, seconds);
        for seconds in [first, first.midpoint(last), last] {
            let found = verify(Policy::default(), seconds);
            let found = found.unwrap_or_else(|error| panic!("{name} at {seconds}: {error}"));
            assert_eq!(found.status(), TcbStatus::UpToDate);
            assert!(!found.measurements().mrtd().is_zero());
        }
        assert_eq!(verify(Policy::default(), last + 1), Err(QuoteError::Expired), "{name}");
        assert_eq!(verify(Policy::default(), first - 1), Err(QuoteError::NotYetValid), "{name}");
        assert!(matches!(verify(Policy::strict(), first), Err(QuoteError::Platform(_))), "{name}");
    }
}

#[test]
fn genuine_collateral_verifies_by_itself_and_displaces_any_other_root() {
    let mock = Collateral::parse(&Maker::default().collateral(&Published::default())).unwrap();
    assert_eq!(mock.verify(None), Err(CollateralError::Untrusted));
    let store = Collaterals::from(mock.clone());
    for name in ["tdx_quote", "tdx_quote_outdated", "tdx_quote_td15ex"] {
        let text = samples::read(name).1;
        let genuine = Collateral::parse(&text).unwrap();
        assert_eq!(genuine.verify(None), Ok(()), "{name}");
        assert_eq!(store.insert(genuine), Ok(true), "{name}");
        let edited =
            Collateral::parse(&text.replace("DataNumber\\\":", "DataNumber\\\":9")).unwrap();
        assert_eq!(store.insert(edited), Err(CollateralError::Forged("tcb_info")), "{name}");
    }
    assert_eq!(store.insert(mock), Err(CollateralError::Untrusted));
}

#[test]
fn outdated_unknown_and_sgx_platforms_are_rejected() {
    let (quote, collateral) = samples::read("tdx_quote_outdated");
    let refused = verify(&quote, &collateral, Policy::lenient(), 1_772_707_802);
    assert!(matches!(refused, Err(QuoteError::BelowAllLevels(_))), "{refused:?}");
    let other = Maker::default().collateral(&Published::default());
    let refused = verify(&samples::read("tdx_quote").0, &other, Policy::default(), NOW);
    assert!(matches!(refused, Err(QuoteError::NoCollateral { .. })), "{refused:?}");
    let refused = verify(&samples::read("sgx_quote").0, &other, Policy::default(), 1_751_624_924);
    assert_eq!(refused, Err(QuoteError::NotTdx));
}

#[test]
fn a_genuine_quote_cannot_be_changed_into_one_of_a_debug_machine_or_of_another_peer() {
    for (name, time, _) in samples::VALID {
        let (quote, collateral) = samples::read(name);
        let version5 = if quote[0] == 5 { 6 } else { 0 };
        for at in [168, 568, 599, 631] {
            let mut changed = quote.clone();
            changed[at + version5] ^= 1;
            let refused = verify(&changed, &collateral, Policy::lenient(), time);
            assert!(matches!(refused, Err(QuoteError::Forged(_))), "{at}: {refused:?}");
        }
    }
}

/// YAML libraries fold long strings at spaces and write a newline as an empty line.
#[test]
fn genuine_collateral_is_unchanged_by_folded_yaml() {
    let (_, json) = samples::read("tdx_quote");
    let fields: serde_json::Map<_, _> = serde_json::from_str(&json).expect("an object");
    let yaml = fields.iter().filter_map(|(key, value)| {
        let text = value.as_str()?.replace('\'', "''").replace('\n', "\n\n").replace(' ', "\n");
        Some(format!("{key}: '{}'\n", text.replace('\n', "\n  ")))
    });
    assert_eq!(Collateral::parse(&String::from_iter(yaml)), Collateral::parse(&json));
}
