//! Helpers that the tests of all packages share: waits, child processes, reserved ports, skipping,
//! temporary directories, network isolation, and an [in-memory network](net) for the protocol
//! cores.
//!
//! On Unix, cargo starts every test without mDNS and port mapping, even one that does not link
//! this crate:
//!
//! ```
//! # #[cfg(unix)]
//! for name in ["MOSAIK_MDNS", "MOSAIK_PORT_MAPPING"] {
//!     assert_eq!(std::env::var(name).as_deref(), Ok("off"));
//! }
//! ```

pub mod alerts;
pub mod alone;
pub mod blocking;
mod capture;
mod child_guard;
pub mod child_role;
mod command_output;
mod example;
pub mod memory;
#[cfg(mosaik_mutants)]
pub mod mutants;
pub mod net;
pub mod peers;
mod ports;
mod process;
mod runtime_dir;
pub mod seeds;
pub mod size;
mod temp_dir;
mod timer;
mod wait;

use std::{
    env,
    fmt::Display,
    io::{self, Write as _},
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

pub use self::{
    child_guard::ChildGuard,
    command_output::CommandOutput,
    example::{example, profile_dir},
    ports::{reserved_addr, second_loopback_ip},
    process::Process,
    runtime_dir::RuntimeDir,
    temp_dir::{TempDir, unique},
    wait::{Outcome, eventually, eventually_async, long_run, soon},
};

/// Reports that the current test cannot run on this machine. The test should return afterwards.
///
/// The report is numbered and bypasses the output capture of the test harness.
///
/// # Panics
/// If `MOSAIK_REQUIRE_ALL` is `1`, as it is in CI.
#[track_caller]
pub fn skip(reason: impl Display) {
    static SKIPPED: AtomicUsize = AtomicUsize::new(0);
    let thread = thread::current();
    let test = thread.name().unwrap_or("a test");
    let required = env::var_os("MOSAIK_REQUIRE_ALL").is_some_and(|value| value == "1");
    assert!(!required, "{test} cannot run, and MOSAIK_REQUIRE_ALL forbids skipping it: {reason}");
    let number = SKIPPED.fetch_add(1, Ordering::Relaxed) + 1;
    let line = format!("SKIPPED #{number} {test}: {}\n", reason.to_string().trim_end());
    io::stderr().write_all(line.as_bytes()).ok();
}

/// Multiplies a timeout by the environment variable `TIME_FACTOR`, which defaults to 1.
///
/// # Panics
/// If `TIME_FACTOR` is not a positive number.
pub fn scaled(timeout: Duration) -> Duration {
    static FACTOR: LazyLock<f64> = LazyLock::new(|| {
        let Ok(text) = env::var("TIME_FACTOR") else { return 1.0 };
        let factor = text.trim().parse().ok().filter(|it: &f64| it.is_finite() && *it > 0.0);
        factor.unwrap_or_else(|| panic!("TIME_FACTOR must be a positive number, but is {text:?}"))
    });
    timeout.mul_f64(*FACTOR)
}

/// The time after which a test that waits for an event counts as hung.
///
/// It is far longer than any step takes on a busy machine, so it never measures speed.
pub fn timeout() -> Duration {
    scaled(Duration::from_secs(120))
}

/// Like [`timeout`], for the few runs that take minutes by design.
pub fn long_timeout() -> Duration {
    scaled(Duration::from_secs(30 * 60))
}

/// Runs a block when the test binary starts, before the harness starts any thread.
#[macro_export]
macro_rules! before_main {
    ($body:block) => {
        const _: () = {
            extern "C" fn run() $body

            #[used]
            #[cfg_attr(windows, unsafe(link_section = ".CRT$XCU"))]
            #[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
            #[cfg_attr(
                not(any(windows, target_vendor = "apple")),
                unsafe(link_section = ".init_array")
            )]
            static RUN: extern "C" fn() = run;
        };
    };
}

// The runner in `.cargo/config.toml` does the same for all tests that cargo starts on Unix. This
// covers binaries that link this crate when a debugger or another platform starts them.
before_main!({
    // A process that a test starts in a network namespace inherits the marker and chooses itself.
    if env::var_os("MOSAIK_TEST_ISOLATED").is_none() {
        // SAFETY: the process has only one thread before `main`.
        unsafe {
            env::set_var("MOSAIK_TEST_ISOLATED", "1");
            env::set_var("MOSAIK_MDNS", "off");
            env::set_var("MOSAIK_PORT_MAPPING", "off");
        }
    }
});
