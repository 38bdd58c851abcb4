//! The peers that may inspect a node, and the names under which it appears.

use std::{collections::BTreeSet, env, fmt, path::Path, str::FromStr, sync::Arc};

use mosaik_proto::{PeerId, tickets::TicketValidator};

use crate::one_or_many::OneOrMany;

/// The variable that decides for programs that say nothing.
const VARIABLE: &str = "MOSAIK_INSPECTION";

/// The peers that get reports of a node: what [`with_inspection`](crate::NetworkBuilder::with_inspection) takes.
///
/// Parses from `anybody`, `nobody`, or peer ids with commas between them.
#[derive(Clone)]
#[must_use]
pub struct Inspection {
    pub(super) audience: Audience,
    name: Option<String>,
    labels: Vec<String>,
}

#[derive(Clone)]
pub(super) enum Audience {
    Nobody,
    Anybody,
    Peers(BTreeSet<PeerId>),
    Ticket(Arc<dyn TicketValidator>),
}

/// The text does not say who may inspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `anybody`, `nobody`, or peer ids with commas between them")]
pub struct ParseInspectionError;

impl Inspection {
    /// Reports go to every peer that the node admits.
    pub const fn anybody() -> Self {
        Self::of(Audience::Anybody)
    }

    /// Reports go to peers with a ticket that this validator accepts; it is asked for each report.
    pub fn with_ticket(validator: impl TicketValidator) -> Self {
        Self::of(Audience::Ticket(Arc::new(validator)))
    }

    /// Reports go to these peers.
    pub fn only<V>(peers: impl OneOrMany<PeerId, V>) -> Self {
        Self::of(Audience::Peers(peers.into_items().collect()))
    }

    /// No reports leave the node, whatever the environment says.
    pub const fn nobody() -> Self {
        Self::of(Audience::Nobody)
    }

    /// The name of the node in reports. Default: that of the program.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Names for tags, and for anything that the program opens by id. Reports already have the names that the
    /// network, streams, functions and collections were declared with. The secret of a group is its key: list it
    /// only if viewers may know it.
    pub fn with_labels(mut self, texts: impl IntoIterator<Item: Into<String>>) -> Self {
        self.labels.extend(texts.into_iter().map(Into::into));
        self
    }

    /// The setting of the environment.
    pub(crate) fn from_env() -> Self {
        let text = env::var_os(VARIABLE).unwrap_or_default();
        text.to_string_lossy().parse().unwrap_or_else(|error| {
            tracing::warn!(
                "nobody may inspect this node, because {VARIABLE} is not understood: {error}"
            );
            Self::nobody()
        })
    }

    /// The name of the node, and its labels.
    pub(super) fn names(&self) -> (String, Vec<String>) {
        let program = || Some(Path::new(&env::args_os().next()?).file_stem()?.to_str()?.to_owned());
        (self.name.clone().or_else(program).unwrap_or_default(), self.labels.clone())
    }

    const fn of(audience: Audience) -> Self {
        Self { audience, name: None, labels: Vec::new() }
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
