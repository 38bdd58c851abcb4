//! `mosaik tdx verify`: verifies a quote or a TDX ticket against collateral files.

use std::{error::Error, path::PathBuf, process::ExitCode};

use chrono::Utc;
use clap::{Args, ValueEnum};
use mosaik_proto::{NetworkId, PeerId, tickets::Refusal, time::UnixMillis};
use mosaik_tee::tdx::{
    Attestation, Collateral, CollateralError, Collaterals, Measurement, MeasurementsCriteria,
    Policy, Verifier,
};
use serde_json::json;

use super::{
    Evidence, fields, format_time,
    identity::{self, Identity},
    measurements, print_fields, refused, refused_for, root,
};
use crate::{
    input::{self, Timestamp},
    process::{FAILED, Fallible},
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The file with the quote or ticket, or - for standard input
    #[arg(long, value_name = "FILE")]
    quote: PathBuf,
    /// The file with Intel's collateral, as JSON or YAML; may be repeated
    #[arg(long, value_name = "FILE", required = true)]
    collateral: Vec<PathBuf>,
    /// Verify as of this time instead of now
    #[arg(long, value_name = "TIME")]
    at: Option<Timestamp>,
    /// Requirements on the platform's TCB status and configuration
    #[arg(long, default_value = "standard", ignore_case = true, restriction = Empty::Refused)]
    policy: Preset,
    /// Reject collateral with a lower TCB evaluation data number
    #[arg(long, value_name = "NUMBER", default_value_t = 0, restriction = Empty::Refused)]
    min_evaluation_number: u32,
    /// Expected MRTD (firmware)
    #[arg(long, value_name = "HEX", restriction = Empty::Refused)]
    mrtd: Option<Measurement>,
    /// Expected RTMR0 (firmware configuration)
    #[arg(long, value_name = "HEX", restriction = Empty::Refused)]
    rtmr0: Option<Measurement>,
    /// Expected RTMR1 (boot loader or kernel)
    #[arg(long, value_name = "HEX", restriction = Empty::Refused)]
    rtmr1: Option<Measurement>,
    /// Expected RTMR2 (kernel command line and initial file system)
    #[arg(long, value_name = "HEX", restriction = Empty::Refused)]
    rtmr2: Option<Measurement>,
    /// Expected RTMR3 (extended by the guest at run time)
    #[arg(long, value_name = "HEX", restriction = Empty::Refused)]
    rtmr3: Option<Measurement>,
    #[command(flatten)]
    identity: Identity,
    /// The peer that the ticket must be bound to
    #[arg(long, value_name = "ID", requires = "network", restriction = Empty::Refused)]
    peer: Option<PeerId>,
    /// The network that the ticket must be bound to: its name or id
    #[arg(long, value_name = "NAME", requires = "peer", restriction = Empty::Refused)]
    network: Option<String>,
    /// Trust this root certificate instead of Intel's; its private key can forge any quote
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Preset {
    /// Up-to-date TCB, and no SMT, cached keys or dynamic platform; rejects the major clouds
    Strict,
    /// Up-to-date TCB
    Standard,
    /// Also accept platforms that need hardening or configuration, or whose TCB level was
    /// superseded at most 18 months ago
    Lenient,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let evidence = match Evidence::read(&arguments.quote)? {
        Ok(evidence) => evidence,
        Err(error) => return Ok(refused(arguments.json, &error)),
    };
    let verifier = match verifier(arguments)? {
        Ok(verifier) => verifier,
        Err((file, error)) => {
            let text = format!("{}: {error}", file.display());
            let unreadable = matches!(error, CollateralError::Malformed(_));
            if unreadable && !arguments.json {
                return Err(text.into());
            }
            let code = refused_for(arguments.json, Refusal::Collateral.label(), &text);
            return Ok(if unreadable { ExitCode::from(FAILED) } else { code });
        }
    };
    let at = arguments.at.map_or_else(Utc::now, |at| at.0).timestamp_millis();
    let now = UnixMillis(u64::try_from(at).unwrap_or_default());
    let found = match verifier.verify(evidence.quote().as_bytes(), now) {
        Ok(found) => found,
        Err(error) => return Ok(refused(arguments.json, &error)),
    };
    identity::note_if_unmeasured(found.measurements());
    let image = arguments.identity.require(registers(arguments));
    let refusal = match image.mismatch(found.measurements()) {
        Some(register) => {
            let mut all = fields(found.measurements());
            let value =
                all.find(|(name, _)| name.eq_ignore_ascii_case(register)).unwrap_or_default().1;
            Some((Refusal::Measurement, format!("{register} is {value}, not the expected value")))
        }
        None => binding(arguments, &evidence, now)?.map(|refusal| (refusal, refusal.to_string())),
    };
    if let Some((refusal, text)) = refusal {
        return Ok(refused_for(arguments.json, refusal.label(), &text));
    }
    show(arguments, &found);
    Ok(ExitCode::SUCCESS)
}

/// Builds the verifier. The inner error names a collateral file that cannot be used.
fn verifier(arguments: &Arguments) -> Fallible<Result<Verifier, (&PathBuf, CollateralError)>> {
    let policy = match arguments.policy {
        Preset::Strict => Policy::strict(),
        Preset::Standard => Policy::standard(),
        Preset::Lenient => Policy::lenient(),
    };
    let policy = policy.min_evaluation_number(arguments.min_evaluation_number);
    let mut verifier = Verifier::new(policy, Collaterals::new());
    if let Some(file) = &arguments.root {
        verifier = verifier.trusting_root(&root(file)?);
    }
    let collaterals = verifier.collaterals();
    for file in &arguments.collateral {
        let text = input::read_text(file)?;
        if let Err(error) = Collateral::parse(&text).and_then(|one| collaterals.insert(one)) {
            return Ok(Err((file, error)));
        }
    }
    Ok(Ok(verifier))
}

fn registers(arguments: &Arguments) -> MeasurementsCriteria {
    let image = MeasurementsCriteria::new();
    let image = arguments.mrtd.map_or(image, |mrtd| image.require_mrtd(mrtd));
    let rtmrs = [arguments.rtmr0, arguments.rtmr1, arguments.rtmr2, arguments.rtmr3];
    let named = rtmrs.into_iter().enumerate();
    named.fold(image, |image, (index, rtmr)| {
        rtmr.map_or(image, |rtmr| image.require_rtmr(index, rtmr))
    })
}

/// Checks that the ticket is bound to `--peer` and valid at `now`. Returns the reason if not.
fn binding(
    arguments: &Arguments,
    evidence: &Evidence,
    now: UnixMillis,
) -> Result<Option<Refusal>, Box<dyn Error>> {
    let (Some(peer), Some(network)) = (&arguments.peer, &arguments.network) else {
        return Ok(None);
    };
    let Evidence::Ticket(ticket) = evidence else {
        return Err("--peer requires a ticket, but the file holds only a quote".into());
    };
    Ok(match () {
        () if !ticket.is_bound_to(peer, &NetworkId::parse(network)?) => Some(Refusal::OtherPeer),
        () if ticket.valid_from() > now => Some(Refusal::Early),
        () if ticket.expiration().is_expired_at(now) => Some(Refusal::Expired),
        () => None,
    })
}

fn show(arguments: &Arguments, found: &Attestation) {
    if arguments.json {
        outln!(
            "{}",
            json!({
                "valid": true,
                "status": found.status().to_string(),
                "advisories": found.advisories(),
                "fmspc": const_hex::encode(found.fmspc()),
                "evaluation_number": found.evaluation_number(),
                "measurements": measurements(found.measurements()),
                "report_data": const_hex::encode(found.report_data()),
                "bound": arguments.peer.is_some(),
                "root": if arguments.root.is_some() { "given" } else { "intel" },
                "until": found.until().0 / 1_000,
            })
        );
        return;
    }
    outln!("The quote is valid.");
    if arguments.root.is_some() {
        outln!("It was verified against the certificate of --root, not against Intel's root.");
    }
    outln!("{:<12}{}, {}", "platform", const_hex::encode(found.fmspc()), found.status());
    if !found.advisories().is_empty() {
        outln!("{:<12}{}", "advisories", found.advisories().join(", "));
    }
    print_fields(found.measurements());
    outln!("{:<12}{}", "report data", const_hex::encode(found.report_data()));
    outln!("{:<12}{}", "valid until", format_time(found.until()));
    if let Some(caveat) = arguments.identity.caveat(registers(arguments), found.measurements()) {
        outln!("{caveat}");
    }
    if arguments.peer.is_none() {
        outln!("The peer binding was not checked. Pass --peer and --network to check it.");
    }
}
