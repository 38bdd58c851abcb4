//! The status of a group as reported to applications: its members and its health.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::fmt::Write as _;

use super::{Cursor, Index, InvalidTiming, MissingSeeds, SetAside, StoreFault};
use crate::{
    ids::PeerId,
    raft::{Lag, Lineage, ReplicaId, Role, Term},
    support::{address::TCP_PREFIX, refusals::Refusal},
};

/// One member in a group's [`Status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's replica id.
    pub replica: ReplicaId,
    /// True if the member can be reached, or is this node.
    pub linked: bool,
    /// The member's replication progress. Only the leader knows it.
    pub lag: Option<Lag>,
}

/// The status of a group, as one member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role of this member.
    pub role: Role,
    /// True if this member may vote and lead.
    pub can_vote: bool,
    /// The current Raft term.
    pub term: Term,
    /// The leader, if one is known.
    pub leader: Option<PeerId>,
    /// This member's replica id.
    pub replica: Option<ReplicaId>,
    /// The lineage (cluster id) that this member belongs to.
    pub lineage: Option<Lineage>,
    /// The parent lineage and the index of its last inherited command, if this lineage was forked
    /// by [`Input::Recover`](super::Input::Recover) or by an automatic recovery. `None` on a
    /// member that joined or restarted from a snapshot after the fork.
    pub forked_from: Option<(Lineage, Index)>,
    /// The current voters.
    pub voters: Vec<Member>,
    /// The non-voting members that replicate the log. Only the leader knows them.
    pub learners: Vec<Member>,
    /// The members that this one is connected to and has authenticated.
    pub bonds: BTreeSet<PeerId>,
    /// The term and index of the last command in the log.
    pub log: Cursor,
    /// The last command known to be committed.
    pub committed: Index,
    /// The last command that survives a crash of this member.
    pub durable: Index,
    /// True if this member has a leader, its storage works, and it has applied every write that was
    /// acknowledged before it joined or, with default timing, more than 10 s ago.
    pub online: bool,
    /// The reason, if this member is not online.
    pub blocked: Option<Blocked>,
    /// How many more voters can fail before the quorum is lost, counting only those that are
    /// connected and have not reported a fault. It may take 10 s to show a failure.
    pub tolerates: usize,
}

/// The reason why a group is unavailable on this member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Blocked {
    /// The member's storage is being opened.
    #[error("storage is being opened")]
    Loading,
    /// Another process holds the lock on this member's data directory. The member starts once it is
    /// released.
    #[error("{0}")]
    InUse(String),
    /// The group was closed immediately because this node has reached its limit of groups.
    #[error(
        "this node has no room for another group: it has reached the limit of {} groups, or its \
         peer record is full; close some groups or streams, or combine collections in a Store",
        crate::limits::GROUPS
    )]
    TooManyGroups,
    /// No other member has been discovered, or only non-voters that have no leader either. A member
    /// that may vote bootstraps the group after the bootstrap delay.
    #[error(
        "no other voting member has been discovered yet; if one is running, check the name or key \
         and the types against `mosaik top`"
    )]
    Alone,
    /// No leader is known. An election is in progress or about to start.
    #[error(
        "no leader is known; if that lasts, the status of the voters says why. If most voters are \
         lost, run `mosaik recover` on a member with data"
    )]
    NoLeader,
    /// Too few voters are reachable. Before the first command, all known members count as voters.
    #[error(
        "no quorum: {linked} of the required {needed} voters reachable; reconnect the others, or restart \
         those that have a data directory. If they are permanently lost, run \
         `mosaik recover` (or call `recover`) on the member with the most up-to-date log"
    )]
    NoQuorum {
        /// The number of reachable members, including this one.
        linked: usize,
        /// The number of members required for a quorum.
        needed: usize,
    },
    /// The log or a snapshot is being fetched.
    #[error("catching up with the leader")]
    CatchingUp,
    /// The member had caught up, but its link or its state machine is slower than the writes.
    #[error(
        "this member is more than {:?} behind the leader, so its local reads are stale; check its \
         network and processor, and the speed of the state machine",
        crate::limits::LAG
    )]
    Lagging,
    /// A write to this member's storage has been pending for too long. The member resumes when the
    /// write completes.
    #[error(
        "a write to this member's disk has been pending for more than {:?}; check the disk: this \
         member resumes once the write completes",
        crate::limits::STORE_STALL
    )]
    StoreStalled,
    /// The node's event loop has not run for seconds, or no quorum has confirmed this member's state
    /// since it resumed. Only drivers report this.
    #[error(
        "this node's event loop was stalled, so its state may be outdated; keep the node's runtime \
         running, and move blocking or long work to other threads"
    )]
    LoopStalled,
    /// The other members have compacted their logs, and this member cannot restore their snapshot.
    /// It retries periodically.
    #[error(
        "this member cannot catch up: the other members have compacted their logs into a \
         snapshot, and {0}; fix that, or use a state machine that can restore snapshots \
         (`SnapshotSync`)"
    )]
    Snapshot(String),
    /// The required initial members have not all joined, so commands are refused.
    #[doc(alias = "initial members")]
    #[error("waiting for all initial members (founders) to join")]
    Founders,
    /// Split brain: another established lineage exists. An operator must choose which one to
    /// discard.
    #[doc(alias = "split brain")]
    #[error(
        "split brain: this group has a second cluster, with lineage {0}; check which has the data to \
         keep, and run `mosaik yield` (or call `yield_to`) on the leader of the cluster to discard, \
         with the lineage to keep as `--to`"
    )]
    Conflict(Lineage),
    /// Split brain: the given lineage won, and this one is read-only. Both keep their data.
    #[error(
        "split brain: this replica is read-only because the cluster with lineage {0} won; check \
         which side has the data to keep. On this side's leader, run `mosaik recover --group NAME` (or \
         call `recover`) to make this side win, or `mosaik yield` (or call `yield_to`) to discard this \
         side's writes"
    )]
    Stopped(Lineage),
    /// Too many voters lost their storage, or ended without any, to elect a leader. An operator must
    /// call `recover`, unless the group is a diskless lock, singleton or lossy cache.
    #[error(
        "no quorum: a majority of the voters lost their storage, or ended without any: {}. To continue \
         without the writes that only they had, run `mosaik recover` (or call `recover`) on the member \
         with the most up-to-date log. Only a diskless lock, singleton or lossy cache resumes by itself",
        list(lost)
    )]
    NeedsRecovery {
        /// The voters to pass to `recover` as lost: none of their listed replica ids is connected.
        lost: Vec<PeerId>,
    },
    /// The group is known to exist, but no voter is reachable, so this member does not bootstrap a
    /// new cluster. Start a voter, or call `recover` on this member.
    #[error("{}", describe(aside.as_ref(), *has, linked))]
    HistoryAway {
        /// This member's quarantined storage, if any.
        aside: Option<SetAside>,
        /// The index of the last command in the local log.
        has: Index,
        /// The connected members, none of which is a voter.
        linked: Vec<PeerId>,
    },
    /// The state machine failed, diverged from the other replicas, or cannot be reset after its log
    /// was discarded. Rejoin the group. A handle that was refused when it was opened has this cause too.
    #[error("the state machine has stopped serving requests: {0}")]
    Fenced(String),
    /// Storage is currently unusable and is retried until it works. If it has never been opened,
    /// commands fail with [`Rejection::StoreFailed`](super::Rejection::StoreFailed), and
    /// linearizable reads fail too.
    #[error("{0}; this member resumes once that is fixed")]
    StoreFailed(StoreFault),
    /// The group, or this collection of a store, was deleted.
    #[error("the group or collection was deleted; open it again to start an empty one")]
    Deleted,
    /// A peer has deleted the group, but this replica has later writes: the voters were reverted to
    /// copies from before the deletion. It keeps its files and does not lead. Call `recover`.
    #[error(
        "this group was deleted on peer {peer}, but this replica has writes that the deletion never \
         saw, so it has stopped and keeps its files; to continue with this data, run `mosaik recover \
         --group NAME` (or call `recover`) on the member with the most up-to-date log. To discard it, \
         delete the group after that"
    )]
    #[non_exhaustive]
    DeletedElsewhere {
        /// The peer that has reported the deletion.
        peer: PeerId,
    },
    /// This member is leaving the group.
    #[error("this member is leaving the group")]
    Leaving,
    /// This member's timing configuration is invalid, so it stays offline. Rejoin with a valid one.
    #[error("this member is offline because its timing is invalid: {0}")]
    Timing(InvalidTiming),
    /// The group does not bootstrap before the node has reached its configured seeds.
    #[error(
        "waiting for seeds before bootstrapping: {} reached, at least {} required, missing {}; start them, \
         or check their addresses and that {} traffic reaches them. A new network needs every seed, and a \
         founded one a majority that remembers it. If a seed is permanently gone, remove it from the \
         list, or run `mosaik recover --group NAME` (or call `recover`) to start without its data",
        .0.reached, .0.needed, .0.missing.join(", "), transports(&.0.missing)
    )]
    AwaitingSeeds(MissingSeeds),
    /// The group does not bootstrap while peers that advertised it, or processes of this host, have not
    /// responded: they may have its data.
    #[error(
        "waiting for known members before bootstrapping: {}; resume or end those that are suspended \
         processes of this host, and for others `mosaik why NAME` shows why they have not joined. Only if they are permanently gone, run `mosaik recover --group \
         NAME` (or call `recover`) to start without their data",
        list(.0)
    )]
    AwaitingMembers(Vec<PeerId>),
    /// This member was started from a copy of its storage, which may lack acknowledged writes. It
    /// votes only once it has caught up with a leader, or all voters are connected.
    #[error(
        "this member was started from a copy of its data directory, and does not vote until it has \
         caught up with a leader or these voters are connected: {}; start them or, if they are \
         permanently lost, run `mosaik recover`, which loses the writes that only they have",
        list(missing)
    )]
    #[non_exhaustive]
    Copied {
        /// The voters that are not connected.
        missing: Vec<PeerId>,
    },
    /// The group accepts no first write while peers that may have it on their disks have not opened it.
    #[error("{}", awaiting_stores(peers, departed, *timeout))]
    #[non_exhaustive]
    AwaitingStores {
        /// The peers that advertise a store, and have not joined.
        peers: Vec<PeerId>,
        /// The short ids of those that had one, and are down or cut off.
        departed: Vec<String>,
        /// `None` if a store is known to be this group's. Otherwise the wait ends after `dead_voter_timeout`.
        timeout: Option<core::time::Duration>,
    },
    /// This node may meet other hosts, and has neither seeds nor a fixed port. It joins a group that
    /// exists, but starts one only with founders.
    #[error("{}", super::Rejection::UnstatedFounders)]
    UnstatedFounders,
    /// This collection is new, and a node has data of other types under its name. It is created once
    /// no node has.
    #[error("{}", super::Rejection::NameTaken)]
    NameTaken,
    /// A seed or member that this member needs is running, but one of the two nodes refuses the
    /// other, for example because of its secret or ticket. The member resumes once that is fixed.
    #[error("cannot connect to peer {peer}: {}", refusal.advise())]
    Refused {
        /// The peer, or the first of several.
        peer: PeerId,
        /// The side that refused, and its reason.
        refusal: Refusal,
    },
    /// This node has no valid ticket for the group's zone, or has only just got one. Its peers may be
    /// hiding the group from it, so it does not bootstrap.
    #[error(
        "waiting to enter the group's zone before bootstrapping, because its members hide the group \
         from other nodes; give this node a valid ticket for the zone"
    )]
    OutsideZone,
    /// This node was told that its network exists, but neither it nor any peer has data, or this group
    /// is known to have had some. It does not start empty, because the voters may be down or cut off.
    #[error(
        "waiting for the existing network (`--existing`, `with_existing_network`): no voter with data \
         is reachable; start or reconnect one. Only if the network is new or all \
         data is lost, run `mosaik recover --group NAME` (or call `recover`) on one member to start empty"
    )]
    AwaitingNetwork,
    /// This member has no leader, and does not follow the one that it can reach, because that may lack
    /// its writes. It keeps its replica until its own cluster returns, or an operator calls `yield_to`.
    #[error(
        "this replica may have writes that the running cluster {lineage} lacks, so it does not join \
         it; reconnect it to its own voters, or run `mosaik yield` (or call `yield_to`) on this member \
         to discard it"
    )]
    #[non_exhaustive]
    OtherCluster {
        /// The lineage of that leader. It is this member's own if the leader runs from an older copy.
        lineage: Lineage,
    },
    /// The group's data does not fit in this member's memory. The member keeps its replica, and
    /// catches up once the data fits. Its writes that store a value fail with
    /// [`Rejection::MemoryFull`](super::Rejection::MemoryFull), and linearizable reads fail too.
    #[error(
        "this member is behind for lack of memory, so its local reads are stale; raise its memory \
         limit, give it a data directory if it has none, or let other members work off jobs or remove \
         entries. It then catches up by itself"
    )]
    MemoryFull,
    /// The group does not bootstrap while the node's DHT has never answered.
    #[error(
        "waiting up to {timeout:?} for the DHT to list a peer or confirm that there is none; if that \
         takes over 30 s, check that UDP traffic reaches its bootstrap nodes, or the group then \
         starts empty"
    )]
    #[non_exhaustive]
    AwaitingDht {
        /// How long after the node's start the wait ends: `dead_voter_timeout`.
        timeout: core::time::Duration,
    },
}

fn list(peers: &[PeerId]) -> String {
    peers.iter().map(|peer| format!("{peer}")).collect::<Vec<_>>().join(", ")
}

/// Formats the message of [`Blocked::AwaitingStores`].
fn awaiting_stores(
    peers: &[PeerId],
    departed: &[String],
    timeout: Option<core::time::Duration>,
) -> String {
    let present = peers.iter().map(|peer| format!("{peer}"));
    let absent = departed.iter().map(|peer| format!("{peer} (down or cut off)"));
    let holders = present.chain(absent).collect::<Vec<_>>().join(", ");
    match timeout {
        None => format!(
            "waiting for nodes that have this group's data on disk: {holders}; start or reconnect \
             them, and open it there. Only if that data is lost, run `mosaik recover --group NAME` (or \
             call `recover`) on one member to start empty. If it is unwanted, run `mosaik forget` on \
             its node"
        ),
        Some(timeout) => format!(
            "waiting up to {timeout:?} for nodes that may have this group's data on disk: {holders}; \
             open it there, or the group then starts empty, and becomes read-only if that data \
             returns. A node that only lacks its ticket for the zone can be awaited for longer. \
             `mosaik recover --group NAME` (or `recover`) ends the wait"
        ),
    }
}

/// Names the transports over which these seeds are dialled.
fn transports(seeds: &[String]) -> &'static str {
    match seeds.iter().filter(|seed| seed.contains(TCP_PREFIX)).count() {
        0 => "UDP",
        count if count == seeds.len() => "TCP",
        _ => "UDP or, for `tcp://`, TCP",
    }
}

/// Formats the message of [`OperatorError::NotRedundant`](super::OperatorError::NotRedundant).
pub(super) fn not_redundant(voters: usize, missing: &[PeerId]) -> String {
    if !missing.is_empty() {
        format!(
            "not redundant: no stored response from {} of {voters} voters: {}; run `mosaik groups` \
             there to see why",
            missing.len(),
            list(missing)
        )
    } else if voters < 3 {
        format!("not redundant: that takes three voters, and there are {voters}")
    } else {
        "not redundant: this member is offline, or the voters are changing or are not yet \
         spread over the failure domains"
            .into()
    }
}

/// Formats the message of [`OperatorError::NotOpen`](super::OperatorError::NotOpen).
pub(super) fn not_open(group: &str, peers: &[PeerId]) -> String {
    format!(
        "{group} is not open on nodes that may have it on disk as a closed store: {}; nothing \
         changed: open it there too, and retry",
        list(peers)
    )
}

/// Formats the message of [`Blocked::HistoryAway`].
fn describe(aside: Option<&SetAside>, has: Index, linked: &[PeerId]) -> String {
    let mut text = match aside {
        Some(SetAside { files, reached }) => {
            let reached = reached.map_or("unknown".into(), |reached| format!("{reached}"));
            let place = if files.is_empty() { "next to the new storage" } else { files };
            format!(
                "this member's storage was unusable (last known index: {reached}), and its files \
                 were kept: {place}"
            )
        }
        None => {
            String::from("the group exists, but this member is not a voter and cannot reach one")
        }
    };
    if has > Index(0) {
        let _ = write!(text, "; its log ends at index {has}");
    }
    if linked.is_empty() {
        text.push_str("; no member is connected");
    } else {
        let _ = write!(text, "; connected non-voters: {}", list(linked));
    }
    let is_bystander = aside.is_none() && has == Index::ZERO && !linked.is_empty();
    text.push_str(
        ". Start a voter. Only if all are permanently lost, run `mosaik recover --group NAME` (or call \
         `recover`) ",
    );
    text.push_str(if is_bystander {
        "on the member with the most up-to-date log"
    } else {
        "to continue with the data on this member"
    });
    text
}
