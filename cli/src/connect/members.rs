//! The options that say which nodes a client trusts.

use std::{path::PathBuf, sync::OnceLock};

use clap::Args;
use mosaik::{
    json::{Audience, Client},
    tickets::Jwt,
};

use super::Guest;
use crate::{
    input::{self, AudienceArg},
    process::Fallible,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
#[group(id = "member_options")]
#[command(next_help_heading = "Connection")]
pub(crate) struct Members {
    /// Use only these nodes, as in `mosaik serve --members`: peer ids, claim:NAME=VALUE or anybody
    #[arg(long, env = "MOSAIK_MEMBERS", value_name = "WHO", value_parser = input::members)]
    members: Option<AudienceArg>,
    /// The key or JWKS that verifies the tickets of --members claim:NAME=VALUE
    #[arg(long, env = "MOSAIK_REQUIRE_TICKET", value_name = "FILE")]
    require_ticket: Option<PathBuf>,
    /// An audience (`aud`) that the tickets of those members may have, as in `mosaik serve`; may be repeated
    #[arg(long, env = "MOSAIK_AUDIENCE", value_name = "NAME")]
    audience: Vec<String>,
    /// The claim of their tickets that holds a member's id, as in `mosaik serve` [default: sub]
    #[arg(long, env = "MOSAIK_MEMBER_PEER_CLAIM", value_name = "NAME", value_parser = input::name)]
    #[arg(restriction = Empty::Refused)]
    peer_claim: Option<String>,
    /// The algorithm of their tickets; required for secrets and for keys in hex or base64
    #[arg(long, env = "MOSAIK_MEMBER_ALG", value_parser = input::algorithm)]
    #[arg(restriction = Empty::Refused)]
    alg: Option<String>,
    /// The members whose key came from a pipe, which a guest that rejoins cannot read again.
    #[arg(skip)]
    piped: OnceLock<Audience>,
}

impl Members {
    /// Returns the members, if they are named. The guest reloads the keys of their tickets.
    pub(crate) fn resolve(&self, guest: &Guest) -> Fallible<Option<Audience>> {
        let Some(members) = &self.members else { return Ok(None) };
        let (AudienceArg::Claim { .. }, Some(file)) = (members, &self.require_ticket) else {
            return Ok(Some(members.resolve(None)?));
        };
        if let Some(members) = self.piped.get() {
            return Ok(Some(members.clone()));
        }
        let (validator, key_file) = input::issuer(file, self.alg.as_deref())?;
        let validator = self.audience.iter().fold(validator, Jwt::allow_audience);
        let validator = self.peer_claim.iter().fold(validator, Jwt::peer_claim);
        let members = members.resolve(Some(&validator))?;
        if let Some(key_file) = key_file {
            guest.runtime.spawn(key_file.watch(&guest.network));
        } else {
            _ = self.piped.set(members.clone());
        }
        Ok(Some(members))
    }

    pub(crate) fn client(&self, guest: &Guest) -> Fallible<Client> {
        let members = self.resolve(guest)?;
        let client = Client::new(&guest.network).refusing_surrogates();
        Ok(members.into_iter().fold(client, Client::with_members))
    }
}
