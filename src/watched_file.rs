//! Reloads files with keys, tickets and collateral while a node runs.

mod own_ticket;
pub(crate) mod poller;
mod targets;

use std::{
    error::Error,
    fmt, io,
    path::{Path, PathBuf},
    time::Duration,
};

use mosaik_driver::Network;
use mosaik_tickets::KeySet;

use self::{
    own_ticket::OwnTicket,
    poller::{FilePoller, read_up_to},
    targets::{Keys, Target},
};

/// The interval between reads of a file.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Rejected contents are tried again after this many reads, because some become valid with time.
const RETRY_POLLS: u32 = 10;
/// The size limit for a file.
const FILE_MIB: u64 = 4;

/// A file with an issuer's keys, this node's ticket or TDX collateral, which is reloaded when it
/// changes.
///
/// Each constructor loads the file, which blocks briefly. Spawn [`watch`](Self::watch) to follow
/// later changes. A file that is missing, half-written or damaged changes nothing and is logged.
///
/// A file can have up to 4 MiB.
///
/// ```no_run
/// use mosaik::{Network, tickets::{Jwt, KeySet, WatchedFile}};
///
/// # async fn example() -> anyhow::Result<()> {
/// let keys = KeySet::new("login.example");
/// let jwks = WatchedFile::keys("jwks.json", &keys, None)?;
/// let ticket = Jwt::ticket(&std::fs::read_to_string("node.jwt")?);
/// let builder = Network::builder("my-app").require_ticket(Jwt::with_keys(&keys));
/// let network = builder.with_ticket(ticket).build().await?;
/// tokio::spawn(jwks.watch(&network));
/// tokio::spawn(WatchedFile::ticket("node.jwt", &network)?.watch(&network));
/// # Ok(())
/// # }
/// ```
#[doc(alias("reload", "jwks"))]
#[must_use = "the file is not reloaded unless `watch` runs"]
pub struct WatchedFile {
    path: PathBuf,
    target: Box<dyn Target>,
    /// The contents that were last loaded successfully.
    loaded: Option<Vec<u8>>,
    poller: FilePoller,
}

impl WatchedFile {
    /// Replaces the contents of `keys` with the keys in a file, such as a JWKS. The formats and
    /// `algorithm` are those of [`VerifyingKey::read_all`](mosaik_tickets::VerifyingKey::read_all).
    ///
    /// Later, a well-formed file without a usable key [empties the set](KeySet::load). So does a
    /// watched file that stays blank for five seconds, unless it held JSON.
    ///
    /// # Errors
    /// Returns [`FileError`] if the file cannot be read or has no usable key at first.
    pub fn keys(
        path: impl AsRef<Path>,
        keys: &KeySet,
        algorithm: Option<&str>,
    ) -> Result<Self, FileError> {
        Self::open(path.as_ref(), Keys::new(keys, algorithm))
    }

    /// Publishes the JWT in a file as a ticket of this node. Other tickets of the node are kept.
    ///
    /// After a renewal, the file's earlier tickets stay published until they expire, because peers
    /// may not accept the new one yet. At most four are published at a time.
    ///
    /// An earlier ticket is withdrawn five minutes after its expiry, which is the largest leeway.
    /// Beyond four, the node first withdraws those that a later ticket with the same `kid`
    /// outlasts.
    ///
    /// A ticket that has expired, is not valid yet or has another peer's id as its subject is
    /// refused while the file has a usable one. Otherwise it is published with a warning.
    ///
    /// # Errors
    /// Returns [`FileError`] if the file cannot be read or does not hold a complete JWT, or if the
    /// node's peer record is full.
    pub fn ticket(path: impl AsRef<Path>, network: &Network) -> Result<Self, FileError> {
        let discovery = network.discovery().clone();
        let me = mosaik_proto::internal::delegation::authorized_id(&discovery.me());
        Self::open(path.as_ref(), OwnTicket::new(discovery, me))
    }

    /// Verifies the TDX collateral in a file, and [inserts](crate::tdx::Collaterals::insert) it into
    /// `collaterals`. While the file is watched, the store's expiry is
    /// reported even if no peer is connected.
    ///
    /// # Errors
    /// Returns [`FileError`] if the file cannot be read or fails verification.
    #[cfg(feature = "tdx")]
    pub fn collateral(
        path: impl AsRef<Path>,
        collaterals: &crate::tdx::Collaterals,
    ) -> Result<Self, FileError> {
        Self::open(path.as_ref(), collaterals.clone())
    }

    fn open(path: &Path, target: impl Target + 'static) -> Result<Self, FileError> {
        let poller = FilePoller::new(path, read);
        let mut file = Self { path: path.into(), target: Box::new(target), loaded: None, poller };
        file.reload().map(|_| file)
    }

    /// Reads the file now, and returns true if its contents have changed. Blocks.
    ///
    /// # Errors
    /// Returns [`FileError`] if the file cannot be used. Nothing is changed then.
    pub fn reload(&mut self) -> Result<bool, FileError> {
        let loaded = read(&self.path).map_err(Cause::from).and_then(|contents| self.load(contents));
        loaded.map_err(|cause| FileError { path: self.path.clone(), cause })
    }

    /// Reloads the file about a second after each change, until the node stops. Run it in its own
    /// task. The file is read on the runtime's blocking pool.
    pub fn watch(mut self, network: &Network) -> impl Future<Output = ()> + Send + use<> {
        let node = network.local().clone();
        async move {
            while node.sleep(POLL_INTERVAL).await {
                self = node.node_blocking(move || self.poll()).await;
            }
        }
    }

    /// Loads the file once two reads in a row agree, so that a write in progress is skipped even if
    /// its first part is valid by itself.
    fn poll(mut self) -> Self {
        let (contents, repeats) = self.poller.poll();
        if repeats % RETRY_POLLS == 1 {
            let loaded = contents.clone().map_err(Cause::from).and_then(|new| self.load(new));
            let loaded = loaded.or_else(|error| match &contents {
                Ok(new) if repeats > RETRY_POLLS && self.target.load_settled(new) => {
                    self.loaded = Some(new.clone());
                    Ok(true)
                }
                _ => Err(error),
            });
            let file = self.path.display();
            match loaded {
                Ok(true) => tracing::info!(%file, "reloaded the file"),
                Err(error) if repeats == 1 => {
                    let error = error.to_string();
                    tracing::warn!(%file, error, "cannot reload the file; its previous contents stay in use");
                }
                _ => {}
            }
        }
        self.target.on_poll();
        self
    }

    fn load(&mut self, contents: Vec<u8>) -> Result<bool, Cause> {
        if self.loaded.as_ref() == Some(&contents) {
            return Ok(false);
        }
        self.target.load(&contents, self.loaded.is_none())?;
        self.loaded = Some(contents);
        Ok(true)
    }
}

impl fmt::Debug for WatchedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchedFile").field("path", &self.path).finish_non_exhaustive()
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_up_to(path, FILE_MIB)
}

type Cause = Box<dyn Error + Send + Sync>;

/// The error returned when a [`WatchedFile`] cannot be read or used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct FileError {
    path: PathBuf,
    cause: Cause,
}
