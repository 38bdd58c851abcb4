//! Tests of the fields that identify a trust domain besides its registers, and of Azure's evidence.

use mosaik_fixtures::tdx::{Machine, Maker, samples};
use mosaik_proto::ids::Digest;
use mosaik_tee::tdx::{
    Measurements, MeasurementsCriteria, ProviderError, Quote, QuoteError, QuoteProvider,
};

fn measure(machine: &Machine) -> Measurements {
    Quote::parse(&Maker::default().quote(machine)).expect("a quote").measurements()
}

/// Returns each field's name with criteria that require its value in `found`.
fn each_field(found: &Measurements) -> [(&'static str, MeasurementsCriteria); 8] {
    let any = MeasurementsCriteria::new();
    [
        ("MRCONFIGID", any.require_mrconfigid(found.mrconfigid())),
        ("MROWNER", any.require_mrowner(found.mrowner())),
        ("MROWNERCONFIG", any.require_mrownerconfig(found.mrownerconfig())),
        ("MRSEAM", any.require_mrseam(found.mrseam())),
        ("MRSIGNERSEAM", any.require_mrsignerseam(found.mrsignerseam())),
        ("MRSERVICETD", any.require_mrservicetd(found.mrservicetd())),
        ("TDATTRIBUTES", any.require_attributes(found.attributes())),
        ("XFAM", any.require_xfam(found.xfam())),
    ]
}

/// TDX-05, with the verifier's library as the second parser.
#[test]
fn the_fields_are_those_that_the_verifier_sees() {
    let machine = Machine {
        version: 5,
        xfam: 0x0602e7,
        mrconfigid: [1; 48],
        mrowner: [2; 48],
        mrownerconfig: [3; 48],
        module_signer: [4; 48],
        service: [5; 48],
        ..Machine::default()
    };
    let mock =
        [4, 5].map(|version| Maker::default().quote(&Machine { version, ..machine.clone() }));
    let real = samples::VALID.map(|(name, ..)| samples::read(name).0);
    for bytes in mock.iter().chain(&real) {
        let found = Quote::parse(bytes).unwrap().measurements();
        let report = dcap_qvl::quote::Quote::parse(bytes).unwrap().report;
        let base = report.as_td10().unwrap();
        assert_eq!(found.mrconfigid().as_bytes(), &base.mr_config_id);
        assert_eq!(found.mrowner().as_bytes(), &base.mr_owner);
        assert_eq!(found.mrownerconfig().as_bytes(), &base.mr_owner_config);
        assert_eq!(found.mrseam().as_bytes(), &base.mr_seam);
        assert_eq!(found.mrsignerseam().as_bytes(), &base.mr_signer_seam);
        assert_eq!(found.attributes().to_le_bytes(), base.td_attributes);
        assert_eq!(found.xfam().to_le_bytes(), base.xfam);
        let service = report.as_td15().map_or([0; 48], |report| report.mr_service_td);
        assert_eq!(found.mrservicetd().as_bytes(), &service);
    }
}

#[test]
fn tdx_05_each_requirement_checks_its_own_field() {
    let quote = Maker::default().quote(&Machine { version: 5, ..Machine::default() });
    let all = each_field(&Quote::parse(&quote).unwrap().measurements());
    // The last byte of each field, after the headers of a version 5 quote.
    for ((changed, _), last) in all.iter().zip([231, 279, 327, 63, 111, 647, 127, 135]) {
        let mut other = quote.clone();
        other[54 + last] ^= 1;
        let other = Quote::parse(&other).unwrap().measurements();
        let failed: Vec<_> = all.iter().filter_map(|(_, one)| one.mismatch(&other)).collect();
        assert_eq!(failed, [*changed]);
    }
}

#[test]
fn tdx_05_only_criteria_with_further_fields_have_new_signatures() {
    let found = measure(&Machine { mrconfigid: [1; 48], ..Machine::default() });
    let mut released = b"mosaik.tee.tdx.criteria".to_vec();
    for register in [0xd0, 0xa0, 0xa1, 0xa2, 0xa3] {
        released.push(1);
        released.extend([register; 48]);
    }
    assert_eq!(MeasurementsCriteria::from(found).signature(), Digest::hash(&released));

    let zero = Measurements::new([0; 48].into(), [[0; 48].into(); 4]);
    let mut all = each_field(&zero).map(|(_, one)| one.signature()).to_vec();
    all.extend([each_field(&found)[0].1.signature(), MeasurementsCriteria::new().signature()]);
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 10);
}

#[test]
fn a_quote_equals_the_measurements_of_its_registers() {
    let machine = Machine::default();
    let registers = Measurements::new(machine.mrtd.into(), machine.rtmr.map(Into::into));
    assert_eq!(measure(&machine), registers);
}

struct Fixed(Vec<u8>);

impl QuoteProvider for Fixed {
    fn quote(&self, _: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        Ok(self.0.clone())
    }
}

#[test]
fn a_provider_of_azures_evidence_is_told_that_azure_is_unsupported() {
    let mut report_data = [0; 64];
    report_data[..32].fill(7);
    let paravisor = Machine { rtmr: [[0; 48]; 4], report_data, ..Machine::default() };
    let quote = Maker::default().quote(&paravisor);
    let report = [&b"HCLA"[..], &[2; 2_000]].concat();
    let document = format!("quote: {}\nhcl_report: SENMQQIAAAA", "B".repeat(20_000));
    let errors = [quote, report, document.into_bytes()]
        .map(|evidence| Fixed(evidence).measurements().unwrap_err());
    for error in &errors {
        assert!(error.to_string().contains("Azure is not supported"), "{error}");
    }
    // Programs match on the variants.
    let [quote, report, document] = &errors;
    assert!(matches!(quote, ProviderError::Interference), "{quote:?}");
    assert!(matches!(report, ProviderError::Odd(QuoteError::Malformed(_))), "{report:?}");
    assert!(matches!(document, ProviderError::Odd(QuoteError::TooLarge { .. })), "{document:?}");
}
