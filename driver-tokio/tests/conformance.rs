//! Runs the conformance suite on tokio over loopback QUIC, with the task-based and the polled
//! transport.

use mosaik_driver::{
    Config,
    conformance::Harness,
    quic::{PolledTransport, QuicTransport},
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

/// Defines a harness that runs this transport.
macro_rules! harness {
    ($name:ident, $transport:ident) => {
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
                $transport::bind(runtime.quinn(), config.key(), config.addrs()).expect("bound")
            }
        }
    };
}

harness!(Tokio, QuicTransport);
harness!(Polled, PolledTransport);

mosaik_driver::conformance!(Tokio);

mod polled {
    mosaik_driver::conformance!(super::Polled);
}
