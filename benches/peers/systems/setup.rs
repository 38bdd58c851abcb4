//! A TLS certificate, free ports and retries for the servers of other systems.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use anyhow::Result;
use tokio::time::sleep;

use crate::{end::End, role::Role};

/// The server's self-signed certificate, in the working directory that both ends share. Clients use
/// it as their only root.
pub(super) const CERTIFICATE: &str = "certificate.pem";
/// The private key of [`CERTIFICATE`].
pub(super) const KEY: &str = "key.pem";

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The time after which [`retry`] gives up. A new member may need minutes for gigabytes of content.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// Writes a certificate for the IP addresses of both hosts.
pub(super) fn write_certificate(end: &End) -> Result<()> {
    let addresses = [Role::Server, Role::Client].map(|role| end.link.ip(role).to_string());
    let certified = rcgen::generate_simple_self_signed(addresses)?;
    fs::write(CERTIFICATE, certified.cert.pem())?;
    Ok(fs::write(KEY, certified.signing_key.serialize_pem())?)
}

/// Returns distinct addresses of this host that are not in use.
pub(super) fn free_addresses<const N: usize>(end: &End) -> Result<[SocketAddr; N]> {
    let (mut addresses, mut reserved) = ([end.any_port(); N], Vec::new());
    for address in &mut addresses {
        let listener = TcpListener::bind(*address)?;
        *address = listener.local_addr()?;
        reserved.push(listener);
    }
    Ok(addresses)
}

/// Repeats a request that fails while a cluster starts or changes. Returns the last error if it
/// never succeeds.
pub(super) async fn retry<T, F>(request: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let start = Instant::now();
    loop {
        let result = request().await;
        if result.is_ok() || start.elapsed() > RETRY_TIMEOUT {
            return result;
        }
        sleep(RETRY_INTERVAL).await;
    }
}
