//! Running nodes and tasks on an async runtime that is chosen at run time.

use std::{fmt, future::pending, net::SocketAddr, ops::Deref, sync::Arc, thread, time::Duration};

use clap::ValueEnum;
use mosaik::{
    NetworkId,
    discovery::ConfigBuilder,
    driver::{Launch, Network, NetworkOn},
    network::Tokio,
};
use mosaik_driver_smol::{Executor, Smol, block_on};
use mosaik_driver_tokio::TokioRuntime;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::oneshot,
};

/// An async runtime and its number of threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RuntimeKind {
    /// tokio with one thread per CPU
    Tokio,
    /// tokio with one thread
    Tokio1,
    /// smol with mosaik's default thread pool
    Smol,
    /// smol with one thread
    Smol1,
}

impl RuntimeKind {
    /// Builds the tokio runtime that runs the benchmark itself. It has one thread for `Tokio1`.
    pub fn tokio(self) -> Runtime {
        let mut builder = match self {
            Self::Tokio1 => Builder::new_current_thread(),
            _ => Builder::new_multi_thread(),
        };
        builder.enable_all().build().expect("tokio starts")
    }

    /// Runs `future` on a new runtime from [`Self::tokio`].
    pub fn block_on(self, future: impl Future<Output = ()>) {
        let runtime = self.tokio();
        runtime.block_on(future);
        runtime.shutdown_timeout(Duration::from_secs(3));
    }
}

impl fmt::Display for RuntimeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no runtime is hidden").get_name())
    }
}

/// A node on any runtime. Dropping it stops the node.
pub struct Node(Box<dyn AsRef<Network> + Send + Sync>);

impl Deref for Node {
    type Target = Network;

    fn deref(&self) -> &Network {
        (*self.0).as_ref()
    }
}

/// A handle to the runtime on which a benchmark runs its nodes and its load.
#[derive(Clone)]
pub struct NodeRuntime {
    launcher: Launcher,
    tasks: Arc<dyn quinn::Runtime>,
}

#[derive(Clone)]
enum Launcher {
    Tokio(Tokio),
    Smol(Smol),
}

impl NodeRuntime {
    /// Returns a smol runtime, or for the tokio kinds the runtime of the calling task.
    pub fn new(kind: RuntimeKind) -> Self {
        let smol = match kind {
            RuntimeKind::Tokio | RuntimeKind::Tokio1 => return Self::tokio(Handle::current()),
            RuntimeKind::Smol => Smol::default(),
            RuntimeKind::Smol1 => {
                let executor = Arc::new(Executor::new());
                let running = Arc::clone(&executor);
                thread::spawn(move || block_on(running.run(pending::<()>())));
                Smol::on(executor)
            }
        };
        Self { tasks: smol.clone().runtime().quinn(), launcher: Launcher::Smol(smol) }
    }

    /// Returns the tokio runtime of this handle.
    pub fn tokio(handle: Handle) -> Self {
        let tasks = TokioRuntime::with_handle(handle.clone()).quinn();
        Self { launcher: Launcher::Tokio(Tokio::on(handle)), tasks }
    }

    /// Starts a node on a free loopback port.
    pub async fn node(&self, network: NetworkId, discovery: ConfigBuilder) -> Node {
        match self.launcher.clone() {
            Launcher::Tokio(tokio) => node(network, discovery, tokio).await,
            Launcher::Smol(smol) => node(network, discovery, smol).await,
        }
    }

    /// Spawns a task, which keeps running if the returned receiver is dropped.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        self.tasks.spawn(Box::pin(async move { drop(done.send(task.await)) }));
        result
    }
}

async fn node<L: Launch + 'static>(network: NetworkId, discovery: ConfigBuilder, on: L) -> Node {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let builder = NetworkOn::builder(network).with_runtime(on).with_addresses([loopback]);
    Node(Box::new(builder.with_discovery(discovery).build().await.expect("the node starts")))
}
