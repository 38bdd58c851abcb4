//! Helpers for restarting nodes, on either runtime, with different versions of a type.

use std::path::PathBuf;

use mosaik::{driver::Network, *};
use mosaik_testkit::{TempDir, soon};

use crate::common::{log, no_auto_bootstrap};

macro_rules! version {
    ($module:ident: $plan:ident { $($variant:ident)* }, $account:ident { $($fields:tt)* }) => {
        #[allow(dead_code, reason = "each test uses only some of these items")]
        pub(crate) mod $module {
            use serde::{Deserialize, Serialize};

            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
            pub(crate) enum $plan { $($variant),* }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(crate) struct $account { pub(crate) cents: u64, $($fields)* }
        }
    };
}
version!(v1: Plan { Free Paid }, Account {});
version!(v2: Plan { Free Paid Trial }, Account { #[serde(default)] pub(crate) frozen: bool });
version!(renamed: Tier { Free Paid Trial }, Wallet {});

/// Defines a test on tokio and one on smol.
macro_rules! on_both_runtimes {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            use crate::collections::deployment_helpers::Deployment;

            #[tokio::test(flavor = "multi_thread")]
            async fn tokio() -> anyhow::Result<()> {
                super::$test(Deployment::new(false)).await
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn smol() -> anyhow::Result<()> {
                super::$test(Deployment::new(true)).await
            }
        }
    )*};
}
pub(crate) use on_both_runtimes;

/// Starts the nodes of one network.
pub(crate) struct Deployment {
    id: NetworkId,
    smol: bool,
    dirs: TempDir,
}

impl Deployment {
    pub(crate) fn new(smol: bool) -> Self {
        Self { id: NetworkId::random(), smol, dirs: TempDir::new() }
    }

    /// A name that no other test logs.
    pub(crate) fn name(&self) -> String {
        format!("name-{}", self.id)
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.dirs.path().join("node")
    }

    /// Starts or restarts the deployment's durable node.
    pub(crate) async fn durable(&self, peers: &[&Network]) -> Network {
        self.start(Some(self.dir()), peers).await
    }

    pub(crate) async fn in_memory(&self, peers: &[&Network]) -> Network {
        self.start(None, peers).await
    }

    async fn start(&self, dir: Option<PathBuf>, peers: &[&Network]) -> Network {
        macro_rules! build {
            ($network:ty) => {{
                let builder = <$network>::builder(self.id).with_discovery(no_auto_bootstrap());
                let builder = dir.into_iter().fold(builder, |it, dir| it.with_data_dir(dir));
                Network::clone(&soon(builder.build()).await.expect("a node"))
            }};
        }
        let node =
            if self.smol { build!(mosaik_driver_smol::Network) } else { build!(mosaik::Network) };
        for peer in peers {
            soon(node.discovery().sync_with(peer.local().addr())).await.expect("the nodes connect");
        }
        node
    }

    /// True if one warning contains this deployment's [name](Self::name) and these words.
    pub(crate) fn warned(&self, words: &str) -> bool {
        log::warnings().lines().any(|line| line.contains(&self.name()) && line.contains(words))
    }
}
