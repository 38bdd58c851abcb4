//! mosaik on smol: the runtime adapter and the constructors. Everything else is in `mosaik-driver`.
//!
//! Timers come from `async-io`. By default, tasks run on a small thread pool that all nodes of the
//! process share and that also polls their sockets. [`Smol`] can select another executor, in which
//! case `async-io` polls the sockets. So a node can be started in `smol::block_on`, in a
//! `smol::spawn` task or in any other executor.

mod runtime;
mod socket;
mod tasks;
mod tcp;
mod timer;

use std::sync::Arc;

use mosaik_driver::{Config, Error, Launch, quic};

pub use async_executor::Executor;
pub use async_io::block_on;
pub use runtime::{SmolRuntime, SmolTimer};

use crate::tasks::Tasks;

/// A running node on smol.
pub type Network = mosaik_driver::NetworkOn<Smol>;

/// Configures a node on smol.
pub type NetworkBuilder = mosaik_driver::NetworkBuilder<Smol>;

/// Starts nodes on smol. By default their tasks run on a pool that all nodes of the process share,
/// with as many threads as there are processors, from two to four; the environment variable
/// `MOSAIK_SMOL_THREADS` sets another number. The threads start with the first node.
///
/// ```
/// use std::sync::Arc;
///
/// # mod mosaik { pub use mosaik_driver_smol as smol; }
/// use mosaik::smol::{Executor, Network, Smol, block_on};
///
/// let executor = Arc::new(Executor::new());
/// block_on(executor.run(async {
///     // All of this node runs here, in one thread.
///     let here = Smol::on(Arc::clone(&executor));
///     let network = Network::builder("my-app").with_runtime(here).build().await.unwrap();
///     network.shutdown().await;
/// }));
/// ```
#[derive(Clone, Debug, Default)]
pub struct Smol {
    tasks: Tasks,
}

impl Smol {
    /// Runs the node's tasks on this executor. The node makes progress only while a thread runs it.
    #[must_use]
    pub fn on(executor: Arc<Executor<'static>>) -> Self {
        Self { tasks: Tasks::Executor(executor) }
    }

    /// Returns the runtime that nodes started with this value use.
    #[must_use]
    pub fn runtime(self) -> SmolRuntime {
        SmolRuntime::new(self.tasks)
    }
}

impl Launch for Smol {
    fn launch(self, config: Config) -> Result<mosaik_driver::Network, Error> {
        let runtime = self.runtime();
        let quinn = runtime.quinn();
        quic::start(runtime, quinn, config)
    }
}
