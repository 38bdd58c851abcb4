//! `mosaik ticket issue`

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik_proto::{ids::PeerId, tickets::Expiration};
use mosaik_tickets::{Jwt, JwtTicketBuilder, SigningKey};
use serde_json::{Value, json};

use crate::input::{self, Moment, Span};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The id of the peer that the ticket is for
    #[arg(long, value_name = "ID")]
    peer: PeerId,
    /// The file with the issuer's secret key, or - for standard input
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The algorithm, for keys that do not say theirs: hexadecimal digits, base64
    #[arg(long)]
    alg: Option<String>,
    /// The issuer of the ticket
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// Whom the ticket is meant for; may be repeated
    #[arg(long, value_name = "NAME")]
    audience: Vec<String>,
    /// A name of the ticket, by which it can be revoked
    #[arg(long, value_name = "NAME")]
    id: Option<String>,
    /// How long the ticket is good: 90s, 10m, 1h, 7d
    #[arg(long, value_name = "SPAN", default_value = "1h")]
    expires_in: Span,
    /// When the ticket ends: seconds since 1970, or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "MOMENT", conflicts_with = "expires_in")]
    expires_at: Option<Moment>,
    /// The ticket does not end; validators have to allow that
    #[arg(long, conflicts_with_all = ["expires_in", "expires_at"])]
    never_expires: bool,
    /// From when on the ticket is good
    #[arg(long, value_name = "MOMENT")]
    not_before: Option<Moment>,
    /// A claim of any name; the value is JSON or text; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = super::claim)]
    claim: Vec<(String, Value)>,
    /// Print a JSON object with the ticket, its id and its claims
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let key = SigningKey::read(&input::read(&arguments.key)?, arguments.alg.as_deref());
    let key = key.map_err(|error| format!("{}: {error}", arguments.key.display()))?;
    let mut tickets = JwtTicketBuilder::new(key);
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
        .fold(tickets, |tickets, (name, value)| tickets.claim(name, value));
    tickets = match arguments.expires_at {
        Some(at) => tickets.expires_at(Expiration::At(at.0)),
        None if arguments.never_expires => tickets,
        None => tickets.expires_in(arguments.expires_in.0),
    };
    let ticket = tickets.build(&arguments.peer);
    let token = String::from_utf8_lossy(ticket.data());
    if arguments.json {
        let (_, claims) = Jwt::inspect(ticket.data())?;
        outln!("{}", json!({ "ticket": token, "id": ticket.id().to_string(), "claims": claims }));
    } else {
        outln!("{token}");
    }
    Ok(ExitCode::SUCCESS)
}
