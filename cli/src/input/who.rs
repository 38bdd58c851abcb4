//! The values that name a set of peers.

use mosaik::{CollectionConfig, PeerId, json::Audience, tickets::Jwt};

#[derive(Clone)]
pub(crate) enum Who {
    Anybody,
    Nobody,
    Peers(Vec<PeerId>),
    Claim { name: String, value: String },
}

impl Who {
    /// `validator` is that of `--require-ticket`.
    pub(crate) fn resolve(&self, validator: Option<&Jwt>) -> Result<Audience, &'static str> {
        Ok(match self {
            Self::Anybody => Audience::anybody(),
            Self::Nobody => Audience::nobody(),
            Self::Peers(peers) => Audience::only(peers.clone()),
            Self::Claim { name, value } => {
                Audience::with_ticket(with_claim(validator, name, value)?)
            }
        })
    }

    /// Makes a collection admit only these peers.
    pub(crate) fn restrict(
        &self,
        config: CollectionConfig,
        validator: Option<&Jwt>,
    ) -> Result<CollectionConfig, &'static str> {
        Ok(match self.clone() {
            Self::Anybody => config,
            Self::Nobody => config.require(|_| false),
            Self::Peers(peers) => config.require(move |peer| peers.contains(&peer.id())),
            Self::Claim { name, value } => {
                config.require_ticket(with_claim(validator, &name, &value)?)
            }
        })
    }
}

pub(crate) fn who(text: &str) -> Result<Who, &'static str> {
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

/// Parses `--members`.
pub(crate) fn members(text: &str) -> Result<Who, &'static str> {
    let members = who(text).ok().filter(|who| !matches!(who, Who::Nobody));
    members.ok_or("expected anybody, peer ids, or claim:NAME=VALUE")
}

fn with_claim(validator: Option<&Jwt>, name: &str, value: &str) -> Result<Jwt, &'static str> {
    let validator = validator.ok_or("an audience with a claim needs --require-ticket")?;
    Ok(validator.clone().require_claim_text(name, value))
}
