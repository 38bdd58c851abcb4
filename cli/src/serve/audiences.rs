//! The options for the audiences: members, readers, writers, creators and administrators, and for
//! rights per name.

use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
};

use clap::Args;
use mosaik::{
    CollectionConfig, Network, PeerId,
    discovery::PeerInfo,
    inspect::Inspection,
    json::{Administration, AdministrationError, Api, Audience, internal::ignores_rights},
    tickets::Jwt,
};

use crate::input::{self, AudienceArg, audience};

/// The members without `--rights` that the log names.
const NAMED_MEMBERS: usize = 64;

#[derive(Args)]
#[command(next_help_heading = "Audiences")]
pub(super) struct Audiences {
    /// Who may be a member, and so has all data and a vote: peer ids, or claim:NAME=VALUE. Required
    /// if --readers, --writers or --creators is narrowed. Clients pass the same value
    #[arg(long, env = "MOSAIK_MEMBERS", value_name = "WHO", default_value = "anybody")]
    #[arg(value_parser = input::members)]
    members: AudienceArg,
    /// Who may read: anybody (that the member admits), nobody, a comma-separated list of peer ids, or
    /// claim:NAME=VALUE for the holders of a ticket with that claim
    #[arg(long, value_name = "WHO", default_value = "anybody", value_parser = audience)]
    readers: AudienceArg,
    /// Who may write
    #[arg(long, value_name = "WHO", default_value = "anybody", value_parser = audience)]
    writers: AudienceArg,
    /// Who may create and drop names [default: the writers]
    #[arg(long, value_name = "WHO", value_parser = audience)]
    creators: Option<AudienceArg>,
    /// Limit each client to the names in the claims `read` and `write` of its ticket. Needs
    /// --require-ticket and --members; set it on all members
    #[arg(long, env = "MOSAIK_RIGHTS")]
    rights: bool,
    /// Who may run groups, members, backup and remove-member with --remote: peer ids or
    /// claim:NAME=VALUE. A backup has all data [default: nobody]
    #[arg(long, visible_alias = "administrators", value_name = "WHO")]
    #[arg(value_parser = input::administrators)]
    admins: Option<AudienceArg>,
}

/// The audiences, with their validators.
pub(super) struct Resolved {
    pub(super) members: Audience,
    /// Admits only the members.
    pub(super) store: CollectionConfig,
    /// Admits the administrators, to whom a report reveals less than a backup. `None` if
    /// there is no setting for them.
    pub(super) inspection: Option<Inspection>,
    readers: Audience,
    writers: Audience,
    creators: Audience,
    rights: Option<Jwt>,
    administrators: Audience,
}

impl Audiences {
    pub(super) const fn limits_members(&self) -> bool {
        !matches!(self.members, AudienceArg::Anybody)
    }

    fn admins(&self) -> &AudienceArg {
        self.admins.as_ref().unwrap_or(&AudienceArg::Nobody)
    }

    /// Logs the audiences in effect, so that one that was left open can be seen.
    pub(super) fn log(&self) {
        tracing::info!(
            members = %self.members,
            readers = %self.readers,
            writers = %self.writers,
            creators = %self.creators.as_ref().unwrap_or(&self.writers),
            admins = %self.admins(),
            rights = self.rights,
            "the audiences of this member"
        );
    }

    /// Fails if the members are listed by id, and this node is not among them.
    pub(super) fn check_member(&self, node: PeerId) -> Result<(), String> {
        match &self.members {
            AudienceArg::Peers(peers) if !peers.contains(&node) => Err(format!(
                "--members does not list this member, whose id is {node}. Add it on all members and clients"
            )),
            _ => Ok(()),
        }
    }

    /// `validator` is that of `--require-ticket`.
    pub(super) fn resolve(&self, validator: Option<&Jwt>) -> Result<Resolved, &'static str> {
        let rights = self.rights.then(|| self.validator_of_rights(validator)).transpose()?;
        let store = CollectionConfig::default();
        let store = if self.rights { store.require(checks_rights()) } else { store };
        // The parser ignores an empty variable, which is a setting too.
        let has_admins = self.admins.is_some() || std::env::var_os("MOSAIK_SERVE_ADMINS").is_some();
        let resolved = Resolved {
            members: self.members.resolve(validator)?,
            store: self.members.restrict(store, validator)?,
            inspection: has_admins.then(|| self.admins().inspection(validator)).transpose()?,
            readers: self.readers.resolve(validator)?,
            writers: self.writers.resolve(validator)?,
            creators: self.creators.as_ref().unwrap_or(&self.writers).resolve(validator)?,
            rights,
            administrators: self.admins().resolve(validator)?,
        };
        let mut audiences = [&self.readers, &self.writers].into_iter().chain(&self.creators);
        if self.limits_members()
            || audiences.all(|audience| matches!(audience, AudienceArg::Anybody))
        {
            return Ok(resolved);
        }
        Err(
            "--readers, --writers and --creators need --members, because any other peer could become a \
             member and bypass them. Pass the ids of all members (`mosaik key id DIR`; for a new one, \
             `mosaik key generate DIR/key`), or claim:NAME=VALUE",
        )
    }

    fn validator_of_rights(&self, validator: Option<&Jwt>) -> Result<Jwt, &'static str> {
        let validator = validator
            .ok_or("--rights needs --require-ticket, with the key of the tickets' issuer")?;
        if self.limits_members() {
            return Ok(validator.clone());
        }
        Err("--rights needs --members, because any client could become a member and get all data. \
             Pass the ids of all members, or claim:NAME=VALUE")
    }
}

impl Resolved {
    pub(super) fn apply(&self, api: Api) -> Api {
        let api = self.rights.clone().into_iter().fold(api, Api::rights);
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

/// JSON-55: returns a predicate that refuses members without `--rights`. A client that is refused
/// tries all members, so one of them would void the rights.
fn checks_rights() -> impl Fn(&PeerInfo) -> bool + Send + Sync + 'static {
    let named = Mutex::new(BTreeSet::new());
    move |peer| {
        if !ignores_rights(peer) {
            return true;
        }
        let mut named = named.lock().unwrap_or_else(PoisonError::into_inner);
        if named.len() < NAMED_MEMBERS && named.insert(peer.id()) {
            tracing::warn!(
                peer = %peer.id(),
                "refused a member that does not check rights; upgrade it, and restart it with --rights"
            );
        }
        false
    }
}
