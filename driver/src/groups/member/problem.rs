//! Derives a problem description for operators from a group's status.

use std::fmt;

use mosaik_proto::{
    PeerId,
    groups::{Awaited, Blocked, Rejection, Status},
};

/// A member does not know which voters had a disk, and a restart brings back only those.
const AWAIT_OR_RECOVER: &str = "writes fail until they return. If they are permanently lost, run \
                                `mosaik recover` (`admin().recover`) on the member with the most \
                                up-to-date log";

/// A condition that needs an operator if it lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The group works without these voters.
    MissingVoters(Vec<PeerId>),
    /// Too few voters are reachable.
    NoQuorum {
        voters: usize,
        missing: Vec<PeerId>,
    },
    /// A member that cannot bootstrap the group has not found one that can.
    NoVoters,
    Blocked(Blocked),
}

impl Problem {
    pub(crate) fn of(status: &Status) -> Option<Self> {
        use Blocked::{Alone, CatchingUp, Leaving, Loading, NoLeader, NoQuorum};
        let (voters, missing) = (status.voters.len(), unreachable_voters(status));
        match &status.blocked {
            Some(Loading | Leaving) => None,
            Some(Alone) => (!status.can_vote).then_some(Self::NoVoters),
            None | Some(CatchingUp) => {
                (!missing.is_empty()).then_some(Self::MissingVoters(missing))
            }
            Some(NoQuorum { .. }) if !missing.is_empty() => {
                Some(Self::NoQuorum { voters, missing })
            }
            // Learners and readers report lost quorum as a missing leader.
            Some(NoLeader) if voters > 0 && 2 * missing.len() >= voters => {
                Some(Self::NoQuorum { voters, missing })
            }
            Some(blocked) => Some(Self::Blocked(blocked.clone())),
        }
    }

    pub(crate) const fn is_lost_quorum(&self) -> bool {
        matches!(self, Self::NoQuorum { .. } | Self::Blocked(Blocked::NeedsRecovery { .. }))
    }

    pub(crate) const fn is_wait_for_seeds(&self) -> bool {
        matches!(self, Self::Blocked(Blocked::AwaitingSeeds(_)))
    }

    /// Returns true if the group is unavailable, and not merely degraded or absent.
    pub(crate) const fn is_blocking(&self) -> bool {
        !matches!(self, Self::MissingVoters(_) | Self::NoVoters | Self::Blocked(Blocked::Deleted))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingVoters(missing) => write!(
                f,
                "voter unreachable: {}; restart it, start a replacement, or run `mosaik \
                 remove-member` (`admin().remove_member`)",
                list(missing)
            ),
            // A change of voters needs a majority of both sets, so a count of all would mislead.
            Self::NoQuorum { voters, missing } if 2 * missing.len() < *voters => write!(
                f,
                "no quorum: the group's membership is changing, which needs the unreachable voters {}; {AWAIT_OR_RECOVER}",
                list(missing)
            ),
            Self::NoQuorum { voters, missing } => write!(
                f,
                "no quorum: {} of {voters} voters reachable, missing {}; {AWAIT_OR_RECOVER}",
                voters - missing.len(),
                list(missing)
            ),
            Self::Blocked(Blocked::NoQuorum { linked, needed }) => write!(
                f,
                "no quorum: {linked} of the required {needed} voters reachable, and the others are missing; {AWAIT_OR_RECOVER}"
            ),
            Self::NoVoters => Rejection::NoMembers.fmt(f),
            Self::Blocked(blocked) => blocked.fmt(f),
        }
    }
}

/// Returns the rejection for a command that timed out without a leader.
pub(crate) const fn timeout_cause(status: &Status) -> Rejection {
    match &status.blocked {
        Some(Blocked::Refused { refusal, .. }) => Rejection::NotAdmitted(*refusal),
        Some(Blocked::Alone) if !status.can_vote => Rejection::NoMembers,
        Some(Blocked::NameTaken) => Rejection::NameTaken,
        Some(Blocked::AwaitingSeeds(_)) => Rejection::Awaiting(Awaited::Seeds),
        Some(Blocked::AwaitingStores { .. }) => Rejection::Awaiting(Awaited::Stores),
        Some(Blocked::AwaitingMembers(_)) => Rejection::Awaiting(Awaited::Members),
        Some(Blocked::AwaitingNetwork) => Rejection::Awaiting(Awaited::Network),
        Some(Blocked::OutsideZone) => Rejection::Awaiting(Awaited::Zone),
        Some(Blocked::AwaitingDht { .. }) => Rejection::Awaiting(Awaited::Dht),
        _ => Rejection::Offline,
    }
}

pub(crate) fn unreachable_voters(status: &Status) -> Vec<PeerId> {
    status.voters.iter().filter(|voter| !voter.linked).map(|voter| voter.replica.peer).collect()
}

/// Formats peers with their full ids, which `recover` and `remove_member` need.
pub(crate) fn list(peers: &[PeerId]) -> String {
    peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_quorum_shows_no_reachable_majority_and_advises_no_restart() {
        let missing = vec![PeerId::from_bytes([1; 32])];
        let text = |voters| Problem::NoQuorum { voters, missing: missing.clone() }.to_string();
        assert!(text(2).contains("1 of 2 voters reachable"));
        assert!(text(3).contains("is changing") && !text(3).contains("2 of 3"));
        let unnamed = Problem::Blocked(Blocked::NoQuorum { linked: 1, needed: 2 });
        assert!(!unnamed.to_string().contains("restart"));
    }
}
