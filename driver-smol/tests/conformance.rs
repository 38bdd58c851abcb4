//! Runs the conformance suite on smol over loopback QUIC: on the shared pool, both through the
//! `Transport` trait and with polled sockets, and on a single thread.

use std::sync::Arc;

use mosaik_driver::{
    Config,
    conformance::{Harness, PolledTransport, StandaloneTransport},
};
use mosaik_driver_smol::{Executor, Smol, SmolRuntime, block_on};

/// Binds sockets that the event loop reaches only through the `Transport` trait.
fn standalone(runtime: &SmolRuntime, config: &Config) -> StandaloneTransport {
    StandaloneTransport::bind(runtime.clone(), &runtime.quinn(), config.key(), config.addrs())
        .expect("bound")
}

/// Binds sockets that the event loop polls, as it does by default.
fn polled(runtime: &SmolRuntime, config: &Config) -> PolledTransport {
    PolledTransport::bind(runtime.quinn(), config.key(), config.addrs()).expect("bound")
}

/// Defines a harness that runs this transport on the shared pool.
macro_rules! pool_harness {
    ($name:ident, $transport:ident, $bind:ident) => {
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
                $bind(runtime, config)
            }
        }
    };
}

pool_harness!(Pool, StandaloneTransport, standalone);
pool_harness!(Polled, PolledTransport, polled);

struct OneThread(Arc<Executor<'static>>);

impl Harness for OneThread {
    type Runtime = SmolRuntime;
    type Transport = StandaloneTransport;

    fn run<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(Self) -> F) {
        let executor = Arc::new(Executor::new());
        block_on(executor.run(scenario(Self(Arc::clone(&executor)))));
    }

    fn runtime(&self) -> SmolRuntime {
        Smol::on(Arc::clone(&self.0)).runtime()
    }

    fn transport(&self, runtime: &SmolRuntime, config: &Config) -> StandaloneTransport {
        standalone(runtime, config)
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
