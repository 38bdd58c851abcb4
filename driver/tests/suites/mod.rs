//! Tests of the driver's interfaces, which run on each runtime adapter.
//!
//! `on_tokio.rs` and `on_smol.rs` each provide a module `on` with:
//!
//! - `runtime()` and `quinn()`, which return the runtime for the event loop and for quinn;
//! - `one_thread(future)` and `many_threads(future)`, which run a test;
//! - `KillableRuntime`, a runtime that can be killed abruptly.

/// Declares a `#[test]` for each named async function, on one kind of runtime or on both.
macro_rules! tests {
    (both: $($test:ident)*) => {
        tests! { one_thread: $($test)* }
        tests! { many_threads: $($test)* }
    };
    ($run:ident: $($test:ident)*) => {
        mod $run {
            $(
                #[test]
                fn $test() {
                    crate::on::$run(mosaik_testkit::soon(super::$test()));
                }
            )*
        }
    };
}

mod raw_client;
mod rebind;
mod runtime;
mod socket;
mod tcp;
mod transport;
