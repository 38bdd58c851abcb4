//! `mosaik tdx verify`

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
    Evidence, decoded, hexadecimal, measurements, moment, refused, refused_for, registers,
};
use crate::input::{self, Moment};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The file with the quote or ticket, or - for standard input
    #[arg(long, value_name = "FILE")]
    quote: PathBuf,
    /// The file with Intel's collateral, as JSON or YAML; may be repeated
    #[arg(long, value_name = "FILE", required = true)]
    collateral: Vec<PathBuf>,
    /// Judge at this moment instead of now
    #[arg(long, value_name = "MOMENT")]
    at: Option<Moment>,
    /// Demands on the platform
    #[arg(long, default_value = "standard")]
    policy: Preset,
    /// Refuse collateral with a lower evaluation number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    min_evaluation_number: u32,
    /// The firmware that is meant, in hexadecimal
    #[arg(long, value_name = "HEX")]
    mrtd: Option<Measurement>,
    /// The configuration that is meant
    #[arg(long, value_name = "HEX")]
    rtmr0: Option<Measurement>,
    /// The kernel that is meant
    #[arg(long, value_name = "HEX")]
    rtmr1: Option<Measurement>,
    /// The command line and file system that are meant
    #[arg(long, value_name = "HEX")]
    rtmr2: Option<Measurement>,
    /// The measurement that the running system must have made
    #[arg(long, value_name = "HEX")]
    rtmr3: Option<Measurement>,
    /// The peer that the ticket must be made for
    #[arg(long, value_name = "ID", requires = "network")]
    peer: Option<PeerId>,
    /// The network that the ticket must be made for: its name or id
    #[arg(long, value_name = "NAME", requires = "peer")]
    network: Option<String>,
    /// Trust this certificate instead of Intel's root. Its owner can invent every machine
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Preset {
    /// Up to date, without hyperthreading and the like: no cloud passes
    Strict,
    /// Up to date
    Standard,
    /// Also platforms whose owner has work to do
    Lenient,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let evidence = match Evidence::read(&arguments.quote)? {
        Ok(evidence) => evidence,
        Err(error) => return Ok(refused(arguments.json, &error)),
    };
    let verifier = match verifier(arguments)? {
        Ok(verifier) => verifier,
        Err(error) => {
            let reason = Refusal::Collateral.label();
            return Ok(refused_for(arguments.json, reason, &error.to_string()));
        }
    };
    let at = arguments.at.map_or_else(Utc::now, |at| at.0).timestamp_millis();
    let now = UnixMillis(u64::try_from(at).unwrap_or_default());
    let found = match verifier.verify(evidence.quote().as_bytes(), now) {
        Ok(found) => found,
        Err(error) => return Ok(refused(arguments.json, &error)),
    };
    let refusal = match image(arguments).mismatch(found.measurements()) {
        Some(register) => {
            Some((Refusal::Measurement, format!("{register} holds another measurement")))
        }
        None => binding(arguments, &evidence, now)?.map(|refusal| (refusal, refusal.to_string())),
    };
    if let Some((refusal, text)) = refusal {
        return Ok(refused_for(arguments.json, refusal.label(), &text));
    }
    show(arguments, &found);
    Ok(ExitCode::SUCCESS)
}

fn verifier(arguments: &Arguments) -> Result<Result<Verifier, CollateralError>, Box<dyn Error>> {
    let policy = match arguments.policy {
        Preset::Strict => Policy::strict(),
        Preset::Standard => Policy::standard(),
        Preset::Lenient => Policy::lenient(),
    };
    let collaterals = Collaterals::new();
    for file in &arguments.collateral {
        let text = String::from_utf8(input::read(file)?)
            .map_err(|_| format!("{}: collateral is text", file.display()))?;
        if let Err(error) = Collateral::parse(&text).and_then(|one| collaterals.insert(one)) {
            return Ok(Err(error));
        }
    }
    let policy = policy.min_evaluation_number(arguments.min_evaluation_number);
    let verifier = Verifier::new(policy, collaterals);
    let Some(file) = &arguments.root else { return Ok(Ok(verifier)) };
    let bytes = input::read(file)?;
    let text = String::from_utf8_lossy(&bytes);
    let pem = text.lines().filter(|line| !line.starts_with("-----")).collect::<String>();
    // A certificate in DER begins with this byte, which no text does.
    let root = if bytes.first() == Some(&0x30) && bytes.get(1) > Some(&0x7f) {
        bytes
    } else {
        decoded(pem.as_bytes()).ok_or("--root is no certificate")?
    };
    Ok(Ok(verifier.trusting_root(&root)))
}

fn image(arguments: &Arguments) -> MeasurementsCriteria {
    let image = MeasurementsCriteria::new();
    let image = arguments.mrtd.map_or(image, |mrtd| image.require_mrtd(mrtd));
    let rtmrs = [arguments.rtmr0, arguments.rtmr1, arguments.rtmr2, arguments.rtmr3];
    let named = rtmrs.into_iter().enumerate();
    named.fold(image, |image, (index, rtmr)| {
        rtmr.map_or(image, |rtmr| image.require_rtmr(index, rtmr))
    })
}

/// Whether a ticket is made for the peer that was named, and for this moment.
fn binding(
    arguments: &Arguments,
    evidence: &Evidence,
    now: UnixMillis,
) -> Result<Option<Refusal>, Box<dyn Error>> {
    let (Some(peer), Some(network)) = (&arguments.peer, &arguments.network) else {
        return Ok(None);
    };
    let Evidence::Ticket(ticket) = evidence else {
        return Err(
            "a quote alone does not say for which times it was made: give the ticket".into()
        );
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
                "fmspc": hexadecimal(&found.fmspc()),
                "evaluation_number": found.evaluation_number(),
                "measurements": measurements(found.measurements()),
                "report_data": hexadecimal(found.report_data()),
                "bound": arguments.peer.is_some(),
                "root": if arguments.root.is_some() { "given" } else { "intel" },
                "until": found.until().0 / 1_000,
            })
        );
        return;
    }
    outln!("The quote is valid.");
    if arguments.root.is_some() {
        outln!("But not by Intel's root: by the one that was given.");
    }
    outln!("{:<12}{}, {}", "platform", hexadecimal(&found.fmspc()), found.status());
    if !found.advisories().is_empty() {
        outln!("{:<12}{}", "advisories", found.advisories().join(", "));
    }
    for (name, value) in registers(found.measurements()) {
        outln!("{name:<12}{value}");
    }
    outln!("{:<12}{}", "report data", hexadecimal(found.report_data()));
    outln!("{:<12}{}", "holds until", moment(found.until()));
    if arguments.peer.is_none() {
        outln!("Whose it is was not checked: that needs --peer and --network.");
    }
}
