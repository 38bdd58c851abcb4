//! Tests of quote verification and collateral parsing, with synthetic quotes.

use mosaik_fixtures::tdx::{DAY, Machine, Maker, NOW, Published};
use mosaik_proto::time::UnixMillis;
use mosaik_tee::tdx::{
    Attestation, Collateral, CollateralError, Collaterals, Policy, QuoteError, TcbStatus, Verifier,
};

const fn at(seconds: u64) -> UnixMillis {
    UnixMillis(seconds * 1_000)
}

fn collateral(published: &Published) -> Collateral {
    Collateral::parse(&Maker::default().collateral(published)).expect("collateral")
}

fn verifier(policy: Policy, published: &Published) -> Verifier {
    Verifier::new(policy, collateral(published).into()).trusting_root(Maker::default().root())
}

/// Checks that a valid quote passes with collateral that was converted from another format.
fn assert_signatures_verify(collateral: Collateral) {
    let maker = Maker::default();
    let verifier = Verifier::new(Policy::default(), collateral.into()).trusting_root(maker.root());
    verifier.verify(&maker.quote(&machine()), at(NOW)).expect("the signatures still verify");
}

/// Verifies a quote of `machine` with the default collateral and policy.
fn judge(machine: &Machine) -> Result<Attestation, QuoteError> {
    let quote = Maker::default().quote(machine);
    verifier(Policy::default(), &Published::default()).verify(&quote, at(NOW))
}

/// Verifies a valid quote with the given collateral.
fn under(published: &Published) -> Result<Attestation, QuoteError> {
    let quote = Maker::default().quote(&Machine::default());
    verifier(Policy::default(), published).verify(&quote, at(NOW))
}

fn machine() -> Machine {
    Machine::default()
}

#[test]
fn a_valid_quote_yields_its_contents() {
    for version in [4, 5] {
        let found = judge(&Machine { version, ..machine() }).expect("a valid quote");
        assert_eq!(found.measurements().mrtd().as_bytes(), &machine().mrtd);
        assert_eq!(found.measurements().rtmr2().as_bytes(), &machine().rtmr[2]);
        assert_eq!(found.report_data(), &machine().report_data);
        assert_eq!((found.status(), found.evaluation_number()), (TcbStatus::UpToDate, 20));
        assert_eq!(found.until(), at(NOW + 29 * DAY));
    }
}

#[test]
fn machines_that_their_host_can_read_are_refused() {
    let with = |bit: u32| Machine { attributes: machine().attributes | 1 << bit, ..machine() };
    assert_eq!(judge(&with(0)), Err(QuoteError::Debug));
    assert_eq!(judge(&with(4)), Err(QuoteError::Debug), "profiling");
    assert_eq!(judge(&with(29)), Err(QuoteError::Migratable));
    assert_eq!(judge(&with(17)), Err(QuoteError::ServiceTd));
    for reserved in [1, 7, 23, 40] {
        assert!(matches!(judge(&with(reserved)), Err(QuoteError::Attributes(_))), "{reserved}");
    }
    let pending = Machine { attributes: 0, ..machine() };
    assert!(matches!(judge(&pending), Err(QuoteError::Attributes(_))));
    let served = Machine { version: 5, service: [1; 48], ..machine() };
    assert_eq!(judge(&served), Err(QuoteError::ServiceTd));
}

#[test]
fn platforms_that_intel_does_not_vouch_for_are_refused() {
    let old = Machine { cpu_svn: 2, ..machine() };
    assert!(matches!(judge(&old), Err(QuoteError::BelowAllLevels(_))));
    let foreign = Machine { module_signer: [1; 48], ..machine() };
    assert!(matches!(judge(&foreign), Err(QuoteError::Module(_))));
    let odd = Machine { module_attributes: 1, ..machine() };
    assert!(matches!(judge(&odd), Err(QuoteError::Module(_))));
    let enclave = Machine { debug_enclave: true, ..machine() };
    assert!(matches!(judge(&enclave), Err(QuoteError::QuotingEnclave(_))));
    let enclave = Machine { enclave_svn: 3, ..machine() };
    assert!(matches!(judge(&enclave), Err(QuoteError::QuotingEnclave(_))));
    let other = Machine { fmspc: [9; 6], ..machine() };
    assert_eq!(judge(&other), Err(QuoteError::NoCollateral { fmspc: [9; 6] }));
    let revoked = Published { revoked_processors: Published::PROCESSOR, ..Published::default() };
    assert_eq!(under(&revoked), Err(QuoteError::Revoked));
    let revoked = Published { revoked_authorities: Published::AUTHORITY, ..Published::default() };
    assert_eq!(under(&revoked), Err(QuoteError::Revoked));
    let revoked = Published { status: "Revoked", ..Published::default() };
    assert_eq!(under(&revoked), Err(QuoteError::Revoked));
}

#[test]
fn the_policy_decides_on_the_state_of_the_platform() {
    let quote = Maker::default().quote(&machine());
    let old = Maker::default().quote(&Machine { cpu_svn: 3, ..machine() });
    let hardening = Published {
        status: "SWHardeningNeeded",
        advisories: &["INTEL-SA-00002"],
        ..Published::default()
    };
    let refusal = QuoteError::Status {
        status: TcbStatus::SwHardeningNeeded,
        advisories: vec!["INTEL-SA-00002".into()],
    };
    assert_eq!(under(&hardening), Err(refusal));
    let lenient = verifier(Policy::lenient(), &hardening);
    let found = lenient.verify(&quote, at(NOW)).expect("the policy accepts it");
    assert_eq!(found.advisories(), ["INTEL-SA-00002"]);
    lenient.verify(&old, at(NOW)).expect("its level is half a year old");

    let published = Published::default();
    let judge = |policy, quote| verifier(policy, &published).verify(quote, at(NOW));
    assert!(matches!(judge(Policy::standard(), &old), Err(QuoteError::Status { .. })));
    let month = std::time::Duration::from_secs(30 * DAY);
    let strict = Policy::lenient().out_of_date_for(month);
    assert_eq!(judge(strict, &old), Err(QuoteError::OutOfDate));
    let advisory = Policy::lenient().reject_advisory("intel-sa-00001");
    assert_eq!(judge(advisory, &old), Err(QuoteError::Advisory("INTEL-SA-00001".into())));
    assert!(matches!(judge(Policy::strict(), &quote), Err(QuoteError::Platform(_))));
    let plain = Maker::default().quote(&Machine { flags: false, ..machine() });
    judge(Policy::strict(), &plain).expect("a platform without these features is accepted");
}

#[test]
fn collateral_is_checked_for_validity_period_and_evaluation_number() {
    let lists = Published { next_lists: NOW + 5, ..Published::default() };
    let levels = Published { next: NOW + 5, ..Published::default() };
    let quote = Maker::default().quote(&machine());
    for (published, last) in [(lists, NOW + 4), (levels, NOW + 5)] {
        let verifier = verifier(Policy::default(), &published);
        let judge = |seconds| verifier.verify(&quote, at(seconds)).map(|_| ());
        assert_eq!(judge(NOW - DAY - 1), Err(QuoteError::NotYetValid));
        assert_eq!(judge(NOW - DAY), Ok(()));
        assert_eq!(judge(last), Ok(()));
        assert_eq!(judge(last + 1), Err(QuoteError::Expired));
    }
    let pinned = Policy::default().min_evaluation_number(21);
    let old = verifier(pinned.clone(), &Published::default()).verify(&quote, at(NOW));
    assert_eq!(old, Err(QuoteError::OldCollateral { found: 20, least: 21 }));
    let new = Published { evaluation: 21, ..Published::default() };
    verifier(pinned, &new).verify(&quote, at(NOW)).expect("new collateral");
}

#[test]
fn a_store_keeps_the_latest_collateral() {
    let maker = Maker::default();
    let parsed = |evaluation| collateral(&Published { evaluation, ..Published::default() });
    let store = Collaterals::new();
    assert_eq!(store.valid_until(), None);
    assert_eq!(store.insert(parsed(20)), Ok(true));
    assert_eq!(store.insert(parsed(19)), Ok(false));
    let verifier = Verifier::new(Policy::default(), store.clone()).trusting_root(maker.root());
    let judge = || verifier.verify(&maker.quote(&machine()), at(NOW)).expect("good");
    assert_eq!(judge().evaluation_number(), 20);
    assert_eq!(store.insert(parsed(21)), Ok(true));
    assert_eq!(judge().evaluation_number(), 21);
    assert_eq!(store.valid_until(), Some(at(NOW + 29 * DAY)));
}

/// Returns `text` with one field of its JSON edited.
fn edited(text: &str, field: &str, edit: impl FnOnce(&str) -> String) -> Option<Collateral> {
    let mut fields: serde_json::Value = serde_json::from_str(text).expect("an object");
    fields[field] = edit(fields[field].as_str().expect("a text")).into();
    Collateral::parse(&fields.to_string()).ok()
}

#[test]
fn tdx_04_edited_collateral_changes_nothing() {
    let maker = Maker::default();
    let verifier = verifier(Policy::default(), &Published::default());
    let (store, quote) = (verifier.collaterals(), maker.quote(&machine()));
    let newer = Published { evaluation: 21, ..Published::default() };
    let text = maker.collateral(&newer);
    let fields: serde_json::Map<_, _> = serde_json::from_str(&text).expect("an object");
    for (field, value) in &fields {
        // Of a chain, only the first certificate matters.
        let length = value.as_str().expect("a text").split("-----END").next().unwrap().len();
        for at in (30..length - 8).step_by(13) {
            let flip = |text: &str| {
                let other = if text[at..].starts_with('1') { "2" } else { "1" };
                format!("{}{other}{}", &text[..at], &text[at + 1..])
            };
            let Some(changed) = edited(&text, field, flip) else { continue };
            assert!(store.insert(changed).is_err(), "byte {at} of {field}");
        }
    }
    let root_crl = edited(&text, "pck_crl", |_| fields["root_ca_crl"].as_str().unwrap().into());
    assert_eq!(store.insert(root_crl.unwrap()), Err(CollateralError::Forged("pck_crl")));
    let foreign = Collateral::parse(&Maker::new(6).collateral(&newer)).unwrap();
    assert_eq!(store.insert(foreign.clone()), Err(CollateralError::Untrusted));
    assert_eq!(verifier.verify(&quote, at(NOW)).unwrap().evaluation_number(), 20);

    // Bad collateral that was there first does not keep good collateral out.
    let raised = edited(&text, "tcb_info", |text| text.replace(":21", ":99")).unwrap();
    for first in [foreign, raised] {
        let verifier = Verifier::new(Policy::default(), first.into()).trusting_root(maker.root());
        assert_eq!(verifier.collaterals().insert(collateral(&Published::default())), Ok(true));
        verifier.verify(&quote, at(NOW)).expect("the good collateral is used");
    }
}

#[test]
fn tdx_04_the_newest_valid_collateral_is_used() {
    let edition = |evaluation, issued| {
        let next = issued + 30 * DAY;
        Published { evaluation, issued, next, next_lists: next, ..Published::default() }
    };
    let verifier = verifier(Policy::default(), &edition(20, NOW));
    let (store, quote) = (verifier.collaterals(), Maker::default().quote(&machine()));
    let used = |day| verifier.verify(&quote, at(NOW + day * DAY)).map(|it| it.evaluation_number());
    assert_eq!(store.insert(collateral(&edition(20, NOW - 1))), Ok(false));
    assert_eq!(store.insert(collateral(&edition(22, NOW + DAY))), Ok(true));
    assert_eq!([used(0), used(1)], [Ok(20), Ok(22)], "not before it is valid");
    assert_eq!(store.insert(collateral(&edition(21, NOW + 9 * DAY))), Ok(true));
    assert_eq!([used(30), used(32), used(40)], [Ok(22), Ok(21), Err(QuoteError::Expired)]);
    assert_eq!(store.valid_until(), Some(at(NOW + 39 * DAY)));

    // An old CRL in new collateral cannot undo a revocation.
    let text = |issued| Maker::default().collateral(&edition(22, issued));
    let old: serde_json::Value = serde_json::from_str(&text(NOW)).unwrap();
    let mixed =
        edited(&text(NOW + 2 * DAY), "pck_crl", |_| old["pck_crl"].as_str().unwrap().into());
    assert_eq!(store.insert(mixed.unwrap()), Ok(false));
}

#[test]
fn the_grace_period_starts_when_a_level_is_superseded() {
    // The level is 228 days old, and the next one 75 days.
    let quote = Maker::default().quote(&Machine { cpu_svn: 3, ..machine() });
    let verify = |days| {
        let policy = Policy::lenient().out_of_date_for(std::time::Duration::from_secs(days * DAY));
        verifier(policy, &Published::default()).verify(&quote, at(NOW)).map(|it| it.status())
    };
    assert_eq!(verify(76), Ok(TcbStatus::OutOfDate));
    assert_eq!(verify(75), Err(QuoteError::OutOfDate));
}

#[test]
fn forged_quotes_and_keys_are_rejected() {
    let (maker, forger) = (Maker::default(), Maker::new(6));
    let good = verifier(Policy::default(), &Published::default());
    let forged = good.verify(&forger.quote(&machine()), at(NOW));
    assert!(matches!(forged, Err(QuoteError::Untrusted(_))), "{forged:?}");

    // The forger supplies matching collateral too.
    let collateral = Collateral::parse(&forger.collateral(&Published::default()));
    let store = Collaterals::from(collateral.expect("the collateral is well-formed"));
    let verifier = Verifier::new(Policy::default(), store.clone()).trusting_root(maker.root());
    verifier.verify(&forger.quote(&machine()), at(NOW)).expect_err("another root");
    let intel = Verifier::new(Policy::default(), store);
    intel.verify(&forger.quote(&machine()), at(NOW)).expect_err("not Intel's root");

    let mut changed = maker.quote(&machine());
    changed[568] ^= 1; // the report data
    let changed = good.verify(&changed, at(NOW));
    assert!(matches!(changed, Err(QuoteError::Forged(_))), "{changed:?}");
}

#[test]
fn malformed_quotes_are_rejected_before_any_signature_check() {
    let verifier = verifier(Policy::default(), &Published::default());
    let judge = |bytes: &[u8]| verifier.verify(bytes, at(NOW)).map(|_| ());
    let quote = Maker::default().quote(&machine());
    let large = vec![0; 1 << 20];
    assert_eq!(judge(&large), Err(QuoteError::TooLarge { bytes: 1 << 20 }));
    for end in [0, 1, 47, 48, 631, 635, 700, quote.len() - 1] {
        assert!(matches!(judge(&quote[..end]), Err(QuoteError::Malformed(_))), "{end}");
    }
    let padded = [&quote[..], &[0; 3_000]].concat();
    assert_eq!(judge(&padded), Ok(()), "platforms append zeros");
    let more = [&quote[..], &[0, 0, 1]].concat();
    assert!(matches!(judge(&more), Err(QuoteError::Malformed(_))));
    let mut other = quote.clone();
    other[4] = 0;
    assert_eq!(judge(&other), Err(QuoteError::NotTdx));
    let mut claims = quote;
    claims[632..636].copy_from_slice(&u32::MAX.to_le_bytes());
    assert!(matches!(judge(&claims), Err(QuoteError::Malformed(_))));
}

#[test]
fn collateral_is_read_as_tools_write_it() {
    let json = Maker::default().collateral(&Published::default());
    let good = Collateral::parse(&json).expect("JSON");
    assert_eq!(Collateral::parse(&format!("\u{feff}{json}\n\n")), Ok(good.clone()));
    let fields: serde_json::Map<String, serde_json::Value> =
        serde_json::from_str(&json).expect("an object");
    let yaml: String = fields
        .iter()
        .map(|(key, value)| {
            let lines = value.as_str().expect("a text").replace('\n', "\n  ");
            format!("{key}: |-\n  {}\n\n", lines.trim_end())
        })
        .collect();
    let read = Collateral::parse(&yaml).expect("YAML");
    assert_eq!((read.fmspc(), read.valid_until()), (good.fmspc(), good.valid_until()));
    assert_signatures_verify(read);
    for text in ["", "{}", "[]", "a", "a: b", "{\"tcb_info\": 1}", "- 1\n- 2", "tcb_info: |"] {
        Collateral::parse(text).expect_err(text);
    }
}

/// Builds the four HTTP responses of Intel's PCS, as `curl --include` saves them.
fn answers(published: &Published) -> [Vec<u8>; 4] {
    let json = Maker::default().collateral(published);
    let parts: serde_json::Value = serde_json::from_str(&json).expect("an object");
    let text = |name: &str| parts[name].as_str().expect("a text").to_owned();
    let bytes = |name| const_hex::decode(text(name)).expect("bytes");
    let escaped = |name| text(name).replace('\n', "%0A").replace(' ', "%20");
    let head = |name, chain| {
        let proxy = "HTTP/1.1 200 Connection established\r\n\r\n";
        format!("{proxy}HTTP/2 200\r\ncontent-type: x\r\n{name}: {}\r\n\r\n", escaped(chain))
    };
    let signed = |name: &str, body, signature| {
        format!("{{\"{name}\":{},\"signature\":\"{}\"}}", text(body), text(signature))
    };
    let levels = head("tcb-info-issuer-chain", "tcb_info_issuer_chain")
        + &signed("tcbInfo", "tcb_info", "tcb_info_signature");
    let enclave = head("SGX-Enclave-Identity-Issuer-Chain", "qe_identity_issuer_chain")
        + &signed("enclaveIdentity", "qe_identity", "qe_identity_signature");
    let mut list = head("SGX-PCK-CRL-Issuer-Chain", "pck_crl_issuer_chain").into_bytes();
    list.extend(bytes("pck_crl"));
    let root = [b"HTTP/1.1 200 OK\r\n\r\n", &bytes("root_ca_crl")[..]].concat();
    [levels.into_bytes(), enclave.into_bytes(), list, root]
}

#[test]
fn collateral_is_built_from_pcs_responses() {
    let answers = answers(&Published::default());
    let collateral = Collateral::from_answers(&answers).expect("all four responses are present");
    assert_eq!(Collateral::parse(&collateral.to_json()), Ok(collateral.clone()));
    assert_signatures_verify(collateral);
    let mut cached = answers.clone();
    let root_crl = answers[3].strip_prefix(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
    cached[3] = format!("HTTP/1.1 200 OK\r\n\r\n{}\n", const_hex::encode(root_crl)).into_bytes();
    assert_eq!(Collateral::from_answers(&cached), Collateral::from_answers(&answers), "PCCS");
    cached[0].drain(..answers[0].iter().position(|byte| *byte == b'{').unwrap());
    assert!(Collateral::from_answers(&cached).unwrap_err().to_string().contains("--include"));
    for missing in 0..4 {
        let mut some = answers.to_vec();
        some.remove(missing);
        Collateral::from_answers(&some).expect_err("a response is missing");
        some.push(b"HTTP/1.1 404 Not Found\r\n\r\nNo such platform".to_vec());
        Collateral::from_answers(&some).expect_err("a response is an HTTP error");
    }
}

#[test]
fn policy_exceptions_apply_one_by_one() {
    let published = Published { status: "ConfigurationNeeded", ..Published::default() };
    let quote = Maker::default().quote(&machine());
    let verify = |policy| verifier(policy, &published).verify(&quote, at(NOW)).map(|_| ());
    let policy = || Policy::standard().allow_status(TcbStatus::ConfigurationNeeded);
    assert_eq!(verify(policy()), Ok(()));
    for (policy, feature) in [
        (policy().allow_dynamic_platform(false), "dynamic platform"),
        (policy().allow_cached_keys(false), "cached keys"),
        (policy().allow_smt(false), "hyperthreading"),
    ] {
        let error = verify(policy).unwrap_err();
        assert!(error.to_string().contains(feature), "{error}");
    }
}
