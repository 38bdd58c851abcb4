//! `mosaik tdx`: quotes of Intel TDX machines.

mod collateral;
mod inspect;
mod quote;
mod verify;

use std::{error::Error, path::Path, process::ExitCode};

use base64::{
    Engine,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use clap::Subcommand;
use mosaik_proto::{ids::Hex, tickets::Expiration, time::UnixMillis};
use mosaik_tee::tdx::{Measurements, Quote, QuoteError, TdxTicket};
use serde_json::{Map, Value, json};

use crate::input;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Asks this machine for a quote
    Quote(quote::Arguments),
    /// Makes collateral of the answers of Intel's service
    Collateral(collateral::Arguments),
    /// Shows what a quote or ticket says, without judging it
    Inspect(inspect::Arguments),
    /// Judges a quote or ticket as a node would
    Verify(Box<verify::Arguments>),
}

pub(crate) fn run(command: Command) -> Result<ExitCode, Box<dyn Error>> {
    match command {
        Command::Quote(arguments) => quote::run(&arguments),
        Command::Collateral(arguments) => collateral::run(&arguments),
        Command::Inspect(arguments) => inspect::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
    }
}

/// The content of a file: a quote alone, or a ticket made of one.
enum Evidence {
    Quote(Quote),
    Ticket(TdxTicket),
}

impl Evidence {
    /// Reads a file in any form that people save quotes in: bytes, hexadecimal digits, base64.
    fn read(file: &Path) -> Result<Result<Self, QuoteError>, Box<dyn Error>> {
        let bytes = input::read(file)?;
        let raw = Self::parse(&bytes);
        if raw.is_ok() {
            return Ok(raw);
        }
        Ok(decoded(&bytes).map_or(raw, |bytes| Self::parse(&bytes)))
    }

    /// Reads a quote, or else a ticket. An error is about the quote if neither fits.
    fn parse(bytes: &[u8]) -> Result<Self, QuoteError> {
        Quote::parse(bytes)
            .map(Self::Quote)
            .or_else(|error| TdxTicket::parse(bytes).map(Self::Ticket).map_err(|_| error))
    }

    const fn quote(&self) -> &Quote {
        match self {
            Self::Quote(quote) => quote,
            Self::Ticket(ticket) => ticket.quote(),
        }
    }
}

/// The bytes behind hexadecimal or base64 text, if it is one.
fn decoded(text: &[u8]) -> Option<Vec<u8>> {
    let text = str::from_utf8(text).ok()?.trim_start_matches('\u{feff}');
    let text: String = text.split_whitespace().collect();
    let digits = text.strip_prefix("0x").unwrap_or(&text);
    let base64 = || {
        let form =
            GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
        let text = text.replace('-', "+").replace('_', "/");
        GeneralPurpose::new(&STANDARD, form).decode(text).ok()
    };
    hex::decode(digits).ok().or_else(base64)
}

/// The registers by name.
fn registers(found: &Measurements) -> [(&'static str, String); 5] {
    [
        ("mrtd", found.mrtd().to_string()),
        ("rtmr0", found.rtmr0().to_string()),
        ("rtmr1", found.rtmr1().to_string()),
        ("rtmr2", found.rtmr2().to_string()),
        ("rtmr3", found.rtmr3().to_string()),
    ]
}

/// The registers as an object.
fn measurements(found: &Measurements) -> Value {
    let registers = registers(found).map(|(name, value)| (name.to_owned(), value.into()));
    Value::Object(Map::from_iter(registers))
}

fn hexadecimal(bytes: &[u8]) -> String {
    Hex(bytes).to_string()
}

/// A moment in words.
fn moment(at: UnixMillis) -> String {
    match Expiration::at(at) {
        Expiration::Never => "never".into(),
        Expiration::At(at) => at.to_string(),
    }
}

/// The answer about something that is refused.
fn refused(json: bool, error: &QuoteError) -> ExitCode {
    refused_for(json, error.refusal().label(), &error.to_string())
}

fn refused_for(json: bool, reason: &str, text: &str) -> ExitCode {
    if json {
        outln!("{}", json!({ "valid": false, "reason": reason, "text": text }));
    } else {
        errln!("Refused: {text}");
    }
    ExitCode::FAILURE
}
