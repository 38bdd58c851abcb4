//! The interface through which a builder starts a node on an async runtime.

use super::{Network, config::Config, error::Error};

/// An async runtime that can start nodes. Each driver crate implements this for use with
/// [`NetworkBuilder`](crate::NetworkBuilder). The `Default` value is used if the program does not
/// choose a runtime.
pub trait Launch: Default {
    /// False if the node binds no real socket, so that it need not wait for the host's ports.
    #[doc(hidden)]
    const BINDS_REAL_PORTS: bool = true;

    /// False if the node is simulated, so that it must not depend on the process's variables.
    #[doc(hidden)]
    const READS_ENVIRONMENT: bool = true;

    /// Starts a node with this configuration.
    ///
    /// # Errors
    /// Returns an [`Error`] if the node cannot start. Nothing is left running.
    fn launch(self, config: Config) -> Result<Network, Error>;

    /// Runs before the node's data directory is opened, so that a simulator can provide its files.
    #[doc(hidden)]
    fn prepare_data_dir(&self) {}

    /// Returns false if the node may start no thread, so that `build` blocks its caller instead.
    #[doc(hidden)]
    fn has_threads(&self) -> bool {
        true
    }
}
