//! A runtime without its type.
//!
//! A node uses its runtime only through [`DynRuntime`]. The event loop is therefore compiled once,
//! in this crate, and a runtime's task machinery is instantiated for a single type of future.

use std::{any::type_name_of_val, io, net::SocketAddr, sync::Arc, task::Waker, time::Duration};

use futures_util::future::BoxFuture;
use mosaik_proto::time::{Instant, Now};
use mosaik_storage::internal::Work;

use super::{Machines, Runtime, Timer, tcp::Tcp};

/// A shared handle of any [`Runtime`].
#[derive(Clone, derive_more::Deref)]
pub(crate) struct DynRuntime(Arc<dyn Erased>);

impl DynRuntime {
    pub(crate) fn new(runtime: impl Runtime) -> Self {
        Self(Arc::new(Typed(runtime)))
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_erased(type_name_of_val(&task), Box::pin(task));
    }
}

/// A [`Timer`] of any runtime.
pub(crate) type DynTimer = Box<dyn Timer>;

type Resolving<'a> = BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

/// The dyn-compatible form of [`Runtime`].
pub(crate) trait Erased: Send + Sync {
    fn now(&self) -> Now;
    fn mono(&self) -> Instant;
    fn uptime(&self) -> Duration;
    fn timer(&self) -> DynTimer;
    fn spawn_erased(&self, name: &'static str, task: BoxFuture<'static, ()>);
    fn spawn_blocking(&self, work: Work);
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> Resolving<'a>;
    fn machines(&self) -> Machines;
    fn tcp(&self) -> Option<Arc<dyn Tcp>>;
    fn checks_invariants(&self) -> bool;
    fn offload(&self, work: Work);
    fn defer(&self, waker: &Waker);
    fn drops_to_kill(&self) -> bool;
    fn has_virtual_time(&self) -> bool;
    fn current_task(&self) -> Option<u64>;
    fn entropy(&self) -> [u8; 32];
}

struct Typed<R>(R);

impl<R: Runtime> Erased for Typed<R> {
    fn now(&self) -> Now {
        self.0.now()
    }

    fn mono(&self) -> Instant {
        self.0.mono()
    }

    fn uptime(&self) -> Duration {
        self.0.uptime()
    }

    fn timer(&self) -> DynTimer {
        Box::new(self.0.timer())
    }

    fn spawn_erased(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.0.spawn_erased(name, task);
    }

    fn spawn_blocking(&self, work: Work) {
        self.0.spawn_blocking(work);
    }

    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> Resolving<'a> {
        Box::pin(self.0.resolve(host, port))
    }

    fn machines(&self) -> Machines {
        self.0.machines()
    }

    fn tcp(&self) -> Option<Arc<dyn Tcp>> {
        self.0.tcp()
    }

    fn checks_invariants(&self) -> bool {
        self.0.checks_invariants()
    }

    fn offload(&self, work: Work) {
        self.0.offload(work);
    }

    fn defer(&self, waker: &Waker) {
        self.0.defer(waker);
    }

    fn drops_to_kill(&self) -> bool {
        self.0.drops_to_kill()
    }

    fn has_virtual_time(&self) -> bool {
        self.0.has_virtual_time()
    }

    fn current_task(&self) -> Option<u64> {
        self.0.current_task()
    }

    fn entropy(&self) -> [u8; 32] {
        self.0.entropy()
    }
}
