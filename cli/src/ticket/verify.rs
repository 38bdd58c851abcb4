//! `mosaik ticket verify`

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik_proto::{ids::PeerId, tickets::Refusal, time::UnixMillis};
use mosaik_tickets::{Claims, Jwt, now};
use serde_json::{Value, json};

use super::inspect;
use crate::input::{self, Moment, Span};

#[derive(Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    token: super::Token,
    /// The file with a key of the issuer; may be repeated
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
    /// The algorithm, for keys that do not say theirs: hexadecimal digits, base64
    #[arg(long)]
    alg: Option<String>,
    /// The id of the peer that shows the ticket; without it the ticket may be anybody's
    #[arg(long, value_name = "ID")]
    peer: Option<PeerId>,
    /// An issuer that is accepted; may be repeated
    #[arg(long, value_name = "NAME")]
    issuer: Vec<String>,
    /// An audience that is accepted; may be repeated
    #[arg(long, value_name = "NAME")]
    audience: Vec<String>,
    /// A claim that the ticket must have; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = super::claim)]
    claim: Vec<(String, Value)>,
    /// Accept a ticket that does not end
    #[arg(long)]
    allow_non_expiring: bool,
    /// Refuse tickets that are good for longer than this
    #[arg(long, value_name = "SPAN")]
    max_lifetime: Option<Span>,
    /// Refuse tickets that were issued longer ago than this
    #[arg(long, value_name = "SPAN")]
    max_age: Option<Span>,
    /// Judge the ticket at this moment instead of now
    #[arg(long, value_name = "MOMENT")]
    at: Option<Moment>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let token = arguments.token.read()?;
    let verdict = judge(&arguments, &token)?;
    if arguments.json {
        outln!(
            "{}",
            match &verdict {
                Ok(claims) => json!({ "valid": true, "claims": claims }),
                Err((refusal, text)) =>
                    json!({ "valid": false, "reason": refusal.label(), "text": text }),
            }
        );
    } else {
        match &verdict {
            Ok(claims) => {
                outln!("The ticket is valid.");
                inspect::show(claims);
            }
            Err((_, text)) => errln!("Refused: {text}"),
        }
    }
    Ok(if verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The claims of a good ticket, or why it is refused.
fn judge(
    arguments: &Arguments,
    token: &str,
) -> Result<Result<Claims, (Refusal, String)>, Box<dyn Error>> {
    let mut keys =
        arguments.key.iter().map(|file| input::verifying_key(file, arguments.alg.as_deref()));
    let mut validator = Jwt::with_key(keys.next().ok_or("a key is needed")??);
    for key in keys {
        validator = validator.add_key(key?);
    }
    validator = arguments.issuer.iter().fold(validator, Jwt::allow_issuer);
    validator = arguments.audience.iter().fold(validator, Jwt::allow_audience);
    validator =
        arguments.claim.iter().fold(validator, |jwt, (name, value)| jwt.require_claim(name, value));
    if arguments.allow_non_expiring {
        validator = validator.allow_non_expiring();
    }
    if let Some(longest) = arguments.max_lifetime {
        validator = validator.max_lifetime(longest.0);
    }
    if let Some(oldest) = arguments.max_age {
        validator = validator.max_age(oldest.0);
    }
    let (_, claims) = match Jwt::inspect(token) {
        Ok(inspected) => inspected,
        Err(error) => return Ok(Err((error.refusal(), error.to_string()))),
    };
    let peer = arguments.peer.unwrap_or(PeerId::from_bytes([0; 32]));
    if let (None, Some(anybody)) = (arguments.peer, claims.subject()) {
        validator = validator.require_subject(anybody);
    }
    let at = arguments.at.map_or_else(now, |at| {
        UnixMillis(u64::try_from(at.0.timestamp_millis()).unwrap_or_default())
    });
    Ok(validator.verify(token, &peer, at).map_err(|refusal| (refusal, refusal.to_string())))
}
