//! Finds code that would use the real files, wall clock or process id in a simulated node, instead of
//! those of `mosaik_os`.

use super::RustFile;
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
};

const SIMULATED: [&str; 6] = [
    "driver/storage/src/",
    "driver/src/",
    "driver/operator/src/",
    "collections/src/",
    "tickets/src/",
    "src/",
];
/// Code that only real nodes run, or that describes the real machine.
const REAL_ONLY: [&str; 10] = [
    "driver/src/bootstrap/address_book/host",
    "driver/src/data_dir/lock_owner.rs",
    "driver/src/event_loop/exit_hook.rs",
    "driver/src/telemetry/prometheus.rs",
    "driver/src/transport/portmap/",
    "driver/src/transport/quic/interfaces.rs",
    "driver/src/transport/quic/mtu.rs",
    "driver/storage/src/advisory_lock.rs",
    "driver/storage/src/disk_file.rs",
    "driver/storage/src/file_sharing.rs",
];
const NAMES: [&str; 7] = [
    "std::fs",
    "unix::fs",
    "windows::fs",
    "path::absolute",
    "SystemTime::now",
    "Utc::now",
    "std::process::id",
];
/// Modules of `std` that `mosaik_os` has too.
const MODULES: [&str; 2] = ["fs", "process"];
/// Methods that only `Path` has.
const PATH_METHODS: [&str; 6] =
    ["exists", "try_exists", "canonicalize", "read_dir", "read_link", "symlink_metadata"];
/// Methods of `Path` that `File` or `Metadata` has too, with the names that suggest a path.
const SHARED_METHODS: [(&str, &[&str]); 3] = [
    ("metadata", &["path", "dir"]),
    ("is_dir", &["path", "dir", "file"]),
    ("is_file", &["path", "dir", "file"]),
];

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let is_in = |file: &RustFile<'_>, paths: &[&str]| {
        paths.iter().any(|start| file.path.starts_with(start))
    };
    let mut found = Vec::new();
    for file in rust.iter().filter(|file| is_in(file, &SIMULATED) && !is_in(file, &REAL_ONLY)) {
        for (at, name) in bypasses(&file.source.code) {
            let line = line_of(&file.source.code, at);
            if !file.is_test_line(line) {
                let what = format!("`{name}` bypasses the simulator; use `mosaik_os`");
                found.push(Finding::at(file.path, line, what));
            }
        }
    }
    found
}

fn bypasses(code: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for name in NAMES {
        found.extend(words(code, name).map(|at| (at, name)));
    }
    for (start, _) in code.match_indices("use std::{") {
        let import = code[start..].split(';').next().unwrap_or_default();
        for module in MODULES {
            let items = words(import, module).filter(|at| !import[..*at].ends_with("::"));
            found.extend(items.map(|at| (start + at, module)));
        }
    }
    for method in PATH_METHODS {
        found.extend(calls(code, method).map(|at| (at, method)));
    }
    for (method, receivers) in SHARED_METHODS {
        let on_path = |at: &usize| receivers.iter().any(|name| code[..at - 1].ends_with(name));
        found.extend(calls(code, method).filter(on_path).map(|at| (at, method)));
    }
    found.sort_unstable();
    found
}

/// Returns the offsets of the calls of a method that has no arguments.
fn calls<'a>(code: &'a str, method: &'a str) -> impl Iterator<Item = usize> + 'a {
    words(code, method)
        .filter(|at| code[..*at].ends_with('.') && code[at + method.len()..].starts_with("()"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{tidy::rust_files, tree::Tree};

    fn count(path: &str, text: &str) -> usize {
        check(&rust_files(&Tree::fake(&[(path, text)]))).len()
    }

    #[test]
    fn bypasses_are_found_where_simulated_nodes_run() {
        for text in [
            "std::fs::read(path);",
            "use std::{\n    fs::{self, File},\n    io,\n};",
            "use std::{io, process};",
            "dir.join(KEY).exists();",
            "self.data_dir.is_dir();",
            "SystemTime::now();",
        ] {
            assert_eq!(count("driver/src/a.rs", text), 1, "{text}");
            assert_eq!(count("driver/src/transport/quic/mtu.rs", text), 0, "{text}");
            assert_eq!(count("driver/tests/a.rs", text), 0, "{text}");
        }
        let fine = "use std::{io};\nuse host::fs;\nfs::exists(path); file.metadata()?.is_file();";
        assert_eq!(count("driver/src/a.rs", fine), 0);
    }
}
