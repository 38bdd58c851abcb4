//! The server's certificate and key (JSON-63).

use std::{convert::Infallible, path::Path, sync::Arc};

use mosaik::__private::driver::Deadlines;
use rustls::{
    Error, ServerConfig,
    crypto::ring,
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject as _},
    },
};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::{
    certificate_expiry,
    reload::{self, Contents, Reloaded, Source},
};
use crate::{input, process::Fallible};

const BEGIN: &str = "-----BEGIN ";
const NOT_TEXT: &str =
    "the file is not text; convert DER or PKCS #12 to PEM with openssl, or save PEM as UTF-8";
/// The parser's own errors can quote the file, and so the key.
const DAMAGED: &str = "the PEM text is incomplete or damaged";

/// The latest certificate and key that belong together.
pub(super) struct Tls {
    certificate: Source,
    key: Source,
    config: watch::Sender<Arc<ServerConfig>>,
    deadlines: watch::Sender<Option<Deadlines>>,
}

impl Tls {
    pub(super) fn open(certificate_file: &Path, key_file: &Path) -> Fallible<Self> {
        let certificate = open("--tls-cert", certificate_file)?;
        // A stream with both can be read only once.
        let is_shared = certificate_file == key_file;
        let key = if is_shared { certificate.clone() } else { open("--tls-key", key_file)? };
        let (config, deadlines) = configure(&certificate, certificate.first(), &key, key.first())?;
        Ok(Self {
            certificate,
            key,
            config: watch::Sender::new(config),
            deadlines: watch::Sender::new(deadlines),
        })
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        Arc::clone(&self.config.borrow()).into()
    }

    /// Reloads the files, and announces the expiry of the chain that is in use.
    pub(super) async fn follow(&self) -> Infallible {
        let file = self.certificate.to_string();
        tokio::select! {
            never = reload::follow(self) => never,
            never = certificate_expiry::announce(file, &self.deadlines) => never,
        }
    }
}

impl Reloaded<2> for Tls {
    fn sources(&self) -> [Source; 2] {
        [self.certificate.clone(), self.key.clone()]
    }

    fn reload(&self, contents: &[Contents; 2]) {
        let config = match contents {
            [Ok(chain), Ok(key)] => configure(&self.certificate, chain, &self.key, key),
            [Err(error), _] => Err(format!("{}: {error}", self.certificate)),
            [_, Err(error)] => Err(format!("{}: {error}", self.key)),
        };
        match config {
            Ok((config, deadlines)) => {
                // The new configuration has no sessions, so no client resumes one of the old key.
                self.config.send_replace(config);
                errln!("Reloaded the certificate in {}", self.certificate);
                self.deadlines.send_replace(deadlines);
            }
            Err(error) => {
                errln!("warning: the previous certificate stays in use: {error}");
            }
        }
    }
}

fn open(option: &str, file: &Path) -> Fallible<Source> {
    if file.to_string_lossy().contains(BEGIN) {
        return Err(format!("{option} takes the path of a file, not its contents").into());
    }
    Source::open(file).map_err(|error| format!("{option} {error}").into())
}

fn configure(
    certificate_file: &Source,
    chain: &[u8],
    key_file: &Source,
    key: &[u8],
) -> Result<(Arc<ServerConfig>, Option<Deadlines>), String> {
    let in_certificate = |why: &str| format!("--tls-cert {certificate_file}: {why}");
    let in_key = |why: &str| format!("--tls-key {key_file}: {why}");
    let chain = normalized(chain).and_then(|text| parse_chain(&text)).map_err(in_certificate)?;
    let deadlines = certificate_expiry::deadlines(&chain);
    let key = normalized(key).and_then(|text| parse_key(&text)).map_err(in_key)?;
    #[allow(deprecated, reason = "mosaik uses ring (ADR 0020)")]
    let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(|it| it.to_string())?;
    let config = builder.with_no_client_auth().with_single_cert(chain, key);
    let mut config = config.map_err(|error| match error {
        Error::InconsistentKeys(_) => in_key(&format!(
            "the key does not belong to the first certificate in {certificate_file}; that must be \
             the server's own, followed by those of its issuers"
        )),
        Error::InvalidCertificate(_) => in_certificate(
            "the first certificate is not valid X.509 version 3; issue it with a subjectAltName",
        ),
        _ => in_key(
            "the key is damaged or of an unsupported type; use RSA with 2048 to 4096 bits, ECDSA \
             with P-256 or P-384, or Ed25519",
        ),
    })?;
    config.alpn_protocols = vec![b"http/1.1".into(), b"http/1.0".into()];
    Ok((Arc::new(config), deadlines))
}

/// Removes indentation, and the byte-order marks that concatenated files have in the middle.
fn normalized(bytes: &[u8]) -> Result<String, &'static str> {
    let text = input::text::decode(bytes).map_err(|_| NOT_TEXT)?;
    // `cat` joins two lines if a file lacks its last newline.
    let text = text.replace(BEGIN, &format!("\n{BEGIN}"));
    Ok(Vec::from_iter(text.lines().map(|line| line.trim_matches(input::is_blank))).join("\n"))
}

fn parse_chain(text: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match chain {
        Ok(chain) if !chain.is_empty() => Ok(chain),
        _ if text.contains("BEGIN CERTIFICATE-") => Err(DAMAGED),
        _ if text.contains("PRIVATE KEY-") => {
            Err("the file has a key but no certificate; are --tls-cert and --tls-key swapped?")
        }
        _ => {
            Err("the file has no `BEGIN CERTIFICATE`; convert DER or PKCS #12 to PEM with openssl")
        }
    }
}

fn parse_key(text: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("the key is encrypted; decrypt it with `openssl pkey -in FILE -out NEW_FILE`");
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound if text.contains("BEGIN CERTIFICATE") => {
            "the file has a certificate but no private key"
        }
        pem::Error::NoItemsFound => {
            "the file has no private key in PEM; convert DER or PKCS #12 with openssl"
        }
        _ => DAMAGED,
    })
}
