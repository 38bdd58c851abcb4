//! The replicated session table, which records how far each client's commands have been applied.
//!
//! Every member updates its table only from log entries, in order, so all tables are equal at the
//! same log index. The table is part of every snapshot.

use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::sequence_ranges::{SequenceRange, SequenceRanges};
use crate::{
    groups::{
        Cursor, Index,
        split_brain::{SplitBrainState, Weight},
    },
    ids::PeerId,
    limits,
    raft::{Lineage, LogIndex, Origin, Position, Snapshot, Term},
    support::sorted::SortedMap,
    wire,
};

/// The deduplication state of one client in one lineage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    peer: PeerId,
    nonce: u64,
    /// The next expected sequence number.
    next: u64,
    /// The log index of the last entry that used the session.
    used: LogIndex,
    /// The command indexes of the last [`limits::SESSION_WINDOW`] sequence numbers.
    ranges: SequenceRanges,
}

/// The session table, plus the other state that snapshots must preserve. See the module
/// documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct Sessions {
    table: SortedMap<u64, Session>,
    /// The split-brain state (GRP-14).
    pub(super) split_brain: SplitBrainState,
    /// The last command that was dispatched (GRP-175).
    pub(super) last_command: Cursor,
}

impl Session {
    /// GRP-31: returns true if the session has been idle for so long that it has expired at log
    /// index `at`.
    const fn is_over(&self, at: LogIndex) -> bool {
        at.0.saturating_sub(self.used.0) > limits::SESSION_IDLE
    }
}

impl Sessions {
    /// GRP-30: opens a session for the entry at `at`, evicting the least recently used one if a
    /// limit is reached.
    pub(super) fn open(&mut self, at: LogIndex, peer: PeerId, nonce: u64) {
        self.table.retain(|_, session| !session.is_over(at));
        let of_peer = self.table.values().filter(|session| session.peer == peer).count();
        if of_peer >= limits::SESSIONS_PER_PEER {
            self.drop_oldest(|session| session.peer == peer);
        } else if self.table.len() >= limits::SESSIONS {
            self.drop_oldest(|_| true);
        }
        let session = Session { peer, nonce, next: 0, used: at, ranges: SequenceRanges::default() };
        self.table.insert(at.0, session);
    }

    fn drop_oldest(&mut self, among: impl Fn(&Session) -> bool) {
        let candidates = self.table.iter().filter(|(_, session)| among(session));
        if let Some((&id, _)) = candidates.min_by_key(|(id, session)| (session.used, **id)) {
            self.table.remove(&id);
        }
    }

    /// Consumes `count` sequence numbers of a session, for commands at log index `first` and
    /// command index `index`, or for a skip entry. Returns false if the commands must not be
    /// applied: the session is unknown (GRP-30), or the numbers are out of order, which a correct
    /// leader prevents.
    pub(super) fn apply(
        &mut self,
        origin: Origin,
        count: u32,
        first: LogIndex,
        index: Option<Index>,
    ) -> bool {
        let Some(session) = self.table.get_mut(&origin.session) else { return false };
        if session.is_over(first) || session.next != origin.number {
            return false;
        }
        let count = u64::from(count);
        session.next += count;
        session.used = if index.is_some() { LogIndex(first.0 + count - 1) } else { first };
        session.ranges.push(SequenceRange { number: origin.number, count, index });
        session.ranges.forget_below(session.next.saturating_sub(limits::SESSION_WINDOW));
        session.ranges.keep(limits::SESSION_RANGES);
        true
    }

    /// GRP-37: drops all sessions, because the log continues under a new lineage.
    pub(super) fn clear(&mut self) {
        self.table.clear();
    }

    fn session(&self, id: u64, at: LogIndex) -> Option<&Session> {
        self.table.get(&id).filter(|session| !session.is_over(at))
    }

    /// Returns a session's owner and next sequence number, or `None` if it is unknown or expired at
    /// `at`.
    pub(super) fn next(&self, id: u64, at: LogIndex) -> Option<(PeerId, u64)> {
        self.session(id, at).map(|session| (session.peer, session.next))
    }

    /// Returns the range starting at a session's sequence number, if it is still recorded.
    pub(super) fn range(&self, id: u64, number: u64) -> Option<SequenceRange> {
        self.table.get(&id)?.ranges.find(number)
    }

    /// The nonces of this peer's sessions.
    pub(in crate::groups) fn nonces_of(&self, peer: PeerId) -> impl Iterator<Item = u64> {
        self.table.values().filter(move |session| session.peer == peer).map(|session| session.nonce)
    }

    /// The session that this peer opened with this nonce.
    pub(super) fn opened_by(&self, peer: &PeerId, nonce: u64) -> Option<u64> {
        let mut table = self.table.iter();
        table
            .find(|(_, session)| session.peer == *peer && session.nonce == nonce)
            .map(|(id, _)| *id)
    }

    /// Encodes the table for a snapshot at `at`. The bytes are identical on all members that know
    /// the term of the last command.
    pub(in crate::groups) fn encode(&self, at: Position) -> Bytes {
        let split_brain = encode_split_brain(&self.split_brain);
        let last_command = encode_last_command(self.last_command, at.term);
        let mut all = Vec::from_iter(self.table.iter().filter(|(_, it)| !it.is_over(at.index)));
        // In this format it counts as a session, and a table must not exceed the limit.
        if all.len() + split_brain.len() < limits::SESSIONS {
            all.extend(last_command.iter().map(|session| (&LAST_COMMAND_ID, session)));
        }
        all.extend(split_brain.iter().map(|(id, session)| (id, session)));
        wire::encode(&all)
    }

    /// Decodes the table of this snapshot. Returns `None` if the bytes are malformed.
    pub(super) fn restore(bytes: &[u8], snapshot: &Snapshot) -> Option<Self> {
        let mut sessions = Self::decode(bytes)?;
        // The record is absent if the snapshot's term implies it. A stored one may be outdated.
        if sessions.last_command != snapshot.commands {
            sessions.last_command = Cursor::new(snapshot.last.term, Index(snapshot.commands));
        }
        Some(sessions)
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` if the bytes are malformed.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut live: Vec<(u64, Session)> = wire::decode(bytes).ok()?;
        let split_brain = decode_split_brain(&mut live);
        let last_command = decode_last_command(&mut live).unwrap_or_default();
        let rising = live.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let sound = live
            .iter()
            .all(|(_, session)| session.ranges.is_valid(session.next, limits::SESSION_RANGES));
        let fits = live.len() <= limits::SESSIONS;
        let table = (rising && sound && fits).then(|| live.into_iter().collect())?;
        Some(Self { table, split_brain, last_command })
    }
}

/// The id of the pseudo-session that stores the last command. It precedes those of a split brain.
const LAST_COMMAND_ID: u64 = u64::MAX - 2;

/// Encodes the last command as a pseudo-session, unless the snapshot's own term implies it.
fn encode_last_command(last: Cursor, snapshot_term: Term) -> Option<Session> {
    let mut peer = [0; 32];
    peer[..8].copy_from_slice(&last.index().0.to_be_bytes());
    (!last.index().is_zero() && last.term() != snapshot_term).then(|| Session {
        peer: PeerId::from_bytes(peer),
        nonce: last.term().0,
        next: 0,
        used: LogIndex(0),
        ranges: SequenceRanges::default(),
    })
}

/// Removes the pseudo-session from the table and returns the command that it encodes.
fn decode_last_command(live: &mut Vec<(u64, Session)>) -> Option<Cursor> {
    let (_, session) = live.pop_if(|(id, _)| *id == LAST_COMMAND_ID)?;
    let index = u64::from_be_bytes(*session.peer.as_bytes().first_chunk()?);
    Some(Cursor::new(Term(session.nonce), Index(index)))
}

/// The peer id prefix that marks a pseudo-session, which stores split-brain state.
const SPLIT_BRAIN_PREFIX: [u8; 10] = *b"mosaik say";

/// Encodes the split-brain state as pseudo-sessions that never expire. A snapshot has no other
/// field for it.
fn encode_split_brain(split_brain: &SplitBrainState) -> Vec<(u64, Session)> {
    let weights = [(1, split_brain.claimed), (2, split_brain.stopped)];
    let encode = |(kind, weight): (u8, Option<Weight>)| {
        let Weight { said, several, standing, lineage: Reverse(lineage) } = weight?;
        let mut peer = [0; 32];
        peer[..10].copy_from_slice(&SPLIT_BRAIN_PREFIX);
        (peer[10], peer[11]) = (kind, u8::from(several));
        peer[12..16].copy_from_slice(&said.to_be_bytes());
        peer[16..].copy_from_slice(&lineage.0);
        let (peer, used) = (PeerId::from_bytes(peer), LogIndex(u64::MAX));
        let session =
            Session { peer, nonce: standing, next: 0, used, ranges: SequenceRanges::default() };
        Some((u64::MAX - 2 + u64::from(kind), session))
    };
    weights.into_iter().filter_map(encode).collect()
}

/// Removes the pseudo-sessions from the table and returns the split-brain state that they encode.
fn decode_split_brain(live: &mut Vec<(u64, Session)>) -> SplitBrainState {
    let mut split_brain = SplitBrainState::default();
    while let Some((_, Session { peer, nonce, .. })) = live.last()
        && peer.as_bytes()[..10] == SPLIT_BRAIN_PREFIX
    {
        let bytes = peer.as_bytes();
        let [_, _, a, b, c, d] = bytes[10..16] else { break };
        let mut lineage = [0; 16];
        lineage.copy_from_slice(&bytes[16..]);
        let weight = Weight {
            said: u32::from_be_bytes([a, b, c, d]),
            several: bytes[11] > 0,
            standing: *nonce,
            lineage: Reverse(Lineage(lineage)),
        };
        let slot = if bytes[10] == 1 { &mut split_brain.claimed } else { &mut split_brain.stopped };
        *slot = Some(weight);
        live.pop();
    }
    split_brain
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::support::fixtures::peer;

    const fn position(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: LogIndex(index) }
    }

    fn run(sessions: &mut Sessions, id: u64, number: u64, count: u32, at: u64) -> bool {
        let origin = Origin { session: id, number };
        sessions.apply(origin, count, LogIndex(at), Some(Index(at)))
    }

    #[test]
    fn grp_30_an_unknown_session_is_void_and_opens_nothing() {
        let mut sessions = Sessions::default();
        assert!(!run(&mut sessions, 1, 0, 3, 10));
        assert_eq!(sessions, Sessions::default());
        sessions.open(LogIndex(11), peer(1), 5);
        assert_eq!(sessions.opened_by(&peer(1), 5), Some(11));
        assert_eq!(sessions.opened_by(&peer(2), 5), None);
        assert!(run(&mut sessions, 11, 0, 3, 12));
        assert!(!run(&mut sessions, 11, 0, 3, 15), "these numbers are used up");
        assert!(!run(&mut sessions, 11, 4, 1, 15), "a gap");
        assert!(run(&mut sessions, 11, 3, 1, 15));
        assert_eq!(sessions.next(11, LogIndex(15)), Some((peer(1), 4)));
        assert_eq!(sessions.range(11, 2).unwrap().index, Some(Index(14)));
    }

    #[test]
    fn grp_31_sessions_expire_by_the_log() {
        let mut sessions = Sessions::default();
        sessions.open(LogIndex(1), peer(1), 0);
        assert!(run(&mut sessions, 1, 0, 1, 2));
        let last = 2 + limits::SESSION_IDLE;
        assert!(run(&mut sessions.clone(), 1, 1, 1, last));
        assert!(!run(&mut sessions, 1, 1, 1, last + 1), "the session has expired");
        assert_eq!(sessions.next(1, LogIndex(last + 1)), None);
        let gone = Sessions::decode(&sessions.encode(position(1, last + 1))).unwrap();
        assert_eq!(gone, Sessions::default(), "expired sessions are not in snapshots");
    }

    #[test]
    fn grp_31_the_least_recently_used_session_is_evicted() {
        let mut sessions = Sessions::default();
        for at in 1..=limits::SESSIONS as u64 {
            sessions.open(LogIndex(at), PeerId::from_bytes([0; 32].map(|_: u8| at as u8)), at);
        }
        // 256 peers have 16 sessions each, which is exactly the limit.
        let at = LogIndex(5_000);
        assert_eq!(sessions.table.len(), limits::SESSIONS);
        assert!(run(&mut sessions, 1, 0, 1, 4_999), "the first is used again");
        sessions.open(at, peer(3), 0);
        assert_eq!(sessions.next(3, at), None, "the oldest session of the same peer is evicted");
        assert_eq!(sessions.table.len(), limits::SESSIONS);
        assert_eq!(sessions.next(1, at).unwrap().1, 1);
    }

    #[test]
    fn grp_175_a_snapshot_of_a_later_term_has_the_term_of_its_last_command() {
        let command = |term, index| Cursor::new(Term(term), Index(index));
        let restore = |bytes: &[u8], term, commands| {
            let snapshot = Snapshot { last: position(term, 20), commands, ..Snapshot::default() };
            Sessions::restore(bytes, &snapshot).unwrap()
        };
        let mut sessions = Sessions::default();
        sessions.open(LogIndex(1), peer(1), 0);
        let released = sessions.encode(position(2, 20));
        assert_eq!(restore(&released, 2, 0), sessions, "no command has no term");
        sessions.last_command = command(2, 7);
        assert_eq!(sessions.encode(position(2, 20)), released);
        assert_eq!(restore(&released, 2, 7), sessions);

        let later = sessions.encode(position(3, 20));
        assert_eq!(restore(&later, 3, 7), sessions);
        assert_eq!(restore(&later, 4, 8).last_command, command(4, 8), "an outdated record");
    }

    /// A stored snapshot may come from a member that took the pseudo-session for a real one.
    #[test]
    fn grp_175_older_versions_keep_the_same_real_sessions() {
        let as_older = |sessions: &Sessions| {
            let all: Vec<(u64, Session)> = wire::decode(&sessions.encode(position(3, 1))).unwrap();
            assert!(all.len() <= limits::SESSIONS && all.is_sorted_by_key(|(id, _)| *id));
            Sessions { table: all.into_iter().collect(), ..sessions.clone() }
        };
        let last_command = Cursor::new(Term(2), Index(7));
        let mut ours = Sessions { last_command, ..Sessions::default() };
        let mut older = as_older(&ours);
        assert_eq!(older.table.len(), 1);
        for at in 1..=limits::SESSIONS as u64 + 1 {
            ours.open(LogIndex(at), peer(at as u8), at);
            older.open(LogIndex(at), peer(at as u8), at);
        }
        assert_eq!(older, ours);
        assert_eq!(as_older(&ours), ours, "a full table has no room");
    }

    proptest! {
        /// GRP-32: the same entries produce the same table and encoding, regardless of batching and
        /// of intermediate snapshots.
        #[test]
        fn grp_32_tables_are_equal_at_equal_indexes(
            entries in proptest::collection::vec((0u8..5, 1u32..40, any::<bool>()), 1..60),
            cut in 1u32..7,
        ) {
            let (mut whole, mut cuts) = (Sessions::default(), Sessions::default());
            let (mut at, mut index) = (1, 1);
            for who in 0..4 {
                whole.open(LogIndex(at), peer(who), 0);
                cuts.open(LogIndex(at), peer(who), 0);
                at += 1;
            }
            for (who, count, takes_snapshot) in entries {
                let id = u64::from(who) + 1;
                let number = whole.next(id, LogIndex(at)).map_or(0, |(_, next)| next);
                let origin = Origin { session: id, number };
                let first = Some(Index(index));
                let applied = whole.apply(origin, count, LogIndex(at), first);
                prop_assert_eq!(applied, who < 4);
                let mut done = 0;
                while done < count {
                    let part = cut.min(count - done);
                    let (at, first) = (at + u64::from(done), Some(Index(index + u64::from(done))));
                    let applied = cuts.apply(origin.behind(done), part, LogIndex(at), first);
                    prop_assert_eq!(applied, who < 4);
                    done += part;
                }
                at += u64::from(count);
                index += u64::from(count);
                if takes_snapshot {
                    cuts = Sessions::decode(&cuts.encode(position(1, at))).unwrap();
                }
                prop_assert_eq!(whole.encode(position(1, at)), cuts.encode(position(1, at)));
            }
            prop_assert_eq!(whole, cuts);
        }
    }
}
