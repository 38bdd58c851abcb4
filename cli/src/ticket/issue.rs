//! `mosaik ticket issue`: signs a JWT ticket for a peer.

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik::json::internal::NameSet;
use mosaik_proto::{ids::PeerId, tickets::Expiration};
use mosaik_tickets::{Jwt, JwtTicketBuilder, SigningKey, now};
use serde_json::{Value, json};

use crate::{
    input::{self, DurationArg, SecretEncoding, Timestamp},
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The id of the peer that the ticket is for
    #[arg(long, value_name = "ID", required_unless_present = "subject")]
    peer: Option<PeerId>,
    /// A subject other than a peer id, for `Jwt::require_subject`; any peer can copy such a ticket
    #[arg(long, value_name = "NAME", conflicts_with = "peer")]
    subject: Option<String>,
    /// The file with the issuer's private key or shared secret, or - for standard input
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The key's algorithm; required for secrets and for keys in hex or base64 [default for RSA: RS256]
    #[arg(long, value_parser = input::algorithm)]
    alg: Option<String>,
    /// How to sign with a secret that is valid hex or base64 [default: decoded]
    #[arg(long, value_name = "ENCODING", requires = "alg", ignore_case = true)]
    secret_encoding: Option<SecretEncoding>,
    /// The key id (`kid`) by which validators select the key from a JWKS
    #[arg(long, value_name = "ID")]
    kid: Option<String>,
    /// The issuer of the ticket
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// An audience (`aud`) of the ticket; may be repeated
    #[arg(long, value_name = "NAME", restriction = Empty::Refused)]
    audience: Vec<String>,
    /// A token id (`jti`), by which the ticket can be revoked
    #[arg(long, value_name = "NAME", restriction = Empty::Refused)]
    id: Option<String>,
    /// How long the ticket is valid, such as 90s, 1h30m or 1w
    #[arg(long, value_name = "DURATION", default_value = "1h", restriction = Empty::Refused)]
    expires_in: DurationArg,
    /// When the ticket expires: 2030-01-31, 2030-01-31T12:00:00Z or Unix seconds
    #[arg(long, value_name = "TIME", conflicts_with = "expires_in", restriction = Empty::Refused)]
    expires_at: Option<Timestamp>,
    /// Issue a non-expiring ticket, which validators reject unless they allow it
    #[arg(long, conflicts_with_all = ["expires_in", "expires_at"])]
    never_expires: bool,
    /// The time at which the ticket becomes valid
    #[arg(long, value_name = "TIME", restriction = Empty::Refused)]
    not_before: Option<Timestamp>,
    /// The names that the peer may read on members with --rights, such as 'mails,config*' or '*'; may
    /// be repeated
    #[arg(long, value_name = "NAMES", restriction = Empty::Refused)]
    read: Vec<NameSet>,
    /// The names that it may write, create and drop, which does not include reading; may be repeated
    #[arg(long, value_name = "NAMES", restriction = Empty::Refused)]
    write: Vec<NameSet>,
    /// A custom claim; the value is JSON or a string; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = super::claim)]
    #[arg(restriction = Empty::Refused)]
    claim: Vec<(String, String)>,
    /// Print a JSON object with the ticket, its id and its claims
    #[arg(long)]
    json: bool,
}

/// Fails if `--claim` sets a claim that another option sets too.
fn check_claims(arguments: &Arguments) -> Result<(), String> {
    for (name, _) in &arguments.claim {
        let option = match name.as_str() {
            "sub" => "--peer or --subject",
            "exp" if !arguments.never_expires => "--expires-in or --expires-at",
            "iss" if arguments.issuer.is_some() => "--issuer",
            "aud" if !arguments.audience.is_empty() => "--audience",
            "jti" if arguments.id.is_some() => "--id",
            "nbf" if arguments.not_before.is_some() => "--not-before",
            "read" if !arguments.read.is_empty() => "--read",
            "write" if !arguments.write.is_empty() => "--write",
            _ => continue,
        };
        return Err(format!("--claim cannot set `{name}`, which is set by {option}"));
    }
    super::reject_duplicates(&arguments.claim)
}

/// Parses the value of `--claim` as JSON. Other text is a string, and so is a number with too many
/// digits for 64 bits.
fn value(text: String) -> Value {
    match serde_json::from_str::<Value>(&text) {
        Ok(value) if !(value.is_f64() && text.bytes().all(|c| c.is_ascii_digit())) => value,
        _ => text.into(),
    }
}

pub(super) fn run(arguments: Arguments) -> Result<ExitCode, Box<dyn Error>> {
    check_claims(&arguments)?;
    let key =
        input::signing_key(&arguments.key, arguments.alg.as_deref(), arguments.secret_encoding)?;
    let key = arguments.kid.as_deref().into_iter().fold(key, SigningKey::with_id);
    let mut tickets = JwtTicketBuilder::new(key);
    if let Some(subject) = arguments.subject {
        tickets = tickets.subject(subject);
    }
    if let Some(issuer) = arguments.issuer {
        tickets = tickets.issuer(issuer);
    }
    if let Some(id) = arguments.id {
        tickets = tickets.token_id(id);
    }
    if let Some(from) = arguments.not_before {
        tickets = tickets.not_before(from.0);
    }
    tickets = arguments.audience.into_iter().fold(tickets, JwtTicketBuilder::audience);
    tickets = arguments
        .claim
        .into_iter()
        .fold(tickets, |tickets, (name, text)| tickets.claim(name, value(text)));
    for (claim, lists) in [("read", arguments.read), ("write", arguments.write)] {
        if !lists.is_empty() {
            let lists = Vec::from_iter(lists.iter().map(NameSet::to_string));
            tickets = tickets.claim(claim, lists.join(","));
        }
    }
    tickets = match arguments.expires_at {
        Some(at) => tickets.expires_at(Expiration::At(at.0)),
        None if arguments.never_expires => tickets,
        None => tickets.expires_in(arguments.expires_in.0),
    };
    let ticket = tickets.build(&arguments.peer.unwrap_or(PeerId::from_bytes([0; 32])));
    let (_, claims) = Jwt::inspect(ticket.data())?;
    if claims.expiration().is_expired_at(now().max(claims.not_before().unwrap_or_else(now))) {
        let end = super::inspect::end(claims.expiration());
        errln!("warning: this ticket will never be accepted: its expiry time is {end}");
    }
    let token = String::from_utf8_lossy(ticket.data());
    if arguments.json {
        outln!("{}", json!({ "ticket": token, "id": ticket.id().to_string(), "claims": claims }));
    } else {
        outln!("{token}");
    }
    Ok(ExitCode::SUCCESS)
}
