//! The memory calls of macOS.
#![allow(unsafe_code, reason = "the standard library has no wrappers for these functions")]

use std::{ffi::c_void, mem, ptr};

use mosaik_os::internal::process;

use super::Reading;

pub(super) fn read() -> Option<Reading> {
    Some(Reading { process: footprint()?, total: total()?, commit: None })
}

/// Returns what the Activity Monitor shows as the memory of this process.
fn footprint() -> Option<u64> {
    // SAFETY: the structure has only integers.
    let mut info: libc::rusage_info_v0 = unsafe { mem::zeroed() };
    let pid = process::id().cast_signed();
    // SAFETY: the structure is that of the flavor. Despite its type, the last argument is the address
    // of the structure, and not that of a pointer.
    let code = unsafe { libc::proc_pid_rusage(pid, libc::RUSAGE_INFO_V0, (&raw mut info).cast()) };
    (code == 0).then_some(info.ri_phys_footprint)
}

fn total() -> Option<u64> {
    let (name, mut bytes, mut size) = (c"hw.memsize".as_ptr(), 0_u64, size_of::<u64>());
    // SAFETY: the name ends with a zero, the call writes at most `size` bytes, and it sets no value.
    let code = unsafe {
        libc::sysctlbyname(name, (&raw mut bytes).cast(), &raw mut size, ptr::null_mut(), 0)
    };
    (code == 0).then_some(bytes)
}

pub(super) fn trim() {
    // This is the declaration in `malloc/malloc.h`, which `libc` lacks.
    unsafe extern "C" {
        fn malloc_zone_pressure_relief(zone: *mut c_void, goal: usize) -> usize;
    }
    // SAFETY: null stands for all zones, and zero for as much as possible. The function is thread-safe,
    // and touches only memory that is free.
    unsafe { malloc_zone_pressure_relief(ptr::null_mut(), 0) };
}
