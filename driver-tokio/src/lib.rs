//! mosaik on tokio: the runtime adapter and the constructors. Everything else is in
//! `mosaik-driver`.

mod runtime;
mod signals;
mod socket;
mod tcp;

use mosaik_driver::{Config, Error, Launch, quic};
use tokio::runtime::Handle;

pub use runtime::{TokioRuntime, TokioTimer};
pub use signals::stop_signal;

/// A running node on tokio.
///
/// Start one with [`new`](mosaik_driver::NetworkOn::new) or
/// [`builder`](mosaik_driver::NetworkOn::builder). It dereferences to the
/// [runtime-independent `Network`](mosaik_driver::Network), which has its methods, such as
/// [`streams`](mosaik_driver::Network::streams), [`functions`](mosaik_driver::Network::functions),
/// [`groups`](mosaik_driver::Network::groups) and [`shutdown`](mosaik_driver::Network::shutdown).
///
/// # Examples
/// ```no_run
/// # mod mosaik { pub use mosaik_driver_tokio::Network; }
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let network = mosaik::Network::new("my-app").await?;
/// println!("this node is {}", network.local().id());
/// network.shutdown().await;
/// # Ok(())
/// # }
/// ```
pub type Network = mosaik_driver::NetworkOn<Tokio>;

/// Configures a node on tokio. See [its settings](mosaik_driver::NetworkBuilder).
pub type NetworkBuilder = mosaik_driver::NetworkBuilder<Tokio>;

/// Starts nodes on a tokio runtime; by default on the one that runs the caller.
#[derive(Clone, Debug, Default)]
pub struct Tokio {
    handle: Option<Handle>,
}

impl Tokio {
    /// Starts nodes on this runtime, whose timers and I/O must be enabled.
    #[must_use]
    pub const fn on(handle: Handle) -> Self {
        Self { handle: Some(handle) }
    }
}

impl Launch for Tokio {
    fn launch(self, config: Config) -> Result<mosaik_driver::Network, Error> {
        let runtime = self.handle.map_or_else(TokioRuntime::current, TokioRuntime::with_handle);
        let quinn = runtime.quinn();
        quic::start(runtime, quinn, config)
    }
}
