//! Versions of a type, and nodes on either runtime that are restarted with them.

use std::{
    io,
    path::PathBuf,
    sync::{Mutex, Once},
};

use mosaik::{driver::Network, *};

use crate::{
    common::{shy, soon},
    scratch::Scratch,
};

macro_rules! version {
    ($module:ident: $plan:ident { $($variant:ident)* }, $account:ident { $($fields:tt)* }) => {
        #[allow(dead_code, reason = "each test uses a part")]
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
            use crate::deployments::Site;

            #[tokio::test(flavor = "multi_thread")]
            async fn tokio() -> anyhow::Result<()> {
                super::$test(Site::new(false)).await
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn smol() -> anyhow::Result<()> {
                super::$test(Site::new(true)).await
            }
        }
    )*};
}
pub(crate) use on_both_runtimes;

/// Starts the nodes of one network.
pub(crate) struct Site {
    id: NetworkId,
    smol: bool,
    dirs: Scratch,
}

impl Site {
    pub(crate) fn new(smol: bool) -> Self {
        static CAPTURE: Once = Once::new();
        CAPTURE.call_once(|| {
            let log = tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log);
            log.with_max_level(tracing::Level::WARN).init();
        });
        Self { id: NetworkId::random(), smol, dirs: Scratch::new() }
    }

    /// A name that no other test logs.
    pub(crate) fn name(&self) -> String {
        format!("name-{}", self.id)
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.dirs.path().join("node")
    }

    /// Starts or restarts the site's durable node.
    pub(crate) async fn durable(&self, peers: &[&Network]) -> Network {
        self.start(Some(self.dir()), peers).await
    }

    pub(crate) async fn in_memory(&self, peers: &[&Network]) -> Network {
        self.start(None, peers).await
    }

    async fn start(&self, dir: Option<PathBuf>, peers: &[&Network]) -> Network {
        macro_rules! build {
            ($network:ty) => {{
                let builder = <$network>::builder(self.id).with_discovery(shy());
                let builder = dir.into_iter().fold(builder, |it, dir| it.with_data_dir(dir));
                Network::clone(&soon(builder.build()).await.expect("a node"))
            }};
        }
        let node =
            if self.smol { build!(mosaik_driver_smol::Network) } else { build!(mosaik::Network) };
        for peer in peers {
            soon(node.discovery().sync_with(peer.local().addr())).await.expect("they meet");
        }
        node
    }

    /// True if one warning contains the site's [name](Self::name) and these words.
    pub(crate) fn warned(&self, words: &str) -> bool {
        let log = String::from_utf8_lossy(&LOG.lock().expect("not poisoned")).into_owned();
        log.lines().any(|line| line.contains(&self.name()) && line.contains(words))
    }
}

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().expect("not poisoned").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
