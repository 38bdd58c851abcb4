//! Configures which peers may inspect a node, and the names that its reports show.

use std::{collections::BTreeSet, env, fmt, path::Path, str::FromStr, sync::Arc};

use mosaik_proto::{Digest, PeerId, tickets::TicketValidator};

use crate::{bootstrap::address_book::Books, shared::one_or_many::OneOrMany};

/// The environment variable that applies if the application does not call `with_inspection`.
const ENV_VAR: &str = "MOSAIK_INSPECTION";

/// Selects the peers that may request status reports from a node. Pass it to
/// [`with_inspection`](crate::NetworkBuilder::with_inspection).
///
/// It can be parsed from `anybody`, `nobody`, or a comma-separated list of peer ids.
#[derive(Clone)]
#[must_use]
pub struct Inspection {
    pub(super) audience: Audience,
    name: Option<String>,
    labels: Vec<String>,
    /// False if `MOSAIK_INSPECTION` has no effect on it.
    pub(crate) is_from_env: bool,
}

#[derive(Clone)]
pub(super) enum Audience {
    Nobody,
    /// Those who know the key, which the node has only once it runs with a runtime directory.
    Local(Option<Digest>),
    Anybody,
    Peers(BTreeSet<PeerId>),
    Ticket(Arc<dyn TicketValidator>),
}

/// The error returned when a string is not a valid [`Inspection`] setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `anybody`, `nobody`, or a comma-separated list of peer ids")]
pub struct ParseInspectionError;

impl Inspection {
    /// Allows the admitted peers that can read the node's private runtime directory, which are the
    /// processes of the same user on the same host. `MOSAIK_INSPECTION` is ignored.
    pub const fn local() -> Self {
        Self::of(Audience::Local(None))
    }

    /// Allows every peer that the node admits to inspect it.
    pub const fn anybody() -> Self {
        Self::of(Audience::Anybody)
    }

    /// Allows peers with a ticket that `validator` accepts. The ticket is checked on every request.
    pub fn with_ticket(validator: impl TicketValidator) -> Self {
        Self::of(Audience::Ticket(Arc::new(validator)))
    }

    /// Allows only the given peers to inspect the node.
    pub fn only<V>(peers: impl OneOrMany<PeerId, V>) -> Self {
        Self::of(Audience::Peers(peers.into_items().collect()))
    }

    /// Disables inspection, regardless of `MOSAIK_INSPECTION`.
    pub const fn nobody() -> Self {
        Self::of(Audience::Nobody)
    }

    /// Returns the validator for the tickets of inspecting peers, if there is one.
    pub(crate) const fn validator(&self) -> Option<&Arc<dyn TicketValidator>> {
        if let Audience::Ticket(validator) = &self.audience { Some(validator) } else { None }
    }

    /// Returns true if peers are selected by id or by ticket.
    pub(crate) const fn names_peers(&self) -> bool {
        matches!(self.audience, Audience::Peers(_) | Audience::Ticket(_))
    }

    /// INS-12: returns the name for the node's record, unless the operator has restricted inspection.
    pub(crate) fn public_name(&self) -> Option<&str> {
        let is_public = matches!(self.audience, Audience::Local(_) | Audience::Anybody);
        self.name.as_deref().filter(|_| is_public)
    }

    /// Sets the node's name in reports. The default is the name of the executable.
    ///
    /// With [`local`](Self::local) or [`anybody`](Self::anybody), every admitted peer learns this name,
    /// so that `mosaik members` can show it.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Adds names that viewers can show in place of ids, such as those of `id!`.
    ///
    /// Reports already contain the names of the network, tags, streams, functions and collections
    /// that were given as text. A group's secret grants access to the group, so list it only if viewers may
    /// know it.
    pub fn with_labels(mut self, texts: impl IntoIterator<Item: Into<String>>) -> Self {
        self.labels.extend(texts.into_iter().map(Into::into));
        self
    }

    /// Returns the default: the setting in `MOSAIK_INSPECTION`, or else [`local`](Self::local). An empty
    /// or invalid value disables inspection. Use it to name a node, and leave its access to the operator.
    pub fn from_env() -> Self {
        let Some(text) = env::var_os(ENV_VAR) else { return Self::local() };
        let setting = text.to_string_lossy().parse().unwrap_or_else(|error| {
            tracing::warn!("inspection is disabled because {ENV_VAR} is invalid: {error}");
            Self::nobody()
        });
        Self { is_from_env: true, ..setting }
    }

    /// Returns the setting of a node that starts. INS-10: for local inspection, it creates the key,
    /// which `books` then publish with the node's record.
    pub(crate) fn resolve(configured: Option<Self>, books: &mut Books) -> Self {
        let mut setting = configured.unwrap_or_else(Self::from_env);
        if let Audience::Local(key) = &mut setting.audience {
            *key = books.add_inspection_key();
        }
        setting
    }

    /// Returns false if the node requires a key, and this is not it.
    pub(super) fn accepts_key(&self, presented: Option<Digest>) -> bool {
        let Audience::Local(own) = self.audience else { return true };
        // This type compares in constant time.
        let comparable = |key: Digest| blake3::Hash::from_bytes(*key.as_bytes());
        own.zip(presented).is_some_and(|(own, presented)| comparable(own) == comparable(presented))
    }

    /// Returns the node's name and its labels.
    pub(super) fn names(&self) -> (String, Vec<String>) {
        let program = || Some(Path::new(&env::args_os().next()?).file_stem()?.to_str()?.to_owned());
        (self.name.clone().or_else(program).unwrap_or_default(), self.labels.clone())
    }

    const fn of(audience: Audience) -> Self {
        Self { audience, name: None, labels: Vec::new(), is_from_env: false }
    }
}

impl FromStr for Inspection {
    type Err = ParseInspectionError;

    fn from_str(text: &str) -> Result<Self, ParseInspectionError> {
        match text.trim_start_matches('\u{feff}').trim().to_lowercase().as_str() {
            "anybody" | "on" | "true" | "1" => Ok(Self::anybody()),
            "nobody" | "off" | "false" | "0" | "" => Ok(Self::nobody()),
            peers => {
                let peers = peers.split_terminator(',').map(str::parse).collect::<Result<_, _>>();
                peers.map(Audience::Peers).map(Self::of).map_err(|_| ParseInspectionError)
            }
        }
    }
}

impl fmt::Debug for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inspection").field("name", &self.name).finish_non_exhaustive()
    }
}
