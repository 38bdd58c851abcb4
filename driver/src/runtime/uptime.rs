//! A monotonic clock that keeps running while the host is suspended.

use std::time::Duration;

/// Returns the time since an arbitrary moment, including the time for which the host was suspended.
#[must_use]
pub fn host_uptime() -> Duration {
    read()
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn read() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    // On Apple's systems, this is not the clock of `std::time::Instant`, and counts sleep.
    #[cfg(target_vendor = "apple")]
    let now = clock_gettime(ClockId::Monotonic);
    #[cfg(not(target_vendor = "apple"))]
    let now = clock_gettime(ClockId::Boottime);
    Duration::try_from(now).unwrap_or_default()
}

/// The monotonic clock of Windows counts sleep.
#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn read() -> Duration {
    mosaik_os::internal::process::monotonic()
}
