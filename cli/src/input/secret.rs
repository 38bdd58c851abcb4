//! The option for the network secret, which every command that joins a network has.

use std::path::PathBuf;

use clap::Args;
use mosaik::NetworkBuilder;

// The secret itself is not an option, because other users can read a command line. Without a file,
// the node reads `MOSAIK_SECRET`.
#[derive(Args, Clone)]
pub(crate) struct SecretOption {
    /// A file with the secret of a private network; or set MOSAIK_SECRET to the secret itself
    #[arg(long, env = "MOSAIK_SECRET_FILE", value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl SecretOption {
    /// Passes the file, if there is one, to a node's builder.
    pub(crate) fn apply(&self, builder: NetworkBuilder) -> NetworkBuilder {
        self.secret_file.iter().fold(builder, NetworkBuilder::with_secret_file)
    }
}
