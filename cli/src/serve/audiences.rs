//! The options that say who may read, write, create and administer.

use clap::Args;
use mosaik::{
    Network, PeerId,
    json::{Administration, AdministrationError, Api, Audience},
    tickets::Jwt,
};

/// The options whose variables must not be empty: after a failed `$(cat writer.id)`, the default would
/// admit anybody.
pub(crate) const OPEN_BY_DEFAULT: [&str; 3] = ["readers", "writers", "creators"];

#[derive(Args)]
#[command(next_help_heading = "Audiences")]
pub(super) struct Audiences {
    /// Who may read: anybody (that the member admits), nobody, a comma-separated list of peer ids, or
    /// claim:NAME=VALUE for the holders of a ticket with that claim
    #[arg(long, value_name = "WHO", default_value = "anybody", value_parser = who)]
    readers: Who,
    /// Who may write
    #[arg(long, value_name = "WHO", default_value = "anybody", value_parser = who)]
    writers: Who,
    /// Who may create and drop names [default: the writers]
    #[arg(long, value_name = "WHO", value_parser = who)]
    creators: Option<Who>,
    /// Who may run groups, members, backup and remove-member with --remote: peer ids or
    /// claim:NAME=VALUE. A backup has all data
    #[arg(long, visible_alias = "administrators", value_name = "WHO", default_value = "nobody")]
    #[arg(value_parser = administrators)]
    admins: Who,
}

/// The audiences, with their validators.
pub(super) struct Resolved {
    readers: Audience,
    writers: Audience,
    creators: Audience,
    administrators: Audience,
}

#[derive(Clone)]
enum Who {
    Anybody,
    Nobody,
    Peers(Vec<PeerId>),
    Claim { name: String, value: String },
}

impl Audiences {
    /// `validator` is that of `--require-ticket`.
    pub(super) fn resolve(&self, validator: Option<&Jwt>) -> Result<Resolved, &'static str> {
        Ok(Resolved {
            readers: self.readers.resolve(validator)?,
            writers: self.writers.resolve(validator)?,
            creators: self.creators.as_ref().unwrap_or(&self.writers).resolve(validator)?,
            administrators: self.admins.resolve(validator)?,
        })
    }
}

impl Resolved {
    pub(super) fn apply(&self, api: Api) -> Api {
        api.readers(self.readers.clone())
            .writers(self.writers.clone())
            .creators(self.creators.clone())
    }

    pub(super) fn serve_administration(
        &self,
        network: &Network,
    ) -> Result<Administration, AdministrationError> {
        Administration::serve(network, self.administrators.clone())
    }
}

impl Who {
    fn resolve(&self, validator: Option<&Jwt>) -> Result<Audience, &'static str> {
        Ok(match self {
            Self::Anybody => Audience::anybody(),
            Self::Nobody => Audience::nobody(),
            Self::Peers(peers) => Audience::only(peers.clone()),
            Self::Claim { name, value } => {
                let validator =
                    validator.ok_or("an audience with a claim needs --require-ticket")?;
                Audience::with_ticket(validator.clone().require_claim_text(name, value))
            }
        })
    }
}

fn administrators(text: &str) -> Result<Who, &'static str> {
    let named = who(text).ok().filter(|who| !matches!(who, Who::Anybody));
    named.ok_or("expected nobody, peer ids, or claim:NAME=VALUE; administrators must be named")
}

fn who(text: &str) -> Result<Who, &'static str> {
    const EXPECTED: &str = "expected anybody, nobody, peer ids, or claim:NAME=VALUE";
    let text = text.trim();
    if let Some(claim) = text.strip_prefix("claim:") {
        let claim = claim.split_once('=').filter(|(name, value)| ![name, value].contains(&&""));
        let (name, value) = claim.ok_or(EXPECTED)?;
        return Ok(Who::Claim { name: name.into(), value: value.into() });
    }
    match text {
        "anybody" => Ok(Who::Anybody),
        "nobody" => Ok(Who::Nobody),
        _ => {
            let peers = text.split(',').map(|peer| peer.trim().parse());
            peers.collect::<Result<_, _>>().map(Who::Peers).map_err(|_| EXPECTED)
        }
    }
}
