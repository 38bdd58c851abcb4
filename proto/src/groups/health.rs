//! The status of a group, as handles see it: its members, its health.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::fmt::Write as _;

use super::{Cursor, Index, InvalidTiming, MissingSeeds, SetAside, StoreFault};
use crate::{
    ids::PeerId,
    raft::{Lag, Lineage, Role, Seat, Term},
};

/// A member, as the status shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's seat.
    pub seat: Seat,
    /// True if the member can be reached, or is this node.
    pub linked: bool,
    /// The member's progress; known to the leader only.
    pub lag: Option<Lag>,
}

/// The status of a group, as one member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role of this member.
    pub role: Role,
    /// True if this member may vote and lead.
    pub can_vote: bool,
    /// The term.
    pub term: Term,
    /// The leader, if one is known.
    pub leader: Option<PeerId>,
    /// This member's seat.
    pub seat: Option<Seat>,
    /// The lineage that this member takes part in.
    pub lineage: Option<Lineage>,
    /// The lineage that this one was made from, by [`Input::Recover`](super::Input::Recover) or
    /// from a copy in memory, and the last command that came from it. A member that joined or
    /// started behind the entry that says so does not know.
    pub forked_from: Option<(Lineage, Index)>,
    /// The voters in force.
    pub voters: Vec<Member>,
    /// Members that copy the log; known to the leader only.
    pub learners: Vec<Member>,
    /// The members that this one is bonded with.
    pub bonds: BTreeSet<PeerId>,
    /// The end of the log.
    pub log: Cursor,
    /// The last command known to be committed.
    pub committed: Index,
    /// The last command that survives a crash of this member.
    pub durable: Index,
    /// True if writes and linearizable reads work here, as far as this member knows.
    pub online: bool,
    /// The reason, if this member is not online.
    pub blocked: Option<Blocked>,
    /// How many voters may crash without a stop.
    pub tolerates: usize,
}

/// Why a group is not online at a member, and what helps.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Blocked {
    /// The store is being opened.
    #[error("the store is being opened")]
    Loading,
    /// Another process has the directory that this member's log is in: this one takes part when it is free.
    #[error("{0}")]
    InUse(String),
    /// The group was closed when it was opened, because this node has no room for it.
    #[error(
        "this node has no room for another group: it is in {} already, or its discovery entry is full; close \
         some groups or streams, or combine collections in a Store",
        crate::limits::GROUPS
    )]
    TooManyGroups,
    /// No other member was met: a group is founded when the bootstrap delay is over.
    #[error("nobody else was met yet")]
    Alone,
    /// No leader is known; an election is under way or due.
    #[error("no leader is known")]
    NoLeader,
    /// Too few voters are linked; or, before the first command, too few of the members that were met.
    #[error(
        "no quorum: {linked} of the required {needed} voters reachable; restart the others or, if they are \
         permanently lost, call `recover` on the member with the most up-to-date log"
    )]
    NoQuorum {
        /// The members that are linked, this one included.
        linked: usize,
        /// The members that have to be linked.
        needed: usize,
    },
    /// The log or a snapshot is being fetched.
    #[error("catching up")]
    CatchingUp,
    /// The others have the beginning of the history as a snapshot only, which this member does not take. It
    /// is tried again now and then.
    #[error(
        "this member cannot catch up: the others keep the beginning of the history as a snapshot only, and \
         {0}; start it with a program that can restore the snapshot (`SnapshotSync`), or mend what is wrong"
    )]
    Snapshot(String),
    /// Founders are missing; commands are refused.
    #[error("not all founders are there")]
    Founders,
    /// Another lineage is established too: an operator must name the one that stays.
    #[error(
        "another history {0} of this group exists: call yield_to on the leader of the one to give up"
    )]
    Conflict(Lineage),
    /// Another lineage is established too, and neither stops, because this member does not know how.
    #[error(
        "another history {lineage} of this group exists, and both go on while {by} runs a version that \
         cannot end that: update it, or call yield_to on the leader of the one to give up"
    )]
    Undecided {
        /// The other lineage.
        lineage: Lineage,
        /// The member that has to be updated.
        by: PeerId,
    },
    /// Another lineage goes on, and this one takes no commands; both keep what they have.
    #[error(
        "another history {0} of this group goes on, and this one takes no commands: call yield_to on its \
         leader to give it up, or recover to have it go on instead"
    )]
    Stopped(Lineage),
    /// Too many voters lost their stores for anybody to be elected: an operator must call `recover`.
    #[error(
        "a majority of the voters lost their stores: call recover on the most advanced survivor"
    )]
    NeedsRecovery {
        /// Voters that are there under none of their listed seats: the ones to call gone.
        lost: Vec<PeerId>,
    },
    /// This member had, copies or met a history of its group that nobody leads now, and begins no other:
    /// a member that has it must start, or an operator calls `recover` here.
    #[error("{}", describe(aside.as_ref(), *has, linked))]
    HistoryAway {
        /// This member's store, if it could not be used.
        aside: Option<SetAside>,
        /// Commands in the copy that is here.
        has: Index,
        /// Members that are linked, none of which holds the history.
        linked: Vec<PeerId>,
    },
    /// The machine failed, or its state is not that of the others, or its history was lost and it cannot
    /// begin anew: join again.
    #[error("the state machine serves no reads any more: {0}")]
    Fenced(String),
    /// The store cannot be used at present. It is tried again until it can; if this stays so, mend what is
    /// wrong. One that could not be opened so far rejects commands with
    /// [`Rejection::StoreFailed`](super::Rejection::StoreFailed), and linearizable reads fail.
    #[error("{0}; this member goes on when that is mended")]
    StoreFailed(StoreFault),
    /// The group is being left.
    #[error("the group is being left")]
    Leaving,
    /// This member was joined with a timing that cannot work, and takes no part: join again with another.
    #[error("this member takes no part, because its timing cannot work: {0}")]
    Timing(InvalidTiming),
    /// The group does not bootstrap before the node has reached its configured seeds.
    #[error(
        "waiting for seeds before bootstrapping: {} reached, {} required, missing {}; start them, or allow \
         starting alone with `with_solo_bootstrap(true)`",
        .0.reached, .0.needed, .0.missing.join(", ")
    )]
    AwaitingSeeds(MissingSeeds),
    /// The group does not bootstrap while peers that advertised it have not responded: they may have its data.
    #[error(
        "waiting for known members before bootstrapping: {}; if they are permanently gone, call `recover` \
         to start without their data",
        list(.0)
    )]
    AwaitingMembers(Vec<PeerId>),
}

fn list(peers: &[PeerId]) -> String {
    peers.iter().map(|peer| format!("{peer}")).collect::<Vec<_>>().join(", ")
}

/// Says in words what is missing, and what helps.
fn describe(aside: Option<&SetAside>, has: Index, linked: &[PeerId]) -> String {
    let mut text = match aside {
        Some(SetAside { files, reached }) => {
            let reached = reached.map_or("an unknown place".into(), |reached| format!("{reached}"));
            let place = if files.is_empty() { "beside it" } else { files };
            format!(
                "this member's store could not be used; it had commands up to {reached}, and what is left of \
                 its files is kept: {place}"
            )
        }
        None => {
            String::from("the group exists, but this member is not a voter and cannot reach one")
        }
    };
    if has > Index(0) {
        let _ = write!(text, "; its log ends at index {has}");
    }
    let names: Vec<String> = linked.iter().map(|peer| format!("{peer}")).collect();
    if names.is_empty() {
        text.push_str("; no member is connected");
    } else {
        let _ = write!(text, "; connected non-voters: {}", names.join(", "));
    }
    text.push_str(". Start a voter, or call recover to continue with the data on this member");
    text
}
