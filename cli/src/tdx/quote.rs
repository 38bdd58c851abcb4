//! `mosaik tdx quote`: generates a quote or a TDX ticket on this machine.

use std::{error::Error, fs, path::PathBuf, process::ExitCode, time::Duration};

use chrono::Utc;
use clap::Args;
use mosaik_proto::{
    NetworkId, PeerId,
    tickets::{Expiration, Ticket},
    time::UnixMillis,
};
use mosaik_tee::tdx::{QuoteProvider, TdxTicket, local};
use serde_json::json;

use crate::{
    input::DurationArg,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// Report data for the quote, in hex; padded with zeros to 64 bytes
    #[arg(long, value_name = "HEX", conflicts_with = "peer")]
    report_data: Option<String>,
    /// Generate a ticket for this peer instead of a bare quote
    #[arg(long, value_name = "ID", requires = "network")]
    peer: Option<PeerId>,
    /// The network of the ticket: its name or id
    #[arg(long, value_name = "NAME", requires = "peer")]
    network: Option<String>,
    /// How long the ticket is valid
    #[arg(long, value_name = "DURATION", default_value = "1d", requires = "peer")]
    #[arg(restriction = Empty::Refused)]
    lifetime: DurationArg,
    /// Write binary to this file instead of hex to standard output
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = crate::input::path())]
    output: Option<PathBuf>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Box<dyn Error>> {
    let hardware = local()?;
    let bytes = if let (Some(peer), Some(network)) = (&arguments.peer, &arguments.network) {
        ticket(&*hardware, peer, &NetworkId::parse(network)?, arguments.lifetime.0)?
    } else {
        let chosen = const_hex::decode(arguments.report_data.as_deref().unwrap_or_default().trim())
            .map_err(|error| format!("--report-data: {error}"))?;
        let mut data = [0; 64];
        data.get_mut(..chosen.len())
            .ok_or("--report-data: expected at most 64 bytes")?
            .copy_from_slice(&chosen);
        hardware.tdx_quote(&data)?.as_bytes().to_vec()
    };
    if let Some(file) = &arguments.output {
        fs::write(file, &bytes).map_err(|error| format!("{}: {error}", file.display()))?;
    }
    match (arguments.json, &arguments.output) {
        (true, _) => {
            let kind = if arguments.peer.is_some() { "ticket" } else { "quote" };
            outln!("{}", json!({ kind: const_hex::encode(&bytes), "bytes": bytes.len() }));
        }
        (false, Some(file)) => outln!("{} bytes in {}", bytes.len(), file.display()),
        (false, None) => outln!("{}", const_hex::encode(&bytes)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Generates a ticket that is valid from now on, and returns its bytes.
fn ticket(
    hardware: &dyn QuoteProvider,
    peer: &PeerId,
    network: &NetworkId,
    lifetime: Duration,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let from = UnixMillis(u64::try_from(Utc::now().timestamp_millis())?);
    let lifetime = u64::try_from(lifetime.as_millis())?;
    let until = Expiration::at(UnixMillis(from.0.saturating_add(lifetime)));
    let quote = hardware.tdx_quote(&TdxTicket::report_data(peer, network, from, until))?;
    Ok(Ticket::from(&TdxTicket::new(quote, from, until)).data.to_vec())
}
