//! `mosaik tdx inspect`: prints the contents of a quote without verifying it.

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::Args;
use mosaik_tee::tdx::Quote;
use serde_json::json;

use super::{Evidence, format_time, identity, measurements, print_fields};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The file with the quote or ticket, or - for standard input
    #[arg(default_value = "-")]
    quote: PathBuf,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let evidence = match Evidence::read(&arguments.quote)? {
        Ok(evidence) => evidence,
        Err(error) if arguments.json => {
            let reason = error.refusal().label();
            outln!("{}", json!({ "readable": false, "reason": reason, "text": error.to_string() }));
            return Ok(ExitCode::FAILURE);
        }
        Err(error) => {
            errln!("{error}");
            return Ok(ExitCode::FAILURE);
        }
    };
    let quote = evidence.quote();
    identity::note_if_unmeasured(&quote.measurements());
    let times = match &evidence {
        Evidence::Quote(_) => None,
        Evidence::Ticket(ticket) => {
            let until = ticket.expiration().unix_millis();
            Some((
                format_time(ticket.valid_from()),
                until.map_or_else(|| "never".into(), format_time),
            ))
        }
    };
    let platform = quote.fmspc().map(const_hex::encode).ok();
    if arguments.json {
        outln!(
            "{}",
            json!({
                "readable": true,
                "bytes": quote.as_bytes().len(),
                "fmspc": platform,
                "measurements": measurements(&quote.measurements()),
                "module": quote.module().to_string(),
                "attributes": attributes(quote),
                "report_data": const_hex::encode(quote.report_data()),
                "good_from": times.as_ref().map(|times| &times.0),
                "ends": times.as_ref().map(|times| &times.1),
            })
        );
        return Ok(ExitCode::SUCCESS);
    }
    outln!("{:<12}{}", "platform", platform.as_deref().unwrap_or("unknown"));
    print_fields(&quote.measurements());
    outln!("{:<12}{}", "module", quote.module());
    outln!("{:<12}{}", "attributes", attributes(quote).join(", "));
    outln!("{:<12}{}", "report data", const_hex::encode(quote.report_data()));
    if let Some((from, until)) = times {
        outln!("{:<12}{from}\n{:<12}{until}", "valid from", "expires");
    }
    outln!("Not verified. Run `mosaik tdx verify` to verify the quote.");
    Ok(ExitCode::SUCCESS)
}

/// The names of the attributes that are set, and the numbers of those without a name.
fn attributes(quote: &Quote) -> Vec<String> {
    let named = |bit| {
        Some(match bit {
            0 => "debug",
            4..=6 => "profiled",
            16 => "icssd",
            17 => "servtd-ext",
            27 => "lass",
            28 => "sept-ve-disable",
            29 => "migratable",
            30 => "pks",
            31 => "key-locker",
            62 => "tpa",
            63 => "perfmon",
            _ => return None,
        })
    };
    let set = (0..64).filter(|bit| quote.attributes() >> bit & 1 == 1);
    set.map(|bit| named(bit).map_or_else(|| format!("bit {bit}"), str::to_owned)).collect()
}
