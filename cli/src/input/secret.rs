//! The options for the network secret, which every command that joins a network has.

use std::{env, io, path::PathBuf};

use clap::Args;
use mosaik::NetworkBuilder;
use tracing::Level;
use tracing_subscriber::{filter::Targets, fmt, prelude::*};

use crate::restriction::{Empty, Restriction as _};

// The secret itself is not an option, because other users can read a command line. Without a file,
// the node reads `MOSAIK_SECRET`.
#[derive(Args, Clone)]
pub(crate) struct SecretOption {
    /// A file with the network's secret; or set MOSAIK_SECRET to the secret itself
    #[arg(long, env = "MOSAIK_SECRET_FILE", value_name = "FILE", restriction = Empty::Refused)]
    secret_file: Option<PathBuf>,
    /// Declare the network open: without a secret or tickets, every host that knows its name is admitted
    /// [default: without those, only this user's processes on this host]
    #[arg(long, env = "MOSAIK_OPEN_ACCESS")]
    open_access: bool,
    /// Refuse to run without a secret or tickets
    #[arg(long, env = "MOSAIK_STRICT", restriction = Empty::Allowed)]
    strict: bool,
}

impl SecretOption {
    /// Passes the options to a node's builder.
    pub(crate) fn apply(&self, builder: NetworkBuilder) -> NetworkBuilder {
        let builder = if self.strict { builder.with_strict_access() } else { builder };
        let builder = if self.open_access { builder.with_open_access() } else { builder };
        self.secret_file.iter().fold(builder, NetworkBuilder::with_secret_file)
    }

    /// Returns true if `--strict` is given without a secret.
    pub(crate) fn is_strict_without_secret(&self) -> bool {
        self.strict && !self.is_given()
    }

    /// Returns true if the node will have a secret, or else fail to start.
    pub(crate) fn is_given(&self) -> bool {
        self.secret_file.is_some() || env::var_os("MOSAIK_SECRET").is_some()
    }

    /// Prints the warnings about secrets, backups and restores to standard error, for commands that have no log.
    pub(crate) fn print_warnings() {
        // A line would corrupt the screen of `top`.
        let writer = || -> Box<dyn io::Write> {
            match crossterm::terminal::is_raw_mode_enabled() {
                Ok(true) => Box::new(io::sink()),
                _ => Box::new(io::stderr()),
            }
        };
        let printer = fmt::layer().without_time().with_target(false).log_internal_errors(false);
        let filter = Targets::new()
            .with_target("mosaik_driver::network::secrets", Level::WARN)
            .with_target("mosaik_driver::network::host_secrets", Level::WARN)
            .with_target("mosaik_driver::backup::file", Level::WARN)
            .with_target("mosaik_proto::groups::restore", Level::WARN);
        _ = tracing_subscriber::registry()
            .with(filter)
            .with(printer.with_writer(writer))
            .try_init();
    }
}
