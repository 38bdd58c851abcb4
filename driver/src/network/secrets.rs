//! The sources of a node's network secrets: the program, a file or the environment.

use std::{
    env, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use mosaik_os::internal::fs;
use mosaik_proto::links::{SecretError, Secrets};

use super::{LocalNode, error::Error};
use crate::shared::{Shared, env_flags::variable};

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
    /// The content of the file at startup.
    stored: Option<Secrets>,
    pub(super) ignore_env: bool,
}

impl SecretSources {
    /// Returns true if the node will have a secret, or else fail to start.
    pub(super) fn is_set(&self) -> bool {
        let is_in_env = [VARIABLE, FILE_VARIABLE].iter().any(|name| env::var_os(name).is_some());
        !self.given.is_empty() || self.file.is_some() || is_in_env && !self.ignore_env
    }

    /// Returns the node's initial secrets. The environment is used only if the program set none.
    pub(crate) fn load(&mut self) -> Result<Option<Secrets>, Error> {
        if self.given.is_empty() && self.file.is_none() {
            let file = variable(FILE_VARIABLE).filter(|_| !self.ignore_env);
            // An empty variable is an error, so that a failed substitution never opens a network.
            match (file, env::var_os(VARIABLE).filter(|_| !self.ignore_env)) {
                (Some(file), _) if !file.is_empty() => self.file = Some(file.into()),
                (_, Some(text)) => {
                    let secrets = text.to_string_lossy().parse().and_then(review);
                    return secrets.map(Some).map_err(Error::SecretVariable);
                }
                (Some(_), None) => return Err(Error::SecretVariable(SecretError::Empty)),
                (None, None) => return Ok(None),
            }
        }
        for given in &mut self.given {
            *given = given.clone().and_then(review);
        }
        if let Some(file) = &self.file {
            let stored = Secrets::load(file).map_err(Error::SecretFile)?;
            let stored = review(stored).map_err(|error| {
                let text = format!("{}: {error}", file.display());
                Error::SecretFile(io::Error::new(io::ErrorKind::InvalidData, text))
            })?;
            warn_of_readers(file);
            self.stored = Some(stored);
        }
        Ok(Some(self.with_given(self.stored.clone())?))
    }

    /// Returns the task that applies changes of the file to the node. A pipe can be read only
    /// once, so there is a task only for a regular file.
    pub(crate) fn reloader(
        self,
        shared: &Arc<Shared>,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let file = self
            .file
            .clone()
            .filter(|file| fs::metadata(file).is_ok_and(|found| found.is_file()))?;
        let mut last = Ok(self.stored.clone()?);
        let node = LocalNode { shared: Arc::clone(shared) };
        Some(async move {
            while node.sleep(RELOAD_INTERVAL).await {
                let path = file.clone();
                let read = node.node_blocking(move || Secrets::load(path)).await;
                let read = read.map_err(|error| Error::SecretFile(error).to_string());
                if read == last {
                    continue;
                }
                last = read.clone();
                match read.and_then(|it| self.apply(&node.shared, it, &file)) {
                    Ok(secrets) => {
                        let count = secrets.count();
                        let fingerprints = secrets.fingerprints(node.network_id()).join(",");
                        tracing::info!(?file, count, %fingerprints, "reloaded the network secrets");
                    }
                    Err(error) => tracing::warn!(
                        ?error,
                        "failed to reload the network secrets; keeping the previous ones"
                    ),
                }
            }
        })
    }

    /// Applies new content of the file, and returns the secrets that the node now has.
    fn apply(&self, shared: &Shared, stored: Secrets, file: &Path) -> Result<Secrets, String> {
        let applied = review(stored).and_then(|stored| {
            let secrets = self.with_given(Some(stored))?;
            replace(shared, &secrets).map(|()| secrets)
        });
        applied.map_err(|error| format!("{}: {error}", file.display()))
    }

    /// Returns the secrets of the file together with those that the program gave.
    fn with_given(&self, stored: Option<Secrets>) -> Result<Secrets, SecretError> {
        merge(self.given.iter().cloned().chain(stored.map(Ok)))
    }
}

/// LINK-29: refuses secrets with a line that is probably a mistake.
pub(super) fn review(secrets: Secrets) -> Result<Secrets, SecretError> {
    match secrets.warnings().first() {
        Some(warning) => Err(SecretError::Suspicious(*warning)),
        None => Ok(secrets),
    }
}

/// LINK-29: replaces the secrets of a running node, unless that would keep none of its own.
pub(super) fn replace(shared: &Shared, secrets: &Secrets) -> Result<(), SecretError> {
    let mut result = Ok(());
    // The check and the change share one lock, because the program and the file can both change it.
    shared.change_policy(|policy| {
        if !policy.is_private() && policy.secrets().is_some_and(|it| it.is_disjoint(secrets)) {
            result = Err(SecretError::NoneKept);
        } else {
            policy.require_secret(secrets.clone());
        }
    });
    result
}

/// Merges parsed secrets into one set, or returns the first error.
pub(super) fn merge(
    parsed: impl Iterator<Item = Result<Secrets, SecretError>>,
) -> Result<Secrets, SecretError> {
    parsed.reduce(|all, next| all?.and(next?)).unwrap_or(Err(SecretError::Empty))
}

fn warn_of_readers(file: &Path) {
    let regular = fs::metadata(file).ok().filter(fs::Metadata::is_file);
    if regular.and_then(|metadata| metadata.mode).is_some_and(|mode| mode & 0o004 != 0) {
        tracing::warn!(?file, "all users can read the network secret; run chmod 600 on the file");
    }
}
