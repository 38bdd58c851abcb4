//! `mosaik tdx collateral`: fetches collateral, or builds it from saved responses, and verifies it.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{self, ExitCode},
};

use chrono::Utc;
use clap::{ArgGroup, Args};
use mosaik_os::internal::fs::{File, replace_through};
use mosaik_proto::tickets::Expiration;
use mosaik_tee::tdx::Collateral;

use super::{Evidence, fetch, format_time, proxy::ProxyOptions, refused_for, root};
use crate::{
    input::{self, Timestamp},
    process::{Fallible, Outcome},
};

#[derive(Args)]
#[command(group(ArgGroup::new("source").required(true).args(["answers", "fmspc", "quote"])))]
pub(crate) struct Arguments {
    /// Instead of fetching: the four HTTP responses, saved with `curl --include`, in any order
    answers: Vec<PathBuf>,
    /// Fetch the collateral of this platform type, which `mosaik tdx inspect` prints
    #[arg(long, value_name = "HEX", value_parser = fmspc)]
    fmspc: Option<[u8; 6]>,
    /// Fetch the collateral for the quote or ticket in this file, or - for standard input
    #[arg(long, value_name = "FILE")]
    quote: Option<PathBuf>,
    /// The CA of the platform's certificates, for --fmspc
    #[arg(long, default_value = "platform", value_parser = ["platform", "processor"])]
    ca: String,
    /// The URL of Intel's service or of a PCCS
    #[arg(long, visible_alias = "pccs", default_value = fetch::INTEL, value_parser = input::name)]
    url: String,
    /// Fetch the TCB levels that Intel has announced but does not enforce yet
    #[arg(long)]
    early: bool,
    /// Accept any TLS certificate from the server; the collateral is still verified
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    proxy: ProxyOptions,
    /// Replace this file atomically instead of printing, unless it holds newer collateral
    #[arg(short, long, value_name = "FILE")]
    #[arg(value_parser = crate::input::path())]
    output: Option<PathBuf>,
    /// Trust this root certificate instead of Intel's
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
    /// Check the expiry as of this time instead of now
    #[arg(long, value_name = "TIME")]
    at: Option<Timestamp>,
}

/// Writes the collateral as JSON, and prints its expiry on standard error.
pub(super) fn run(arguments: &Arguments) -> Outcome {
    let root = arguments.root.as_deref().map(root).transpose()?;
    let collateral = match &arguments.answers[..] {
        [] => download(arguments)?,
        files => {
            let answers = files.iter().map(|file| input::read(file));
            Collateral::from_answers(answers.collect::<Result<Vec<_>, _>>()?)?
        }
    };
    if let Err(why) = check(arguments, &collateral, root.as_deref()) {
        return Ok(refused_for(false, "collateral", &format!("{why}; nothing was written")));
    }
    match &arguments.output {
        Some(file) => replace(file, &collateral.to_json())
            .map_err(|error| format!("{}: {error}", file.display()))?,
        None => outln!("{}", collateral.to_json()),
    }
    errln!("valid until {}", format_time(collateral.valid_until()));
    Ok(ExitCode::SUCCESS)
}

fn download(arguments: &Arguments) -> Fallible<Collateral> {
    let (fmspc, ca) = match &arguments.quote {
        Some(file) => {
            let evidence = Evidence::read(file)?.map_err(|error| format!("--quote: {error}"))?;
            (evidence.quote().fmspc()?, evidence.quote().pck_ca()?)
        }
        None => (arguments.fmspc.ok_or("--fmspc is required")?, arguments.ca.as_str()),
    };
    let Arguments { ref url, early, insecure, ref proxy, .. } = *arguments;
    let collateral = Collateral::from_answers(
        fetch::Request { url, fmspc, ca, early, insecure, proxy }.send()?,
    )?;
    if collateral.fmspc() != fmspc {
        let (expected, found) = (const_hex::encode(fmspc), const_hex::encode(collateral.fmspc()));
        return Err(format!("{url}: expected collateral for {expected}, found {found}").into());
    }
    Ok(collateral)
}

/// Checks that the collateral is genuine and current, and may replace the output file.
fn check(arguments: &Arguments, new: &Collateral, root: Option<&[u8]>) -> Result<(), String> {
    new.verify(root).map_err(|error| error.to_string())?;
    let now = Expiration::At(arguments.at.map_or_else(Utc::now, |at| at.0));
    let expired = |collateral: &Collateral| Expiration::at(collateral.valid_until()) <= now;
    // Saved responses may be old on purpose, to verify an old quote.
    if expired(new) && (arguments.answers.is_empty() || arguments.output.is_some()) {
        return Err(format!("the collateral expired at {}", format_time(new.valid_until())));
    }
    let Some(file) = &arguments.output else { return Ok(()) };
    let old = fs::read(file)
        .ok()
        .and_then(|bytes| Collateral::parse(&input::text::decode(&bytes).ok()?).ok());
    let Some(old) = old.filter(|old| old.verify(root).is_ok() && !expired(old)) else {
        return Ok(());
    };
    let describe = |it: &Collateral| {
        let (fmspc, number) = (const_hex::encode(it.fmspc()), it.evaluation_number());
        format!(
            "platform {fmspc}, evaluation number {number}, issued {}",
            format_time(it.valid_from())
        )
    };
    let what = match () {
        () if !new.is_same_platform(&old) => "collateral for a different platform or CA",
        () if new.is_older_than(&old) => "newer collateral",
        () => return Ok(()),
    };
    Err(format!("{} holds {what} ({}; received {})", file.display(), describe(&old), describe(new)))
}

/// Replaces a file by renaming, so that a node never reads it half-written.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    let file = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    let old = fs::metadata(&file).ok();
    if old.as_ref().is_some_and(|old| !old.is_file()) {
        return Err(io::Error::other("--output must be a regular file"));
    }
    let temporary = file.with_added_extension(format!("{}.tmp", process::id()));
    // Collateral is public, but the file's owner may have restricted it.
    let mode = if old.is_some() { 0o600 } else { 0o666 };
    let output = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
    replace_through(output, &temporary, &file, &|output| {
        writeln!(output, "{text}")?;
        if old.is_some() {
            keep_access(output, &file)?;
        }
        output.sync_all()
    })
}

/// Lets the readers of `old` read `new`, and warns if that is not certain.
fn keep_access(new: &File, old: &Path) -> io::Result<()> {
    if new.take_access_of(old)? {
        return Ok(());
    }
    let mode = mosaik_os::internal::fs::metadata(old)?.mode.unwrap_or_default();
    if mode & 0o444 == 0o444 && new.set_mode(mode & 0o644).is_ok() {
        return Ok(());
    }
    errln!(
        "warning: {} could not keep its owner, group or mode; check that the service can still read it",
        crate::format::printable(&old.display().to_string())
    );
    Ok(())
}

fn fmspc(text: &str) -> Result<[u8; 6], &'static str> {
    let bytes = const_hex::decode(input::name(text)?).unwrap_or_default();
    bytes.try_into().map_err(|_| "expected 12 hex digits, such as 00806f050000")
}
