//! The limit on open files of the commands that accept connections.

/// Raises the soft limit, which is often 1,024, towards the hard one. If that fails, fewer connections
/// are admitted. Not for commands that start programs, which would inherit it.
#[cfg(unix)]
pub(crate) fn raise_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    /// The limits to try. macOS can refuse more than the last, whatever its hard limit is.
    const TARGETS: [u64; 2] = [1 << 20, 10_240];

    let Rlimit { current: Some(soft), maximum } = getrlimit(Resource::Nofile) else { return };
    for target in TARGETS.map(|target| maximum.map_or(target, |hard| hard.min(target))) {
        let raised = Rlimit { current: Some(target), maximum };
        if target <= soft || setrlimit(Resource::Nofile, raised).is_ok() {
            return;
        }
    }
}

#[cfg(not(unix))]
pub(crate) const fn raise_limit() {}
