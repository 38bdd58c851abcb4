//! The recorded commits; `docs/operations/upgrades.md` says what releases guarantee.

use std::{
    env,
    path::{Path, PathBuf},
};

/// Directory with the test programs, and one subdirectory of recordings per release.
pub(super) const KEPT: &str = "tests/released";

/// A commit with which the current code must work.
pub(super) struct Release {
    pub(super) commit: &'static str,
    /// The interfaces that are recorded as `NAME.txt`.
    pub(super) lists: &'static [&'static str],
    /// The programs whose data is recorded as `NAME.tar.gz`.
    pub(super) archives: &'static [&'static str],
    /// The features of `package.toml` that its crates support.
    pub(super) features: &'static [&'static str],
    /// The subcommands of `wire` in which its nodes take part.
    pub(super) scenarios: &'static [&'static str],
}

pub(super) const EARLIER: [Release; 6] = [V0_1_0, V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5];
pub(super) const LATEST: Release = V0_1_6;

const V0_1_0: Release = Release {
    commit: "47ab34c98522974b52077c69c976fa4782007efc",
    lists: &["flags"],
    archives: &["stores"],
    features: &[],
    scenarios: &["upgrade"],
};

const V0_1_1: Release = Release {
    commit: "9124d0773d2d1ae787249a177cecbe91935f7f6e",
    lists: &["flags"],
    archives: &["stores", "collections"],
    features: &["services"],
    scenarios: &["upgrade", "split", "crowd"],
};

const V0_1_2: Release = Release {
    commit: "0b3a626f34458663773ab0ad49b82acb253a171d",
    lists: &["flags"],
    archives: &["stores", "collections", "backups"],
    features: &["services", "replicas"],
    scenarios: &["upgrade", "split", "crowd", "private"],
};

const V0_1_3: Release = Release {
    commit: "1f696feafc0227a1dafd005bc5f1d5bdbb89631f",
    lists: &["flags", "routes"],
    archives: &["stores", "collections", "backups", "queues", "deletions"],
    features: &["services", "replicas", "queues", "json", "tcp"],
    scenarios: &["upgrade", "split", "crowd", "private", "json", "tcp-links", "tcp-bulk"],
};

const V0_1_4: Release = Release {
    commit: "787caf44caec3748932271140ca3cab4b288d4f3",
    archives: &[
        "stores",
        "collections",
        "backups",
        "queues",
        "deletions",
        "sessions",
        "names",
        "closed",
    ],
    features: &[
        "services",
        "replicas",
        "queues",
        "json",
        "tcp",
        "sessions",
        "names",
        "administration",
        "locations",
    ],
    ..V0_1_3
};

const V0_1_5: Release = Release {
    commit: "8803ceae5412c715f98638ed3c283af669795544",
    archives: &[
        "stores",
        "collections",
        "backups",
        "queues",
        "deletions",
        "sessions",
        "names",
        "closed",
        "memory",
    ],
    features: &[
        "services",
        "replicas",
        "queues",
        "json",
        "tcp",
        "sessions",
        "names",
        "administration",
        "locations",
        "autopilot",
        "imports",
        "memory",
        "pair",
    ],
    scenarios: &["upgrade", "split", "crowd", "private", "json", "tcp-links", "tcp-bulk", "pair"],
    ..V0_1_4
};

const V0_1_6: Release = Release {
    commit: "f557effccd9e730b71cce883a6935fcfffdc7509",
    // Without `memory`: its replicas no longer remove values to make room.
    archives: V0_1_4.archives,
    features: &[
        "services",
        "replicas",
        "queues",
        "json",
        "tcp",
        "sessions",
        "names",
        "administration",
        "locations",
        "autopilot",
        "imports",
        "memory",
        "pair",
        "request-ids",
        "deleted-locks",
        "known-stores",
        "schemas",
    ],
    ..V0_1_5
};

impl Release {
    /// All recorded commits, oldest first.
    pub(super) fn all() -> impl Iterator<Item = &'static Self> {
        EARLIER.iter().chain([&LATEST])
    }

    /// The abbreviated commit id.
    pub(super) fn name(&self) -> &str {
        &self.commit[..7]
    }

    /// The path of a file that was recorded at this commit.
    pub(super) fn recorded(&self, root: &Path, file: &str) -> PathBuf {
        root.join(KEPT).join(self.name()).join(file)
    }
}

/// True if `RECORD` is set and the file is missing. A recording is never replaced.
pub(super) fn should_record(path: &Path) -> bool {
    env::var_os("RECORD").is_some() && !path.exists()
}
