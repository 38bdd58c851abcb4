//! Runs the conformance suite on tokio over loopback QUIC, both through the `Transport` trait and
//! with polled sockets.

use mosaik_driver::{
    Config,
    conformance::{Harness, PolledTransport, StandaloneTransport},
};
use mosaik_driver_tokio::TokioRuntime;

fn run<F: Future<Output = ()>>(scenario: impl FnOnce() -> F) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    let _entered = runtime.enter();
    runtime.block_on(scenario());
}

/// Binds sockets that the event loop reaches only through the `Transport` trait.
fn standalone(runtime: &TokioRuntime, config: &Config) -> StandaloneTransport {
    StandaloneTransport::bind(runtime.clone(), &runtime.quinn(), config.key(), config.addrs())
        .expect("bound")
}

/// Binds sockets that the event loop polls, as it does by default.
fn polled(runtime: &TokioRuntime, config: &Config) -> PolledTransport {
    PolledTransport::bind(runtime.quinn(), config.key(), config.addrs()).expect("bound")
}

/// Defines a harness that runs this transport.
macro_rules! harness {
    ($name:ident, $transport:ident, $bind:ident) => {
        struct $name;

        impl Harness for $name {
            type Runtime = TokioRuntime;
            type Transport = $transport;

            fn run<F: Future<Output = ()> + Send + 'static>(scenario: impl Fn(Self) -> F) {
                run(|| scenario(Self));
            }

            fn runtime(&self) -> TokioRuntime {
                TokioRuntime::current()
            }

            fn transport(&self, runtime: &TokioRuntime, config: &Config) -> $transport {
                $bind(runtime, config)
            }
        }
    };
}

harness!(Tokio, StandaloneTransport, standalone);
harness!(Polled, PolledTransport, polled);

mosaik_driver::conformance!(Tokio);

mod polled {
    mosaik_driver::conformance!(super::Polled);
}
