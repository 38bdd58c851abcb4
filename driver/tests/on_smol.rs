//! Runs the tests in `suites/` on smol.

mod suites;

mod on {
    use std::{cell::RefCell, future::Future, sync::Arc};

    use mosaik_driver_smol::{Executor, Smol, SmolRuntime, block_on};

    thread_local! {
        /// The runtime for the test of this thread.
        static CURRENT: RefCell<Smol> = RefCell::default();
    }

    pub(crate) fn runtime() -> SmolRuntime {
        CURRENT.with_borrow(Clone::clone).runtime()
    }

    pub(crate) fn quinn() -> Arc<dyn quinn::Runtime> {
        runtime().quinn()
    }

    /// Runs a test and its nodes in this thread.
    pub(crate) fn one_thread(test: impl Future<Output = ()>) {
        let executor = Arc::new(Executor::new());
        CURRENT.set(Smol::on(Arc::clone(&executor)));
        block_on(executor.run(test));
    }

    /// Runs a test whose nodes share the default pool.
    pub(crate) fn many_threads(test: impl Future<Output = ()>) {
        block_on(test);
    }

    /// A runtime whose only thread can be stopped at any point.
    pub(crate) struct KillableRuntime {
        runtime: SmolRuntime,
        end: futures::channel::oneshot::Sender<()>,
    }

    impl KillableRuntime {
        pub(crate) fn new() -> Self {
            let executor = Arc::new(Executor::new());
            let runtime = Smol::on(Arc::clone(&executor)).runtime();
            let (end, ended) = futures::channel::oneshot::channel::<()>();
            std::thread::spawn(move || block_on(executor.run(ended)));
            Self { runtime, end }
        }

        pub(crate) fn quinn(&self) -> Arc<dyn quinn::Runtime> {
            self.runtime.quinn()
        }

        pub(crate) fn kill(self) {
            self.end.send(()).expect("the executor thread is running");
            // The tasks are never finished, so the node sends no leave message.
        }
    }
}
