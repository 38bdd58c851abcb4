//! The released commits; `docs/operations/upgrades.md` says what they guarantee.

use std::{
    env,
    path::{Path, PathBuf},
};

/// Directory with the test programs, and one subdirectory of recordings per release.
pub(super) const KEPT: &str = "tests/released";

/// A commit whose data the current code must open.
pub(super) struct Release {
    pub(super) version: &'static str,
    /// Not a tag, which a clone may lack.
    pub(super) commit: &'static str,
    /// The programs whose data is recorded as `NAME.tar.gz`, separated by spaces.
    archives: &'static str,
}

/// The release whose programs and nodes must work too.
pub(super) const LATEST: &Release = &RELEASES[RELEASES.len() - 1];

/// All releases, oldest first.
pub(super) const RELEASES: &[Release] = &[
    Release {
        version: "0.1.0",
        commit: "47ab34c98522974b52077c69c976fa4782007efc",
        archives: "stores",
    },
    Release {
        version: "0.1.1",
        commit: "9124d0773d2d1ae787249a177cecbe91935f7f6e",
        archives: "stores collections",
    },
    Release {
        version: "0.1.2",
        commit: "0b3a626f34458663773ab0ad49b82acb253a171d",
        archives: "stores collections backups",
    },
    Release {
        version: "0.1.3",
        commit: "1f696feafc0227a1dafd005bc5f1d5bdbb89631f",
        archives: "stores collections backups queues deletions",
    },
    Release {
        version: "0.1.4",
        commit: "787caf44caec3748932271140ca3cab4b288d4f3",
        archives: "stores collections backups queues deletions sessions names closed",
    },
    Release {
        version: "0.1.5",
        commit: "8803ceae5412c715f98638ed3c283af669795544",
        archives: "stores collections backups queues deletions sessions names closed memory",
    },
    Release {
        version: "0.1.6",
        commit: "f557effccd9e730b71cce883a6935fcfffdc7509",
        archives: "stores collections backups queues deletions sessions names closed",
    },
    Release {
        version: "0.1.7",
        commit: "d9553fa584ca09d9bf08ed6828f98949b3a5135d",
        archives: "stores collections backups queues deletions sessions names closed layouts",
    },
    Release {
        version: "0.2.0",
        commit: "2a275a9af47ff80c4ebe3bdcea9a478d90ef0a1f",
        archives: "stores collections backups queues deletions sessions names closed layouts \
                   ages failures revocations founded",
    },
];

impl Release {
    /// The abbreviated commit id.
    pub(super) fn name(&self) -> &str {
        &self.commit[..7]
    }

    pub(super) fn archives(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.archives.split(' ')
    }

    /// The path of a file that was recorded at this commit.
    pub(super) fn recorded(&self, root: &Path, file: &str) -> PathBuf {
        root.join(KEPT).join(self.name()).join(file)
    }

    /// True if `RECORD` is set and the latest release lacks the file. A recording is never replaced.
    pub(super) fn should_record(&self, path: &Path) -> bool {
        env::var_os("RECORD").is_some() && self.commit == LATEST.commit && !path.exists()
    }
}
