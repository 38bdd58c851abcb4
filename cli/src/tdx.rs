//! `mosaik tdx`: generates, inspects and verifies Intel TDX quotes.

mod collateral;
mod fetch;
mod identity;
mod inspect;
mod proxy;
mod quote;
mod verify;

use std::{error::Error, path::Path, process::ExitCode};

use base64::{
    Engine,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use clap::Subcommand;
use mosaik_proto::{tickets::Expiration, time::UnixMillis};
use mosaik_tee::tdx::{Measurements, Quote, QuoteError, TdxTicket};
use serde_json::{Map, Value, json};

use crate::{format, input};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Generates a quote on this machine
    Quote(quote::Arguments),
    /// Fetches and verifies collateral from Intel's service (PCS) or a caching service (PCCS)
    Collateral(Box<collateral::Arguments>),
    /// Shows the contents of a quote or ticket without verifying it
    Inspect(inspect::Arguments),
    /// Verifies a quote or ticket as a node would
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

/// The contents of an input file: a bare quote, or a ticket that contains one.
enum Evidence {
    Quote(Quote),
    Ticket(TdxTicket),
}

impl Evidence {
    /// Reads a file that is binary, hex or base64.
    fn read(file: &Path) -> Result<Result<Self, QuoteError>, Box<dyn Error>> {
        let bytes = input::read(file)?;
        let raw = Self::parse(&bytes);
        if raw.is_ok() {
            return Ok(raw);
        }
        let text = input::text::decode(&bytes).ok();
        Ok(text.and_then(|text| decoded(&text)).map_or(raw, |bytes| Self::parse(&bytes)))
    }

    /// Parses a quote, or else a ticket. If both fail, returns the quote's error.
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

/// Decodes hex or base64 text. Returns `None` if the text is neither.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_whitespace().collect();
    let base64 = || {
        let form =
            GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
        let text = text.replace('-', "+").replace('_', "/");
        GeneralPurpose::new(&STANDARD, form).decode(text).ok()
    };
    const_hex::decode(&text).ok().or_else(base64)
}

/// Reads the certificate of `--root`, in PEM or DER.
fn root(file: &Path) -> Result<Vec<u8>, Box<dyn Error>> {
    let bytes = input::read(file)?;
    // A DER certificate starts with a SEQUENCE tag and a long-form length, which is never ASCII.
    if bytes.first() == Some(&0x30) && bytes.get(1) > Some(&0x7f) {
        return Ok(bytes);
    }
    let text = input::text::decode(&bytes).map_err(|error| {
        format!("--root: expected a certificate in PEM or DER, but the file is {error}")
    })?;
    let pem = text.lines().filter(|line| !line.contains("-----")).collect::<String>();
    Ok(decoded(&pem).ok_or("--root: expected a certificate in PEM or DER")?)
}

/// Returns the name and hex value of each measurement register and each other identity field.
fn fields(found: &Measurements) -> impl Iterator<Item = (&'static str, String)> {
    let registers = [
        ("mrtd", found.mrtd().to_string()),
        ("rtmr0", found.rtmr0().to_string()),
        ("rtmr1", found.rtmr1().to_string()),
        ("rtmr2", found.rtmr2().to_string()),
        ("rtmr3", found.rtmr3().to_string()),
    ];
    registers.into_iter().chain(identity::fields(found))
}

fn print_fields(found: &Measurements) {
    for (name, value) in fields(found) {
        outln!("{name:<11} {value}");
    }
}

/// Returns the same fields as a JSON object.
fn measurements(found: &Measurements) -> Value {
    let named = fields(found).map(|(name, value)| (name.to_owned(), value.into()));
    Value::Object(Map::from_iter(named))
}

/// Formats a timestamp as a UTC date and time.
fn format_time(at: UnixMillis) -> String {
    match Expiration::at(at) {
        Expiration::Never => "never".into(),
        Expiration::At(at) => at.to_string(),
    }
}

/// Prints why a quote was rejected, and returns exit code 1.
fn refused(json: bool, error: &QuoteError) -> ExitCode {
    refused_for(json, error.refusal().label(), &error.to_string())
}

fn refused_for(json: bool, reason: &str, text: &str) -> ExitCode {
    if json {
        outln!("{}", json!({ "valid": false, "reason": reason, "text": text }));
    } else {
        errln!("Refused: {}", format::printable(text));
    }
    ExitCode::FAILURE
}
