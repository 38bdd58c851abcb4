//! Tests of the driver's interfaces, which each runtime adapter runs on its own runtime.
//!
//! The adapter's test crate provides a module `on` with:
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
                    crate::on::$run(super::$test());
                }
            )*
        }
    };
}

mod raw_client;
mod rebind;
mod runtime;
mod socket;
mod transport;
