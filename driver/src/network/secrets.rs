//! The sources of a node's network secrets: the program, a file or the environment.

use std::{
    env,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use mosaik_proto::links::{SecretError, Secrets};

use super::{LocalNode, error::Error};
use crate::shared::Shared;

/// The environment variable that holds the secrets.
const VARIABLE: &str = "MOSAIK_SECRET";
/// The environment variable that names a file of secrets. It takes precedence over [`VARIABLE`].
const FILE_VARIABLE: &str = "MOSAIK_SECRET_FILE";
/// The interval at which a file of secrets is read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The secrets that were set on a node's builder.
#[derive(Clone, Debug, Default)]
pub(crate) struct SecretSources {
    pub(super) given: Vec<Result<Secrets, SecretError>>,
    pub(super) file: Option<PathBuf>,
    pub(super) ignore_env: bool,
}

impl SecretSources {
    /// Returns the node's initial secrets. The environment is used only if the program set none.
    pub(crate) fn load(&mut self) -> Result<Option<Secrets>, Error> {
        if self.given.is_empty() && self.file.is_none() {
            let var = |name| env::var_os(name).filter(|_| !self.ignore_env);
            // An empty variable is an error, so that a failed substitution never opens a network.
            match (var(FILE_VARIABLE), var(VARIABLE)) {
                (Some(file), _) if !file.is_empty() => self.file = Some(file.into()),
                (_, Some(text)) => {
                    return text.to_string_lossy().parse().map(Some).map_err(Error::SecretVariable);
                }
                (Some(_), None) => return Err(Error::SecretVariable(SecretError::Empty)),
                (None, None) => return Ok(None),
            }
        }
        let secrets = self.read()?;
        self.file.iter().for_each(|file| warn_of_readers(file));
        Ok(Some(secrets))
    }

    /// Returns the task that applies changes of the file to the node. A pipe can be read only
    /// once, so there is a task only for a regular file.
    pub(crate) fn reloader(
        self,
        shared: &Arc<Shared>,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let file = self.file.clone().filter(|file| file.is_file())?;
        let current = shared.policy(|policy| policy.secrets().cloned())?;
        let (node, sources) = (LocalNode { shared: Arc::clone(shared) }, Arc::new(self));
        Some(async move {
            let mut last = Ok(current);
            while node.sleep(RELOAD_INTERVAL).await {
                let sources = Arc::clone(&sources);
                let read = node.blocking(move || sources.read()).await;
                let read = read.map_err(|error| error.to_string());
                match &read {
                    _ if read == last => {}
                    Ok(secrets) => {
                        node.shared.change_policy(|policy| policy.require_secret(secrets.clone()));
                        let count = secrets.count();
                        tracing::info!(?file, count, "reloaded the network secrets");
                    }
                    Err(error) => {
                        tracing::warn!(
                            ?error,
                            "failed to reload the network secrets; keeping the previous ones"
                        );
                    }
                }
                last = read;
            }
        })
    }

    /// Returns the given secrets together with those that the file holds now.
    fn read(&self) -> Result<Secrets, Error> {
        let stored =
            self.file.as_ref().map(Secrets::load).transpose().map_err(Error::SecretFile)?;
        Ok(merge(self.given.iter().cloned().chain(stored.map(Ok)))?)
    }
}

/// Merges parsed secrets into one set, or returns the first error.
pub(super) fn merge(
    parsed: impl Iterator<Item = Result<Secrets, SecretError>>,
) -> Result<Secrets, SecretError> {
    parsed.reduce(|all, next| all?.and(next?)).unwrap_or(Err(SecretError::Empty))
}

#[cfg(unix)]
fn warn_of_readers(file: &Path) {
    use std::os::unix::fs::PermissionsExt as _;
    if file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o004 != 0) {
        tracing::warn!(?file, "all users can read the network secret; run chmod 600 on the file");
    }
}

#[cfg(not(unix))]
const fn warn_of_readers(_: &Path) {}
