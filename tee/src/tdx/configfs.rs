//! Generates quotes through the Linux kernel's configfs-tsm interface.

use std::{
    env,
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Duration,
};

use super::{ProviderError, QuoteProvider};

/// The default path of the configfs-tsm interface.
const REPORTS: &str = "/sys/kernel/config/tsm/report";
/// The environment variable that names an existing report directory, as for Intel's library.
const REPORT_VARIABLE: &str = "DCAP_TDX_QUOTE_CONFIGFS_PATH";
/// The error number with which newer kernels report a failed quote request.
const EIO: i32 = 5;
/// The step in which the kernel requests the quote from the host.
const READ_QUOTE: &str = "read outblob";
/// The contents of the `provider` file in a TDX guest.
const TDX: &str = "tdx_guest";
/// The maximum size of the kernel's `outblob` file.
const BLOB_BYTES: u64 = 16 * 1024 * 1024;
/// The number of attempts while the hardware is busy. The delay starts at `WAIT` and doubles.
const ATTEMPTS: u32 = 5;
const WAIT: Duration = Duration::from_millis(20);

/// A quote provider that uses configfs-tsm, available since Linux 6.7.
///
/// configfs must be mounted. The files of a report directory belong to root, whoever creates it. A
/// process that is not root therefore needs a [`report`](Self::report) directory whose `inblob` root
/// has handed over.
///
/// An empty quote or an input/output error usually means that the host runs no quote generation
/// service.
#[derive(Clone, Debug)]
pub struct ConfigFs {
    path: PathBuf,
    /// True if `path` is an existing report directory, false if reports are created below it.
    made: bool,
}

impl Default for ConfigFs {
    fn default() -> Self {
        Self::new()
    }
}

impl ConfigFs {
    /// Uses the default path. A report directory is created and removed for each quote.
    #[must_use]
    pub fn new() -> Self {
        Self::at(REPORTS)
    }

    /// Uses the interface at `path`, for example where it is mounted in a container.
    #[must_use]
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), made: false }
    }

    /// Uses an existing report directory, for a process that may not create one. No other process
    /// may use the directory at the same time.
    #[must_use]
    pub fn report(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), made: true }
    }

    /// Uses the report directory that the environment names, or else the default path.
    pub(super) fn from_env() -> Result<Self, ProviderError> {
        match env::var_os(REPORT_VARIABLE).filter(|path| !path.is_empty()).map(Self::report) {
            Some(report) if !report.exists() => Err(ProviderError::Unavailable(format!(
                "{REPORT_VARIABLE} is {}, which is not a directory",
                report.path.display()
            ))),
            report => Ok(report.unwrap_or_default()),
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.path.is_dir()
    }

    /// Makes one attempt to generate a quote in the directory `report`.
    fn try_quote(report: &Path, data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        let provider = text(report, "provider")?;
        if provider != TDX {
            return Err(ProviderError::Unavailable(format!(
                "the attestation provider is {provider:?}, expected {TDX:?}"
            )));
        }
        let before = generation(report)?;
        let mut input = OpenOptions::new()
            .write(true)
            .open(report.join("inblob"))
            .map_err(|error| provider_error("open inblob", error))?;
        input.write_all(data).map_err(|error| provider_error("write inblob", error))?;
        // The kernel takes the bytes when the file is closed.
        drop(input);
        let mut quote = Vec::new();
        File::open(report.join("outblob"))
            .and_then(|output| output.take(BLOB_BYTES).read_to_end(&mut quote))
            .map_err(|error| provider_error(READ_QUOTE, error))?;
        (generation(report)? == before.wrapping_add(1)).ok_or(ProviderError::Interference)?;
        if quote.is_empty() {
            let why =
                "the kernel returned an empty quote; check the host's quote generation service";
            return Err(ProviderError::Unavailable(why.into()));
        }
        Ok(quote)
    }
}

impl QuoteProvider for ConfigFs {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        let made;
        let report = if self.made {
            &self.path
        } else {
            made = TempReport::below(&self.path)?;
            &made.0
        };
        let mut wait = WAIT;
        for _ in 1..ATTEMPTS {
            match Self::try_quote(report, report_data) {
                Err(ProviderError::Busy | ProviderError::Interference) => thread::sleep(wait),
                answer => return answer,
            }
            wait *= 2;
        }
        Self::try_quote(report, report_data)
    }
}

/// A temporary configfs-tsm report directory, which is removed on drop.
struct TempReport(PathBuf);

impl TempReport {
    fn below(reports: &Path) -> Result<Self, ProviderError> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        loop {
            let number = NUMBER.fetch_add(1, Ordering::Relaxed);
            let path = reports.join(format!("mosaik-{}-{number}", process::id()));
            let Err(error) = fs::create_dir(&path) else { return Ok(Self(path)) };
            match error.kind() {
                // Containers reuse process ids, so another one may have created this name.
                ErrorKind::AlreadyExists => {}
                ErrorKind::NotFound => {
                    return Err(ProviderError::Unavailable(format!(
                        "{} does not exist; it needs a TDX guest, Linux 6.7 and a mounted configfs",
                        reports.display()
                    )));
                }
                _ => return Err(provider_error("create a report", error)),
            }
        }
    }
}

impl Drop for TempReport {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "failed to remove a configfs-tsm report directory");
        }
    }
}

fn text(report: &Path, name: &'static str) -> Result<String, ProviderError> {
    let text =
        fs::read_to_string(report.join(name)).map_err(|error| provider_error(name, error))?;
    Ok(text.trim().to_owned())
}

fn generation(report: &Path) -> Result<u64, ProviderError> {
    let text = text(report, "generation")?;
    let odd =
        || provider_error("generation", io::Error::new(ErrorKind::InvalidData, "not a number"));
    text.parse().map_err(|_| odd())
}

/// Converts an I/O error from configfs-tsm to a [`ProviderError`].
fn provider_error(step: &'static str, error: io::Error) -> ProviderError {
    match error.kind() {
        ErrorKind::ResourceBusy | ErrorKind::Interrupted | ErrorKind::TimedOut => {
            ProviderError::Busy
        }
        ErrorKind::FileTooLarge => ProviderError::TooLarge,
        // No hardware has registered with the interface.
        _ if error.raw_os_error() == Some(6) => ProviderError::Unavailable(
            "no attestation provider is registered with configfs-tsm".into(),
        ),
        ErrorKind::PermissionDenied => {
            let hint = format!(
                "{error}; run as root, or set {REPORT_VARIABLE} to a report directory whose `inblob` belongs to this user"
            );
            ProviderError::Io { step, error: io::Error::new(error.kind(), hint) }
        }
        _ if step == READ_QUOTE && error.raw_os_error() == Some(EIO) => {
            let hint = format!("{error}; check the host's quote generation service");
            ProviderError::Io { step, error: io::Error::new(error.kind(), hint) }
        }
        _ => ProviderError::Io { step, error },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_kernel_name_their_remedy() {
        let failed = provider_error(READ_QUOTE, io::Error::from_raw_os_error(EIO));
        assert!(failed.to_string().contains("quote generation service"), "{failed}");
        let denied = provider_error("open inblob", ErrorKind::PermissionDenied.into());
        assert!(denied.to_string().contains(REPORT_VARIABLE), "{denied}");
    }
}
