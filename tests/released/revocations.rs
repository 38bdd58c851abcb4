//! A data directory with the file `revocations` (TKT-26), and the tickets that it applies to.
//!
//! ```text
//! revocations write          built at the released commit: writes them into this directory
//! revocations check FILE     built now: unpacks them here, verifies the tickets and revokes another
//! ```

mod timeout;

use std::{error::Error, fs, net::SocketAddr, process::Command};

use mosaik::{
    discovery::Config,
    proto::time::UnixMillis,
    tickets::{Hs256, Jwt, JwtTicketBuilder, KeySet, Refusal, Revocation, Revocations},
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const KEY: Hs256 = Hs256::new([7; 32]);
/// The time at which tickets are issued and verified, so that today's date does not matter.
const NOW: UnixMillis = UnixMillis(1_700_000_000_000);
/// The tickets that are revoked, each in another way. A name is also the ticket's `jti` and file.
const REVOKED: [&str; 4] = ["by-token-id", "by-ticket-id", "by-holder", "by-time"];
const VALID: &str = "valid";

/// What identifies a stored list.
#[derive(Clone, Copy, Debug)]
enum Issuer {
    Key,
    KeySet,
}

impl Issuer {
    /// Starts a node whose validator has an empty list.
    async fn start(self) -> Result<(Network, Jwt, Revocations)> {
        let validator = match self {
            Self::Key => Jwt::with_key(KEY),
            Self::KeySet => {
                let keys = KeySet::new("issuer");
                keys.add(KEY);
                Jwt::with_keys(&keys)
            }
        };
        let list = Revocations::new();
        let validator = validator.allow_non_expiring().revocations(&list);
        let network = Network::builder("revocations")
            .with_data_dir("data")
            .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
            .with_discovery(Config::builder().no_auto_bootstrap())
            .require_ticket(validator.clone())
            .build()
            .await?;
        Ok((network, validator, list))
    }
}

fn holder(ticket: &str) -> PeerId {
    SecretKey::from_bytes(Digest::hash(ticket.as_bytes()).as_bytes()).public()
}

async fn write() -> Result {
    for name in REVOKED.into_iter().chain([VALID]) {
        let issued = if name == "by-time" { UnixMillis(NOW.0 - 1_000) } else { NOW };
        let builder = JwtTicketBuilder::new(KEY).token_id(name);
        let ticket = builder.expires_at(tickets::Expiration::Never).build_at(&holder(name), issued);
        fs::write(name, &ticket.data)?;
    }
    for issuer in [Issuer::Key, Issuer::KeySet] {
        let (network, _, list) = issuer.start().await?;
        list.revoke(Revocation::TokenId("by-token-id".into()))?;
        list.revoke(&Jwt::ticket(&fs::read_to_string("by-ticket-id")?))?;
        list.revoke(Revocation::peer(&holder("by-holder")))?;
        list.revoke(Revocation::Before(NOW))?;
        network.shutdown().await;
    }
    Ok(())
}

async fn check() -> Result {
    // The second start finds the released entries in a file that the first one has rewritten.
    for refusal in [None, Some(Refusal::Revoked)] {
        for issuer in [Issuer::Key, Issuer::KeySet] {
            let (network, validator, list) = issuer.start().await?;
            let expected = REVOKED.map(|name| (name, Some(Refusal::Revoked)));
            for (name, expected) in expected.into_iter().chain([(VALID, refusal)]) {
                let verdict = validator.verify(fs::read(name)?, &holder(name), NOW);
                assert_eq!(verdict.err(), expected, "the ticket `{name}` of a {issuer:?}");
            }
            list.revoke(Revocation::TokenId(VALID.into()))?;
            network.shutdown().await;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            tokio::time::timeout(*timeout::TIMEOUT, check()).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: revocations write | revocations check FILE".into()),
    }
}
