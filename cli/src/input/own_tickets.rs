//! The tickets that a node presents.

use std::path::Path;

use mosaik::{
    Network, NetworkBuilder,
    tickets::{Jwt, Ticket, WatchedFile},
};

use super::{credentials::tickets, read};
use crate::process::Fallible;

/// The values of `--ticket`, read before the node starts so that its first connection has them.
pub(crate) struct OwnTickets {
    tickets: Vec<Ticket>,
    /// The values that name regular files, which are reloaded when they change.
    files: Vec<String>,
}

impl OwnTickets {
    pub(crate) fn read(given: &[String]) -> Fallible<Self> {
        let (files, inline): (Vec<_>, Vec<_>) =
            given.iter().cloned().partition(|given| Path::new(given).is_file());
        let mut tickets = tickets(&inline)?;
        for file in &files {
            let contents = read(Path::new(file)).map_err(|error| format!("--ticket: {error}"))?;
            let (ticket, _) = Jwt::read_ticket(&contents)
                .map_err(|error| format!("--ticket: {file}: {error}"))?;
            tickets.push(ticket);
        }
        Ok(Self { tickets, files })
    }

    pub(crate) fn apply(&self, builder: NetworkBuilder) -> NetworkBuilder {
        self.tickets.iter().cloned().fold(builder, NetworkBuilder::with_ticket)
    }

    /// Returns the files to watch for renewals.
    pub(crate) fn files(&self, network: &Network) -> Fallible<Vec<WatchedFile>> {
        let files = self.files.iter().map(|file| WatchedFile::ticket(file, network));
        Ok(files.collect::<Result<_, _>>().map_err(|error| format!("--ticket: {error}"))?)
    }
}
