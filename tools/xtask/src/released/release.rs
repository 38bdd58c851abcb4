//! The released commits; `docs/operations/upgrades.md` says what they guarantee.

use std::path::{Path, PathBuf};

/// Directory with the test programs, and one subdirectory of recordings per release.
pub(super) const KEPT: &str = "tests/released";

/// A released commit.
pub(super) struct Release {
    pub(super) commit: &'static str,
    /// Pages under `docs` whose code blocks are tested, besides the README.
    pub(super) pages: &'static [&'static str],
    /// Examples that exit by themselves, each with a part of its output.
    pub(super) examples: &'static [(&'static str, &'static str)],
    /// True if the release has collections and functions, and resolves a split brain.
    pub(super) services: bool,
    /// True if the release has eventual collections, entry versions, backups and network secrets.
    pub(super) replicas: bool,
    /// True if the release has durable queues, logs and locks.
    pub(super) queues: bool,
}

const EXAMPLES: [(&str, &str); 7] = [
    ("quickstart", "21.5"),
    ("orderbook", "10 orders, 7 trades, the same on 3 matchers"),
    ("quickstart_smol", "21.5"),
    ("custom_driver", "200000 of 200000 items arrived"),
    ("simulate", "seed 20: well"),
    ("leaderboard", "1. player 77  255 points"),
    ("rate_limiter", "with a budget of 500 a second"),
];

pub(super) const RELEASES: [Release; 5] = [
    Release {
        commit: "47ab34c98522974b52077c69c976fa4782007efc",
        pages: &["write-your-own-driver"],
        examples: EXAMPLES.split_at(5).0,
        services: false,
        replicas: false,
        queues: false,
    },
    Release {
        commit: "9124d0773d2d1ae787249a177cecbe91935f7f6e",
        pages: &[
            "attestation",
            "changing-types",
            "collections",
            "functions",
            "reach",
            "running-a-node",
            "runtimes",
            "streams",
            "tickets",
            "write-your-own-driver",
        ],
        examples: &EXAMPLES,
        services: true,
        replicas: false,
        queues: false,
    },
    Release {
        commit: "0b3a626f34458663773ab0ad49b82acb253a171d",
        pages: &[
            "guides/attestation",
            "guides/changing-types",
            "guides/collections",
            "guides/coming-from-0.4",
            "guides/eventual-collections",
            "guides/functions",
            "guides/groups",
            "guides/job-queues",
            "guides/runtimes",
            "guides/streams",
            "guides/tickets",
            "guides/traces",
            "guides/tutorial",
            "guides/write-your-own-driver",
            "guides/zones",
            "internals/simulator",
            "operations/dht-and-gateways",
            "operations/hosts",
            "operations/nat-traversal",
            "operations/network-tuning",
            "operations/operating-groups",
            "operations/runbook",
            "operations/running-a-node",
            "operations/security",
            "reference/cli",
        ],
        examples: &[
            EXAMPLES[0],
            EXAMPLES[1],
            EXAMPLES[2],
            EXAMPLES[3],
            ("simulate", "seed 20: passed"),
            EXAMPLES[5],
            EXAMPLES[6],
        ],
        services: true,
        replicas: true,
        queues: false,
    },
    Release {
        commit: "60261c6438a9deef78bb6b43c4035488d980904e",
        // Its other pages and its examples use the API of the release before.
        pages: &["guides/collections", "guides/groups", "operations/sizing"],
        examples: &[],
        services: true,
        replicas: true,
        queues: false,
    },
    Release {
        commit: "8fa1e1eddd29bc944f06ddb65c7e1ee7f2d70763",
        pages: &["guides/collections", "guides/event-logs", "guides/job-queues"],
        examples: &[],
        services: true,
        replicas: true,
        queues: true,
    },
];

impl Release {
    /// The abbreviated commit id.
    pub(super) fn name(&self) -> &str {
        &self.commit[..7]
    }

    /// The path of a file that was recorded at this commit.
    pub(super) fn recorded(&self, root: &Path, file: &str) -> PathBuf {
        root.join(KEPT).join(self.name()).join(file)
    }
}
