//! Generates synthetic TDX quotes and collateral, signed with test keys.
//!
//! They have the same format as Intel's, so tests can cover cases that real hardware does not
//! produce, such as a correctly signed quote in debug mode. Tests, benchmarks and fuzz targets
//! include this file by path.
#![allow(dead_code, clippy::missing_panics_doc, missing_docs, unreachable_pub)]

mod der;
pub mod samples;

use chrono::DateTime;
use ring::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING as ASN1, ECDSA_P256_SHA256_FIXED_SIGNING as FIXED,
        EcdsaKeyPair, EcdsaSigningAlgorithm,
    },
};
use serde_json::json;

use self::der::{
    bits, boolean, extension, hex, int, name, octets, oid, pem, seq, time, tlv, unhex,
};

/// A Unix time at which the default quotes and collateral are valid: one day after the collateral
/// was issued. Certificates are valid from 2024 to 2048.
pub const NOW: u64 = 1_800_000_000;
pub const DAY: u64 = 24 * 3600;

const SEPT_VE_DISABLE: u64 = 1 << 28;
const ECDSA: &str = "1.2.840.10045.4.3.2";
const SGX: &str = "1.2.840.113741.1.13.1";

/// A P-256 test key whose private scalar is one repeated byte.
struct Key {
    secret: [u8; 32],
    public: Vec<u8>,
    name: &'static str,
}

impl Key {
    fn new(number: u8, name: &'static str) -> Self {
        const PUBLIC: [&str; 6] = [
            "6ff03b949241ce1dadd43519e6960e0a85b41a69a05c328103aa2bce1594ca16\
             3c4f753a55bf01dc53f6c0b0c7eee78b40c6ff7d25a96e2282b989cef71c144a",
            "550f471003f3df97c3df506ac797f6721fb1a1fb7b8f6f83d224498a65c88e24\
             136093d7012e509a73715cbd0b00a3cc0ff4b5c01b3ffa196ab1fb327036b8e6",
            "591ab771ebbcfd6d9cb9094d106528add1a69d44c2c1f627f089ec58b9c61adf\
             9f4e6abf0d045c0c693a3c68ad7c97ca72be64def4a26fecd263dd98a92780f0",
            "73103ec30b3ccf57daae08e93534aef144a35940cf6bbba12a0cf7cbd5d65a64\
             d82c8c99e9d3c45f9245ba9b27982c9aea8ec1db94b19c44795942c0eb22aa32",
            "07810ea974cea5773e63b897f37e3be9a09e7a5fe9b971a44d1065ac2a3a9311\
             637e47a4f99464a0fdce44a88ec7d703a9183c1d06552d9e2d6b76069481c577",
            "b0514c4c13540f2397f54719f3332e7ef38e42ad9dc08b71e660ce16b9e88d09\
             4e7f3adc888e944d45d5e4594e3fbe289180bb1cd7fc55d1b5c7cb501c09ca50",
        ];
        let public = unhex(PUBLIC[usize::from(number) - 1]);
        Self { secret: [number; 32], public, name }
    }

    fn sign(&self, algorithm: &'static EcdsaSigningAlgorithm, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        let public = [&[4], &self.public[..]].concat();
        let pair = EcdsaKeyPair::from_private_key_and_public_key(
            algorithm,
            &self.secret,
            &public,
            &random,
        );
        let signature = pair.expect("a pair").sign(&random, message).expect("a signature");
        signature.as_ref().to_vec()
    }

    /// Signs the body of a certificate or CRL, and returns the complete DER structure.
    fn seal(&self, inner: &[u8]) -> Vec<u8> {
        seq(&[inner, &seq(&[&oid(ECDSA)]), &bits(&self.sign(&ASN1, inner))])
    }

    /// Issues a certificate for `subject`, which may be this key itself.
    fn certify(&self, serial: u64, subject: &Self, ca: bool, more: &[u8]) -> Vec<u8> {
        let algorithm = seq(&[&oid("1.2.840.10045.2.1"), &oid("1.2.840.10045.3.1.7")]);
        let key = seq(&[&algorithm, &bits(&[&[4], &subject.public[..]].concat())]);
        let constraints = if ca { seq(&[&boolean(true)]) } else { seq(&[]) };
        let usage = tlv(3, if ca { &[1, 0x06] } else { &[6, 0xc0] });
        let extensions = seq(&[
            &extension("2.5.29.15", true, &usage),
            &extension("2.5.29.19", true, &constraints),
            more,
        ]);
        self.seal(&seq(&[
            &tlv(0xa0, &int(2)),
            &int(serial),
            &seq(&[&oid(ECDSA)]),
            &name(self.name),
            &seq(&[&time(NOW - 1_000 * DAY), &time(NOW + 8_000 * DAY)]),
            &name(subject.name),
            &key,
            &tlv(0xa3, &extensions),
        ]))
    }

    /// Issues a CRL that revokes the given serial numbers.
    fn revoke(&self, serials: &[u64], issued: u64, next: u64) -> Vec<u8> {
        let revoked = serials.iter().map(|serial| seq(&[&int(*serial), &time(issued)]));
        let revoked = revoked.collect::<Vec<_>>().concat();
        let revoked = if revoked.is_empty() { revoked } else { tlv(0x30, &revoked) };
        let number = extension("2.5.29.20", false, &int(1));
        self.seal(&seq(&[
            &int(1),
            &seq(&[&oid(ECDSA)]),
            &name(self.name),
            &time(issued),
            &time(next),
            &revoked,
            &tlv(0xa0, &seq(&[&number])),
        ]))
    }
}

/// A mock hardware vendor, with the keys that sign quotes and collateral.
pub struct Maker {
    root: Key,
    authority: Key,
    signer: Key,
    processor: Key,
    enclave: Key,
    root_certificate: Vec<u8>,
}

const ROOT: u64 = 1;
const AUTHORITY: u64 = 2;
const SIGNER: u64 = 3;
const PROCESSOR: u64 = 4;

/// The MRSIGNER of the mock quoting enclave.
const ENCLAVE_SIGNER: [u8; 32] = [0xee; 32];

impl Default for Maker {
    fn default() -> Self {
        Self::new(1)
    }
}

impl Maker {
    /// Creates a vendor with the root key number `root`, which is 1 or 6. The two roots are
    /// unrelated.
    pub fn new(root: u8) -> Self {
        let root = Key::new(root, "Test Root CA");
        let root_certificate = root.certify(ROOT, &root, true, &[]);
        Self {
            root,
            authority: Key::new(2, "Test PCK Platform CA"),
            signer: Key::new(3, "Test TCB Signing"),
            processor: Key::new(4, "Test PCK Certificate"),
            enclave: Key::new(5, "Test Attestation Key"),
            root_certificate,
        }
    }

    /// Returns the mock vendor's root certificate in DER.
    pub fn root(&self) -> &[u8] {
        &self.root_certificate
    }

    /// Returns the PCK certificate chain of `machine` in PEM.
    fn chain(&self, machine: &Machine) -> String {
        let svn = |at: u64| seq(&[&oid(&format!("{SGX}.2.{at}")), &int(machine.cpu_svn.into())]);
        let mut tcb: Vec<u8> = (1..=16).flat_map(svn).collect();
        tcb.extend(seq(&[&oid(&format!("{SGX}.2.17")), &int(11)]));
        tcb.extend(seq(&[&oid(&format!("{SGX}.2.18")), &octets(&[machine.cpu_svn; 16])]));
        let flag = |at: u64| seq(&[&oid(&format!("{SGX}.7.{at}")), &boolean(machine.flags)]);
        let field = |at: u64, value: &[u8]| seq(&[&oid(&format!("{SGX}.{at}")), value]);
        let named = seq(&[
            &field(1, &octets(&[1; 16])),
            &field(2, &tlv(0x30, &tcb)),
            &field(3, &octets(&[0; 2])),
            &field(4, &octets(&machine.fmspc)),
            &field(5, &tlv(0x0a, &[1])),
            &field(6, &octets(&[2; 16])),
            &field(7, &seq(&[&flag(1), &flag(2), &flag(3)])),
        ]);
        let named = extension(SGX, false, &named);
        let leaf = self.authority.certify(PROCESSOR, &self.processor, false, &named);
        let authority = self.root.certify(AUTHORITY, &self.authority, true, &[]);
        pem(&[&leaf, &authority, &self.root_certificate])
    }

    /// Generates a signed quote for `machine`.
    pub fn quote(&self, machine: &Machine) -> Vec<u8> {
        let mut quote = Vec::new();
        quote.extend(machine.version.to_le_bytes());
        quote.extend([2, 0, 0x81, 0, 0, 0, 0, 0, 0, 0]);
        // Intel's QE vendor id.
        quote.extend(0x93_9a_72_33_f7_9c_4c_a9_94_0a_0d_b3_95_7f_06_07_u128.to_be_bytes());
        quote.extend([0; 20]);
        let report = machine.report();
        if machine.version == 5 {
            quote.extend(3_u16.to_le_bytes());
            quote.extend((report.len() as u32).to_le_bytes());
        }
        quote.extend(report);

        let auth = [7; 32];
        let hash = digest(&SHA256, &[&self.enclave.public[..], &auth].concat());
        let mut enclave = vec![0; 384];
        enclave[..16].copy_from_slice(&[machine.cpu_svn; 16]);
        enclave[48] = if machine.debug_enclave { 0x13 } else { 0x11 };
        enclave[128..160].copy_from_slice(&ENCLAVE_SIGNER);
        enclave[256] = 2;
        enclave[258] = machine.enclave_svn;
        enclave[320..352].copy_from_slice(hash.as_ref());

        let chain = self.chain(machine);
        let mut certified = enclave.clone();
        certified.extend(self.processor.sign(&FIXED, &enclave));
        certified.extend((auth.len() as u16).to_le_bytes());
        certified.extend(auth);
        certified.extend(5_u16.to_le_bytes());
        certified.extend((chain.len() as u32).to_le_bytes());
        certified.extend(chain.as_bytes());

        let mut signatures = self.enclave.sign(&FIXED, &quote);
        signatures.extend(&self.enclave.public);
        signatures.extend(6_u16.to_le_bytes());
        signatures.extend((certified.len() as u32).to_le_bytes());
        signatures.extend(certified);
        quote.extend((signatures.len() as u32).to_le_bytes());
        quote.extend(signatures);
        quote
    }

    /// Generates signed collateral for one platform type, as JSON.
    pub fn collateral(&self, published: &Published) -> String {
        let date = |seconds: u64| {
            let date = DateTime::from_timestamp(seconds as i64, 0).expect("within the calendar");
            date.format("%Y-%m-%dT%H:%M:%SZ").to_string()
        };
        let svns = |svn: u8| vec![json!({ "svn": svn }); 16];
        // The module's version is 0 in all levels.
        let modules = |svn: u8| {
            let mut svns = svns(svn);
            svns[1] = json!({ "svn": 0 });
            svns
        };
        let level = |svn: u8, date: &str, status: &str, advisories: &[&str]| {
            json!({
                "tcb": { "sgxtcbcomponents": svns(svn), "pcesvn": 11, "tdxtcbcomponents": modules(svn) },
                "tcbDate": date, "tcbStatus": status, "advisoryIDs": advisories,
            })
        };
        let levels = json!({
            "id": "TDX", "version": 3,
            "issueDate": date(published.issued), "nextUpdate": date(published.next),
            "fmspc": hex(&published.fmspc), "pceId": "0000", "tcbType": 0,
            "tcbEvaluationDataNumber": published.evaluation,
            "tdxModule": {
                "mrsigner": "00".repeat(48),
                "attributes": "0000000000000000", "attributesMask": "FFFFFFFFFFFFFFFF",
            },
            "tdxModuleIdentities": [],
            "tcbLevels": [
                level(5, "2026-11-01T00:00:00Z", published.status, published.advisories),
                level(3, "2026-06-01T00:00:00Z", "OutOfDate", &["INTEL-SA-00001"]),
            ],
        });
        let identity = json!({
            "id": "TD_QE", "version": 2,
            "issueDate": date(published.issued), "nextUpdate": date(published.next),
            "tcbEvaluationDataNumber": published.evaluation,
            "miscselect": "00000000", "miscselectMask": "FFFFFFFF",
            "attributes": "11000000000000000000000000000000",
            "attributesMask": "FBFFFFFFFFFFFFFF0000000000000000",
            "mrsigner": hex(&ENCLAVE_SIGNER), "isvprodid": 2,
            "tcbLevels": [{
                "tcb": { "isvsvn": 4 }, "tcbDate": "2026-11-01T00:00:00Z", "tcbStatus": "UpToDate",
            }],
        });
        let (levels, identity) = (levels.to_string(), identity.to_string());
        let signer = self.root.certify(SIGNER, &self.signer, false, &[]);
        let signer = pem(&[&signer, &self.root_certificate]);
        let authority = self.root.certify(AUTHORITY, &self.authority, true, &[]);
        let list =
            |key: &Key, serials| hex(&key.revoke(serials, published.issued, published.next_lists));
        let signed = |text: &str| hex(&self.signer.sign(&FIXED, text.as_bytes()));
        let collateral = json!({
            "pck_crl_issuer_chain": pem(&[&authority, &self.root_certificate]),
            "root_ca_crl": list(&self.root, published.revoked_authorities),
            "pck_crl": list(&self.authority, published.revoked_processors),
            "tcb_info_issuer_chain": signer,
            "tcb_info_signature": signed(&levels),
            "tcb_info": levels,
            "qe_identity_issuer_chain": signer,
            "qe_identity_signature": signed(&identity),
            "qe_identity": identity,
        });
        format!("{collateral:#}")
    }
}

/// The properties of a mock trust domain and its processor.
#[derive(Clone, Debug)]
pub struct Machine {
    pub version: u16,
    pub attributes: u64,
    pub module_attributes: u64,
    pub module_signer: [u8; 48],
    pub module_svn: u8,
    pub mrtd: [u8; 48],
    pub rtmr: [[u8; 48]; 4],
    pub report_data: [u8; 64],
    /// The hash of the bound service TDs. Only version 5 quotes have it.
    pub service: [u8; 48],
    pub fmspc: [u8; 6],
    pub cpu_svn: u8,
    pub enclave_svn: u8,
    pub debug_enclave: bool,
    /// The value of the dynamic platform, cached keys and SMT flags.
    pub flags: bool,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            version: 4,
            attributes: SEPT_VE_DISABLE,
            module_attributes: 0,
            module_signer: [0; 48],
            module_svn: 5,
            mrtd: [0xd0; 48],
            rtmr: [[0xa0; 48], [0xa1; 48], [0xa2; 48], [0xa3; 48]],
            report_data: [0x5a; 64],
            service: [0; 48],
            fmspc: [0xf0, 1, 2, 3, 4, 5],
            cpu_svn: 5,
            enclave_svn: 4,
            debug_enclave: false,
            flags: true,
        }
    }
}

impl Machine {
    fn report(&self) -> Vec<u8> {
        let mut svn = [self.module_svn; 16];
        // With module version 0, the platform's TCB levels apply to the module.
        svn[1] = 0;
        let levels = [svn.to_vec(), vec![0x5e; 48], self.module_signer.to_vec()];
        let mut report = levels.concat();
        report.extend(self.module_attributes.to_le_bytes());
        report.extend(self.attributes.to_le_bytes());
        report.extend([0; 8]);
        report.extend(self.mrtd);
        report.extend([0; 3 * 48]);
        report.extend(self.rtmr.concat());
        report.extend(self.report_data);
        if self.version == 5 {
            report.extend(svn);
            report.extend(self.service);
        }
        report
    }
}

/// The contents of the mock collateral for one platform type.
#[derive(Clone, Debug)]
pub struct Published {
    pub issued: u64,
    pub next: u64,
    pub next_lists: u64,
    pub fmspc: [u8; 6],
    pub evaluation: u32,
    pub status: &'static str,
    pub advisories: &'static [&'static str],
    pub revoked_authorities: &'static [u64],
    pub revoked_processors: &'static [u64],
}

impl Default for Published {
    fn default() -> Self {
        Self {
            issued: NOW - DAY,
            next: NOW + 29 * DAY,
            next_lists: NOW + 29 * DAY,
            fmspc: Machine::default().fmspc,
            evaluation: 20,
            status: "UpToDate",
            advisories: &[],
            revoked_authorities: &[],
            revoked_processors: &[],
        }
    }
}

impl Published {
    /// The serial numbers that revoke the processor's certificate.
    pub const PROCESSOR: &'static [u64] = &[PROCESSOR];
    /// The serial numbers that revoke the CA that issued the processor's certificate.
    pub const AUTHORITY: &'static [u64] = &[AUTHORITY];
}
