//! The values that name a set of peers.

use std::fmt;

use mosaik::{CollectionConfig, PeerId, inspect::Inspection, json::Audience, tickets::Jwt};

use super::is_blank;
use crate::format;

const ONE_CLAIM: &str = "a claim cannot be combined with other claims or ids, so give all of these \
                         peers a common claim";

/// An [`Audience`] as the command line gives it, without the validator that a claim needs.
#[derive(Clone)]
pub(crate) enum AudienceArg {
    Anybody,
    Nobody,
    Peers(Vec<PeerId>),
    Claim { name: String, value: String },
}

impl AudienceArg {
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

    /// Lets only these peers inspect a node.
    pub(crate) fn inspection(&self, validator: Option<&Jwt>) -> Result<Inspection, &'static str> {
        Ok(match self {
            Self::Anybody => Inspection::anybody(),
            Self::Nobody => Inspection::nobody(),
            Self::Peers(peers) => Inspection::only(peers.clone()),
            Self::Claim { name, value } => {
                Inspection::with_ticket(with_claim(validator, name, value)?)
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

/// Prints the value as an option takes it.
impl fmt::Display for AudienceArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anybody => f.write_str("anybody"),
            Self::Nobody => f.write_str("nobody"),
            Self::Peers(peers) => {
                f.write_str(&Vec::from_iter(peers.iter().map(PeerId::to_string)).join(","))
            }
            Self::Claim { name, value } => {
                write!(f, "{}", format::printable(&format!("claim:{name}={value}")))
            }
        }
    }
}

pub(crate) fn audience(text: &str) -> Result<AudienceArg, String> {
    parse(text).map_err(|cause| {
        format!("{cause}; expected anybody, nobody, peer ids, or claim:NAME=VALUE")
    })
}

/// Parses `--members`.
pub(crate) fn members(text: &str) -> Result<AudienceArg, String> {
    let members = parse(text).and_then(|audience| match audience {
        AudienceArg::Nobody => Err("a cluster needs members".into()),
        audience => Ok(audience),
    });
    members.map_err(|cause| format!("{cause}; expected anybody, peer ids, or claim:NAME=VALUE"))
}

/// Parses `--admins`.
pub(crate) fn administrators(text: &str) -> Result<AudienceArg, String> {
    let named = parse(text).and_then(|audience| match audience {
        AudienceArg::Anybody => Err("administrators must be named".into()),
        audience => Ok(audience),
    });
    named.map_err(|cause| format!("{cause}; expected nobody, peer ids, or claim:NAME=VALUE"))
}

fn parse(text: &str) -> Result<AudienceArg, String> {
    let text = text.trim_matches(is_blank);
    match (text, text.strip_prefix("claim:")) {
        (_, Some(text)) => claim(text),
        ("", _) => Err("the value is empty".into()),
        ("anybody", _) => Ok(AudienceArg::Anybody),
        ("nobody", _) => Ok(AudienceArg::Nobody),
        _ => peers(text),
    }
}

fn claim(text: &str) -> Result<AudienceArg, String> {
    let parts = text.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let (name, value) = parts.ok_or("the claim lacks its name or value")?;
    // A value may contain commas and spaces, as in `CN=ops,O=shop`, but not a further audience.
    let is_audience = |word: &str| word.starts_with("claim:") || word.parse::<PeerId>().is_ok();
    let repeats_name = value.contains(&format!(",{name}="));
    if repeats_name || value.split(|c| c == ',' || is_blank(c)).skip(1).any(is_audience) {
        return Err(ONE_CLAIM.into());
    }
    Ok(AudienceArg::Claim { name: name.into(), value: value.into() })
}

/// Parses ids that are separated by commas or white space, as in the output of `cat *.id`.
fn peers(text: &str) -> Result<AudienceArg, String> {
    let mut peers = Vec::new();
    for item in text.split(',').map(|item| item.trim_matches(is_blank)) {
        if item.is_empty() {
            return Err("the list has an empty item".into());
        }
        for word in item.split(is_blank).filter(|word| !word.is_empty()) {
            if word.starts_with("claim:") {
                return Err(ONE_CLAIM.into());
            }
            peers.push(word.parse().map_err(|_| format!("{word:?} is not a peer id"))?);
        }
    }
    Ok(AudienceArg::Peers(peers))
}

fn with_claim(validator: Option<&Jwt>, name: &str, value: &str) -> Result<Jwt, &'static str> {
    let validator = validator.ok_or("an audience with a claim needs --require-ticket")?;
    Ok(validator.clone().require_claim_text(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audience_is_one_claim_or_a_list_of_ids() {
        let [a, b] = [(); 2].map(|()| mosaik::SecretKey::generate().public());
        for list in [format!("{a}, {b}"), format!("\u{feff}{a}\r\n\u{feff}{b}\r\n")] {
            assert_eq!(audience(&list).unwrap().to_string(), format!("{a},{b}"));
        }
        for claim in ["claim:sub=CN=ops,O=shop".into(), format!("claim:sub={a}")] {
            assert_eq!(audience(&claim).unwrap().to_string(), claim);
        }
        for (text, cause) in [
            ("claim:role=a,claim:role=b".into(), ONE_CLAIM),
            ("claim:role=a\nclaim:team=b".into(), ONE_CLAIM),
            ("claim:role=a,role=b".into(), ONE_CLAIM),
            (format!("claim:role=a,{a}"), ONE_CLAIM),
            (format!("{a},claim:role=a"), ONE_CLAIM),
            (format!("{a},,{b}"), "empty item"),
            (format!("{a},app.id"), "\"app.id\" is not a peer id"),
        ] {
            assert!(audience(&text).is_err_and(|error| error.contains(cause)), "{text}");
        }
    }
}
