//! Runs the conformance suite on smol over loopback QUIC: on the shared pool with both transports,
//! and on a single thread.

use std::sync::Arc;

use mosaik_driver::{
    Config,
    conformance::Harness,
    quic::{PolledTransport, QuicTransport},
};
use mosaik_driver_smol::{Executor, Smol, SmolRuntime, block_on};

/// Defines a harness that runs this transport on the shared pool.
macro_rules! pool_harness {
    ($name:ident, $transport:ident) => {
        struct $name;

        impl Harness for $name {
            type Runtime = SmolRuntime;
            type Transport = $transport;

            fn run<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(Self) -> F) {
                block_on(scenario(Self));
            }

            fn runtime(&self) -> SmolRuntime {
                Smol::default().runtime()
            }

            fn transport(&self, runtime: &SmolRuntime, config: &Config) -> $transport {
                $transport::bind(runtime.quinn(), config.key(), config.addrs()).expect("bound")
            }
        }
    };
}

pool_harness!(Pool, QuicTransport);
pool_harness!(Polled, PolledTransport);

struct OneThread(Arc<Executor<'static>>);

impl Harness for OneThread {
    type Runtime = SmolRuntime;
    type Transport = QuicTransport;

    fn run<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(Self) -> F) {
        let executor = Arc::new(Executor::new());
        block_on(executor.run(scenario(Self(Arc::clone(&executor)))));
    }

    fn runtime(&self) -> SmolRuntime {
        Smol::on(Arc::clone(&self.0)).runtime()
    }

    fn transport(&self, runtime: &SmolRuntime, config: &Config) -> QuicTransport {
        QuicTransport::bind(runtime.quinn(), config.key(), config.addrs()).expect("bound")
    }
}

mod pool {
    mosaik_driver::conformance!(super::Pool);
}

mod polled {
    mosaik_driver::conformance!(super::Polled);
}

mod one_thread {
    mosaik_driver::conformance!(super::OneThread);
}
