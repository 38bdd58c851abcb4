//! The memory calls of Windows.
#![allow(unsafe_code, reason = "the standard library has no wrappers for these functions")]

use windows_sys::Win32::System::{
    Memory::{GetProcessHeap, HeapCompact, HeapOptimizeResources, HeapSetInformation},
    ProcessStatus::{K32GetProcessMemoryInfo, PROCESS_MEMORY_COUNTERS},
    SystemInformation::{GlobalMemoryStatusEx, MEMORYSTATUSEX},
    Threading::GetCurrentProcess,
};

use super::{Commit, Reading};

/// `HEAP_OPTIMIZE_RESOURCES_INFORMATION`, with version 1 and no flags. `windows-sys` has it only in
/// a very large module.
const OPTIMIZE: [u32; 2] = [1, 0];

pub(super) fn read() -> Option<Reading> {
    let mut status =
        MEMORYSTATUSEX { dwLength: size_of::<MEMORYSTATUSEX>() as u32, ..Default::default() };
    // SAFETY: the structure has its size in `dwLength`.
    if unsafe { GlobalMemoryStatusEx(&raw mut status) } == 0 {
        return None;
    }
    // Despite their names, these two fields describe the commit limit.
    let (limit, free) = (status.ullTotalPageFile, status.ullAvailPageFile);
    let commit = Commit { limit, free, free_physical: status.ullAvailPhys };
    Some(Reading { process: private_bytes()?, total: status.ullTotalPhys, commit: Some(commit) })
}

fn private_bytes() -> Option<u64> {
    let cb = size_of::<PROCESS_MEMORY_COUNTERS>() as u32;
    let mut counters = PROCESS_MEMORY_COUNTERS { cb, ..Default::default() };
    // SAFETY: the handle of the current process is always valid, and `cb` is the size of the structure.
    let is_read = unsafe { K32GetProcessMemoryInfo(GetCurrentProcess(), &raw mut counters, cb) };
    // This is the commit charge, like `PrivateUsage`, which Wine does not set.
    (is_read != 0).then_some(counters.PagefileUsage as u64)
}

/// Empties the caches of the heap that Rust allocates from, and decommits its large free blocks.
pub(super) fn trim() {
    let (info, size) = (OPTIMIZE, size_of_val(&OPTIMIZE));
    // SAFETY: the heap lives as long as the process, and `info` has the layout that its class needs.
    // Without flags, both calls lock the heap. They touch only memory that is free.
    unsafe {
        let heap = GetProcessHeap();
        HeapSetInformation(heap, HeapOptimizeResources, info.as_ptr().cast(), size);
        HeapCompact(heap, 0);
    }
}
