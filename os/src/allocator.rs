//! Returns freed memory to the system after much data has been replaced (ADR 0031).
//!
//! glibc gives each thread an arena, and reuses a freed block only in the arena that it came from. State
//! machines run on whichever thread is free, so each arena would grow to the size of the state.

use std::{
    hint::black_box,
    sync::{
        LazyLock, Once,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

/// The bytes of data that are written or removed between two trims, usually and close to a memory limit.
const TRIM_AFTER_BYTES: u64 = 32 * 1024 * 1024;
const TRIM_AFTER_LEAST_BYTES: u64 = 1024 * 1024;
/// The pause after a trim, as a multiple of its duration, because it locks the arenas.
const PAUSE_FACTOR: u32 = 19;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The wait for more data before the last trim. Removed data may be freed a moment later.
const LINGER: Duration = Duration::from_secs(1);
/// The size of the largest block that [`reuse_large_blocks`] applies to.
const REUSED_BLOCK_BYTES: usize = 4 * 1024 * 1024;

static TURNOVER: AtomicU64 = AtomicU64::new(0);
static TRIM_AFTER: AtomicU64 = AtomicU64::new(TRIM_AFTER_BYTES);
static IS_RUNNING: AtomicBool = AtomicBool::new(false);
static IS_ENABLED: LazyLock<AtomicBool> = LazyLock::new(|| {
    AtomicBool::new(
        cfg!(all(target_os = "linux", target_env = "gnu"))
            && std::env::var("MOSAIK_MALLOC_TRIM")
                .map_or(true, |it| !it.trim().eq_ignore_ascii_case("off")),
    )
});

/// Turns trimming off for this process, which must not start a thread.
pub fn disable() {
    IS_ENABLED.store(false, Relaxed);
}

/// Trims more often while little memory is left, so that freed memory is not taken for data.
pub fn set_room(bytes: u64) {
    TRIM_AFTER.store((bytes / 4).clamp(TRIM_AFTER_LEAST_BYTES, TRIM_AFTER_BYTES), Relaxed);
}

/// Returns freed memory now, so that it does not add to what this thread allocates next. Blocks.
pub fn trim_now() {
    if IS_ENABLED.load(Relaxed) {
        trim();
    }
}

/// Makes glibc keep a few large blocks for reuse. Otherwise it returns them to the system as soon as
/// two are free, and each page of the next causes a fault.
///
/// An arena keeps up to twice the largest mapped block that the process has freed (`M_MMAP_THRESHOLD` in
/// mallopt(3)). Unlike a call of `mallopt`, freeing one overrides no setting of the program.
pub fn reuse_large_blocks() {
    static ONCE: Once = Once::new();
    if IS_ENABLED.load(Relaxed) {
        ONCE.call_once(|| drop(black_box(Vec::<u8>::with_capacity(REUSED_BLOCK_BYTES))));
    }
}

/// Counts bytes of data that were written or removed. Does not block.
pub fn record_turnover(bytes: u64) {
    let total = TURNOVER.fetch_add(bytes, Relaxed).saturating_add(bytes);
    if total >= TRIM_AFTER.load(Relaxed)
        && IS_ENABLED.load(Relaxed)
        && !IS_RUNNING.swap(true, Relaxed)
    {
        let spawned = thread::Builder::new().name("mosaik-trim".into()).spawn(trim_while_busy);
        if let Err(error) = spawned {
            tracing::debug!(%error, "cannot start the thread that returns memory to the system");
            TURNOVER.store(0, Relaxed);
            IS_RUNNING.store(false, Relaxed);
        }
    }
}

fn trim_while_busy() {
    let is_due = || TURNOVER.load(Relaxed) >= TRIM_AFTER.load(Relaxed);
    loop {
        let was_due = is_due();
        TURNOVER.store(0, Relaxed);
        let started = Instant::now();
        trim();
        thread::sleep(started.elapsed() * PAUSE_FACTOR);
        if !was_due && !is_due() {
            return IS_RUNNING.store(false, Relaxed);
        }
        let until = Instant::now() + LINGER;
        while !is_due() && Instant::now() < until {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "the standard library has no wrapper for this function")]
fn trim() {
    // SAFETY: this is the declaration in glibc's `malloc.h`. The function is thread-safe, accepts any
    // value, and touches only memory that is free.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
const fn trim() {}
