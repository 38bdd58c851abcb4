//! Parsers for command-line values, and readers for the files that they name.

mod audience;
mod credentials;
mod dht;
mod own_tickets;
mod secret;
mod units;

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use clap::builder::{PathBufValueParser, TypedValueParser};
pub(crate) use mosaik::__private::driver::values::{
    Listen, default_founders, is_blank, listen, listen_addr_or, listen_addrs, listen_tcp,
    metrics_addr, name, reject_dash, seed, seeds, variable, with_port,
};
pub(crate) use mosaik_os::internal::text;

pub(crate) use self::{
    audience::{AudienceArg, administrators, audience, members},
    credentials::{
        SecretEncoding, algorithm, issuer, node_key, signing_key, ticket, tickets, verifying_keys,
    },
    dht::dht,
    own_tickets::OwnTickets,
    secret::SecretOption,
    units::{DurationArg, Timestamp, byte_rate, bytes},
};
use crate::process::Fallible;

/// The size limit for input files. Keys, tickets and quotes are far smaller.
pub(crate) const MAX_FILE_BYTES: u64 = 1 << 20;

/// Reads a file, or standard input if the path is `-`.
pub(crate) fn read(file: &Path) -> Fallible<Vec<u8>> {
    let name = file.display();
    let mut bytes = Vec::new();
    let read = if file == Path::new("-") {
        io::stdin().take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)
    } else {
        fs::File::open(file).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| format!("{name}: {error}"))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("{name}: file is larger than the limit of 1 MiB").into());
    }
    Ok(bytes)
}

/// Reads text from a file, or from standard input if the path is `-`.
pub(crate) fn read_text(file: &Path) -> Fallible<String> {
    Ok(text::decode(&read(file)?)
        .map_err(|error| format!("{}: the file is {error}", file.display()))?)
}

/// Returns the parser for a path that the command may create, and that cannot be a stream.
pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| reject_dash(&path).map(|()| path))
}
