//! Downloads the four parts of collateral from Intel's PCS or from a PCCS (API version 4).

use std::{env, sync::Arc, thread, time::Duration};

use ureq::{Agent, Error, http::Uri, tls::TlsConfig};

use super::proxy::ProxyOptions;
use crate::process::Fallible;

/// Intel's Provisioning Certification Service.
pub(super) const INTEL: &str = "https://api.trustedservices.intel.com";
/// The CRL of Intel's root CA, which a PCCS serves itself but the PCS does not.
const INTEL_ROOT_CRL: &str = "https://certificates.trustedservices.intel.com/IntelSGXRootCA.der";

/// The timeout for one request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The delays before repeating a request that may succeed later.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
/// The size limit for a response body.
const BODY_BYTES: u64 = 1 << 20;

/// The collateral to fetch, and its source.
pub(super) struct Request<'a> {
    pub(super) url: &'a str,
    pub(super) fmspc: [u8; 6],
    pub(super) ca: &'a str,
    pub(super) early: bool,
    pub(super) insecure: bool,
    pub(super) proxy: &'a ProxyOptions,
}

impl Request<'_> {
    /// Returns the four responses, each with its headers.
    pub(super) fn send(&self) -> Fallible<Vec<Vec<u8>>> {
        self.urls().iter().map(|url| get(&self.agent(url)?, url)).collect()
    }

    /// Returns a client for one URL. The proxy depends on the host, and Intel's URLs have two.
    fn agent(&self, url: &str) -> Fallible<Agent> {
        let uri = url.parse::<Uri>().ok();
        let uri = uri.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.ok_or("--url: expected a URL such as https://pccs.example:8081")?;
        #[allow(deprecated, reason = "mosaik uses ring (ADR 0020)")]
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .disable_verification(self.insecure);
        let config = Agent::config_builder().timeout_global(Some(TIMEOUT)).tls_config(tls.build());
        Ok(config.proxy(self.proxy.choose(&uri, |name| env::var(name).ok())?).build().new_agent())
    }

    fn urls(&self) -> [String; 4] {
        // Intel's configuration files name a PCCS together with this path.
        let base = self.url.trim_end_matches('/');
        let base = base
            .trim_end_matches("/sgx/certification/v4")
            .trim_end_matches("/tdx/certification/v4");
        let (fmspc, ca) = (const_hex::encode_upper(self.fmspc), self.ca);
        let update = if self.early { "early" } else { "standard" };
        [
            format!("{base}/tdx/certification/v4/tcb?fmspc={fmspc}&update={update}"),
            format!("{base}/tdx/certification/v4/qe/identity?update={update}"),
            format!("{base}/sgx/certification/v4/pckcrl?ca={ca}&encoding=der"),
            match base {
                INTEL => INTEL_ROOT_CRL.into(),
                _ => format!("{base}/sgx/certification/v4/rootcacrl"),
            },
        ]
    }
}

/// A handshake reports the error of TLS inside an I/O error.
fn is_bad_certificate(error: &Error) -> bool {
    let tls = match error {
        Error::Rustls(error) => Some(error),
        Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
        _ => None,
    };
    matches!(tls, Some(rustls::Error::InvalidCertificate(_)))
}

fn get(agent: &Agent, url: &str) -> Fallible<Vec<u8>> {
    let mut delays = RETRY_DELAYS.into_iter();
    loop {
        let error = match get_once(agent, url) {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let hint = match error {
            Error::StatusCode(404) => "; check the URL and the FMSPC",
            _ if is_bad_certificate(&error) => "; for a self-signed PCCS, pass --insecure",
            Error::StatusCode(429 | 500..)
            | Error::Io(_)
            | Error::Timeout(_)
            | Error::HostNotFound
                if delays.next().map(thread::sleep).is_some() =>
            {
                continue;
            }
            _ => "",
        };
        let proxy = agent.config().proxy();
        let via = proxy.map(|it| format!(" through the proxy {}:{}", it.host(), it.port()));
        return Err(format!("cannot fetch {url}{}: {error}{hint}", via.unwrap_or_default()).into());
    }
}

/// Returns a response in the form that `Collateral::from_answers` reads.
fn get_once(agent: &Agent, url: &str) -> Result<Vec<u8>, Error> {
    let mut response = agent.get(url).call()?;
    let mut bytes = b"HTTP/1.1 200 OK\r\n".to_vec();
    for (name, value) in response.headers() {
        bytes.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend(b"\r\n");
    bytes.extend(response.body_mut().with_config().limit(BODY_BYTES).read_to_vec()?);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pccs_is_asked_for_the_root_crl() {
        let proxy = &ProxyOptions::default();
        let root_crl = |url| {
            let request = Request {
                url,
                fmspc: [0; 6],
                ca: "platform",
                early: false,
                insecure: false,
                proxy,
            };
            request.urls()[3].clone()
        };
        assert_eq!(root_crl(INTEL), INTEL_ROOT_CRL);
        let own = "https://pccs.example/sgx/certification/v4/rootcacrl";
        assert_eq!(root_crl("https://pccs.example/sgx/certification/v4/"), own);
    }
}
