//! The trait for generating quotes, and the selection of this machine's provider.

use std::io;

use super::{ConfigFs, Measurements, Quote, QuoteError};

/// Generates TDX quotes.
///
/// Each call goes to the hardware and may block for seconds. In async code, use `network.tdx()`
/// from the `mosaik` crate, or a separate thread.
///
/// Implement this trait for other hardware or for tests. A provider does not have to be trusted,
/// because a [`Verifier`](super::Verifier) rejects quotes that are not genuine. It must put the
/// report data into the quote unchanged, which is impossible on Azure.
pub trait QuoteProvider: Send + Sync {
    /// Generates a quote that contains `report_data`, and returns its raw bytes.
    ///
    /// # Errors
    /// Returns [`ProviderError`] if the hardware is missing or does not respond.
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError>;

    /// Generates a quote, parses it, and checks that it contains `report_data`.
    ///
    /// # Errors
    /// Fails like [`quote`](Self::quote), or with [`ProviderError::Odd`] if the quote is malformed.
    fn tdx_quote(&self, report_data: &[u8; 64]) -> Result<Quote, ProviderError> {
        let quote = Quote::parse(&self.quote(report_data)?).map_err(ProviderError::Odd)?;
        (quote.report_data() == *report_data).ok_or(ProviderError::Interference)?;
        Ok(quote)
    }

    /// Returns this machine's measurement registers by generating a quote.
    ///
    /// # Errors
    /// Fails like [`tdx_quote`](Self::tdx_quote).
    fn measurements(&self) -> Result<Measurements, ProviderError> {
        Ok(self.tdx_quote(&[0; 64])?.measurements())
    }
}

impl<T: QuoteProvider + ?Sized> QuoteProvider for std::sync::Arc<T> {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        (**self).quote(report_data)
    }
}

impl<T: QuoteProvider + ?Sized> QuoteProvider for Box<T> {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        (**self).quote(report_data)
    }
}

/// Returns this machine's quote provider: configfs-tsm and, with the feature `libtdx-attest`,
/// Intel's library if configfs-tsm is missing or fails.
///
/// If the environment variable `DCAP_TDX_QUOTE_CONFIGFS_PATH` is set, it names the
/// [report directory](ConfigFs::report) to use.
///
/// # Errors
/// Returns [`ProviderError::Unavailable`] if this machine is not a TDX guest.
pub fn local() -> Result<Box<dyn QuoteProvider>, ProviderError> {
    let kernel = ConfigFs::from_env()?;
    #[cfg(feature = "libtdx-attest")]
    if let Ok(library) = crate::tdx_attest::Library::load() {
        return Ok(if kernel.exists() {
            Box::new(Fallback(kernel, library))
        } else {
            Box::new(library)
        });
    }
    if kernel.exists() {
        return Ok(Box::new(kernel));
    }
    Err(ProviderError::Unavailable(
        "configfs-tsm is missing: this is not a TDX guest, its kernel is older than 6.7, configfs is \
         not mounted, or the cloud provides quotes only through a vTPM, as Azure does, which is not \
         supported"
            .into(),
    ))
}

/// Uses the second provider if the first fails. Intel's library can reach a quote service over
/// vsock, which the kernel cannot.
#[cfg(feature = "libtdx-attest")]
struct Fallback<A, B>(A, B);

#[cfg(feature = "libtdx-attest")]
impl<A: QuoteProvider, B: QuoteProvider> QuoteProvider for Fallback<A, B> {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        self.0.quote(report_data).or_else(|first| {
            self.1.quote(report_data).map_err(|second| {
                tracing::warn!(error = %second, "the fallback to libtdx_attest also failed");
                first
            })
        })
    }
}

/// The error returned when a quote cannot be generated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProviderError {
    /// There is no TDX hardware, or no working interface to it.
    #[error("cannot generate TDX quotes: {0}")]
    Unavailable(String),
    /// The hardware is busy. Trying again later may help.
    #[error("the quote provider is busy; try again later")]
    Busy,
    /// The quote is for other report data. Another process requested a quote in the same report
    /// directory at the same time, or a custom provider changes the data, as it must on Azure.
    #[error(
        "the quote has other report data than was requested: the provider changes the data (Azure \
         is not supported for that reason), or another process shares its report directory"
    )]
    Interference,
    /// The quote exceeds the kernel's size limit.
    #[error("the quote exceeds the kernel's size limit")]
    TooLarge,
    /// An I/O operation on the kernel interface failed.
    #[error("failed to generate a quote ({step}): {error}")]
    Io {
        /// The operation that failed.
        step: &'static str,
        /// The error from the operating system.
        #[source]
        error: io::Error,
    },
    /// The provider returned bytes that are not a valid TDX quote.
    #[doc(alias = "Malformed")]
    #[error("the provider returned an invalid quote: {0}")]
    Odd(#[source] QuoteError),
    /// Intel's `libtdx_attest` returned this error code.
    #[error("libtdx_attest returned error {0:#06x}")]
    Library(u32),
}

#[cfg(all(test, feature = "libtdx-attest"))]
mod tests {
    use super::*;

    struct Fixed(Result<u8, u32>);

    impl QuoteProvider for Fixed {
        fn quote(&self, _: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
            self.0.map(|byte| vec![byte]).map_err(ProviderError::Library)
        }
    }

    #[test]
    fn the_fallback_is_used_only_after_a_failure() {
        let quote = |first, second| Fallback(Fixed(first), Fixed(second)).quote(&[0; 64]);
        assert_eq!(quote(Ok(1), Ok(2)).unwrap(), [1]);
        assert_eq!(quote(Err(1), Ok(2)).unwrap(), [2]);
        assert!(matches!(quote(Err(1), Err(2)), Err(ProviderError::Library(1))));
    }
}
