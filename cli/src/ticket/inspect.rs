//! `mosaik ticket inspect`: prints the claims of a JWT ticket without verifying it.

use std::{error::Error, process::ExitCode};

use clap::Args;
use mosaik_proto::{tickets::Expiration, time::UnixMillis};
use mosaik_tickets::{Claims, Jwt};
use serde_json::json;

use crate::format::printable;

#[derive(Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    token: super::Token,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let token = arguments.token.read()?;
    let id = Jwt::ticket(&token).id().to_string();
    match Jwt::inspect(&token) {
        Ok((algorithm, claims)) if arguments.json => {
            outln!("{}", json!({ "readable": true, "id": id, "alg": algorithm, "claims": claims }));
        }
        Ok((algorithm, claims)) => {
            outln!("{:<12}{algorithm}", "algorithm");
            show(&claims);
            outln!("{:<12}{id}", "ticket id");
            outln!("Not verified. Run `mosaik ticket verify` to verify the ticket.");
        }
        Err(error) => {
            if arguments.json {
                let reason = error.refusal().label();
                outln!(
                    "{}",
                    json!({ "readable": false, "reason": reason, "text": error.to_string() })
                );
            } else {
                errln!("{error}");
            }
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints each claim on a line of its own.
pub(super) fn show(claims: &Claims) {
    let time = |moment: Option<UnixMillis>| moment.map(|moment| end(Expiration::at(moment)));
    let known = [
        ("subject", claims.subject().map(str::to_owned)),
        ("issuer", claims.issuer().map(str::to_owned)),
        ("audience", Some(claims.audience().join(", ")).filter(|names| !names.is_empty())),
        ("name", claims.token_id().map(str::to_owned)),
        ("issued", time(claims.issued_at())),
        ("valid from", time(claims.not_before())),
        ("expires", Some(end(claims.expiration()))),
    ];
    for (name, value) in known {
        value.iter().for_each(|value| outln!("{name:<12}{}", printable(value)));
    }
    let standard = ["sub", "iss", "aud", "jti", "iat", "nbf", "exp"];
    for (name, value) in claims.iter().filter(|(name, _)| !standard.contains(name)) {
        outln!("{:<11} {}", printable(name), printable(&value));
    }
}

/// Formats an expiry time as a UTC date and time, or as "never".
pub(super) fn end(expiration: Expiration) -> String {
    match expiration {
        Expiration::Never => "never".into(),
        Expiration::At(at) => at.to_string(),
    }
}
