//! `mosaik ticket verify`: checks the signature and claims of a JWT ticket.

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik_proto::{
    ids::PeerId,
    tickets::{Refusal, TicketValidator as _},
    time::UnixMillis,
};
use mosaik_tickets::{Claims, Jwt, KeySet, now};
use serde_json::{Value, json};

use super::inspect;
use crate::{
    input::{self, DurationArg, Timestamp},
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    token: super::Token,
    /// The file with the issuer's key or JWKS; may be repeated
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
    /// The id of the peer that presents the ticket [default: accept any subject]
    #[arg(long, value_name = "ID", restriction = Empty::Refused)]
    peer: Option<PeerId>,
    /// An issuer that is accepted; may be repeated
    #[arg(long, value_name = "NAME", restriction = Empty::Refused)]
    issuer: Vec<String>,
    /// An audience that is accepted; may be repeated
    #[arg(long, value_name = "NAME", restriction = Empty::Refused)]
    audience: Vec<String>,
    #[command(flatten)]
    rules: super::Rules,
    /// Accept a ticket without an expiry time
    #[arg(long)]
    allow_non_expiring: bool,
    /// Reject tickets whose remaining lifetime is longer than this
    #[arg(long, value_name = "DURATION", restriction = Empty::Refused)]
    max_lifetime: Option<DurationArg>,
    /// Refuse tickets that were issued longer ago than this
    #[arg(long, value_name = "DURATION", restriction = Empty::Refused)]
    max_age: Option<DurationArg>,
    /// Verify as of this time instead of now
    #[arg(long, value_name = "TIME")]
    at: Option<Timestamp>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let token = arguments.token.read()?;
    let verdict = verify(&arguments, &token)?;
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

/// Verifies the ticket. The inner result holds its claims, or the reason for rejecting it.
fn verify(
    arguments: &Arguments,
    token: &str,
) -> Result<Result<Claims, (Refusal, String)>, Box<dyn Error>> {
    let keys = KeySet::new("--key");
    for file in &arguments.key {
        input::verifying_keys(file, arguments.rules.algorithm())?
            .into_iter()
            .for_each(|key| _ = keys.add(key));
    }
    let mut validator = arguments.rules.apply(Jwt::with_keys(&keys))?;
    validator = arguments.issuer.iter().fold(validator, Jwt::allow_issuer);
    validator = arguments.audience.iter().fold(validator, Jwt::allow_audience);
    if arguments.allow_non_expiring {
        validator = validator.allow_non_expiring();
    }
    if let Some(longest) = arguments.max_lifetime {
        validator = validator.max_lifetime(longest.0);
    }
    if let Some(oldest) = arguments.max_age {
        validator = validator.max_age(oldest.0);
    }
    if let Some(weakness) = validator.weakness() {
        return Err(format!("--peer-claim: {weakness}").into());
    }
    let (_, claims) = match Jwt::inspect(token) {
        Ok(inspected) => inspected,
        Err(error) => return Ok(Err((error.refusal(), error.to_string()))),
    };
    // Without --peer, assume that the ticket's owner presents it.
    let owner = arguments.rules.peer_claim().and_then(|name| {
        let ids = claims.get::<Vec<Value>>(name).or_else(|| Some(vec![claims.get(name)?]))?;
        ids.iter().find_map(|id| id.as_str()?.parse().ok())
    });
    let peer = arguments.peer.or(owner).unwrap_or(PeerId::from_bytes([0; 32]));
    if let (None, None, Some(anybody)) =
        (arguments.peer, arguments.rules.peer_claim(), claims.subject())
    {
        validator = validator.require_subject(anybody);
    }
    let at = arguments.at.map_or_else(now, |at| {
        UnixMillis(u64::try_from(at.0.timestamp_millis()).unwrap_or_default())
    });
    Ok(validator.explain(token, &peer, at).map_err(|error| (error.refusal(), error.to_string())))
}
