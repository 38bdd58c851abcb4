//! Serving a snapshot to members that fetch it.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::fetch::Effect;
use crate::{
    Digest,
    core::Outbox,
    groups::{
        Output,
        bonds::frames::{Frame, Manifest},
    },
    ids::PeerId,
    limits,
    raft::{LogIndex, Term},
    support::sorted::{SortedMap, sort_by_key},
};

/// A request from a member that is fetching a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Asks which snapshot can be fetched.
    Manifest,
    /// Asks for a chunk of this snapshot.
    Chunk { last: LogIndex, digest: Digest, chunk: u64 },
}

/// The pending snapshot requests of other members. Each is answered exactly once, in order per
/// member (GRP-46).
#[derive(Debug, Default)]
pub(super) struct Serving {
    asked: SortedMap<PeerId, VecDeque<Request>>,
    /// The disk reads in progress, at most one per member, for its oldest request.
    reads: SortedMap<u64, PeerId>,
    last_read: u64,
    /// The member that was served last, for round-robin fairness.
    turn: Option<PeerId>,
}

impl Serving {
    /// Queues a member's request.
    pub(super) fn ask(&mut self, from: PeerId, request: Request, out: &mut Outbox<Effect>) {
        let asked = self.asked.entry(from).or_default();
        // Allow one more than the window of chunks, for the preceding manifest request.
        if asked.len() > limits::FETCH_ASKS_MAX {
            return out.push(Effect::Violation(from));
        }
        asked.push_back(request);
    }

    /// Drops the requests of a member whose channel closed.
    pub(super) fn lost(&mut self, peer: PeerId) {
        self.asked.remove(&peer);
        self.reads.retain(|_, reader| *reader != peer);
    }

    /// Answers the requests that need no disk read, and reads one chunk for each member whose
    /// channel has room. `undrained` returns the unsent bytes in a member's channel.
    pub(super) fn pump(
        &mut self,
        held: Option<&Manifest>,
        term: Term,
        undrained: impl Fn(PeerId) -> u64,
        out: &mut Outbox<Effect>,
    ) {
        let turn = self.turn;
        let waits = |peer: &PeerId| !self.reads.values().any(|reader| reader == peer);
        let mut peers = self.asked.keys().copied().filter(waits).collect::<Vec<_>>();
        sort_by_key(&mut peers, |peer| (Some(*peer) <= turn, *peer));
        for peer in peers {
            if undrained(peer) < limits::CHANNEL_DEBT {
                self.answer_all(peer, held, term, out);
            }
        }
    }

    /// Answers a member's requests up to the first that needs a disk read. It must not wait for
    /// these responses to drain, because hosts need not report so few bytes.
    fn answer_all(
        &mut self,
        peer: PeerId,
        held: Option<&Manifest>,
        term: Term,
        out: &mut Outbox<Effect>,
    ) {
        while let Some(request) = self.asked.get(&peer).and_then(|asked| asked.front().copied()) {
            let frame = match request {
                Request::Chunk { last, digest, chunk } if has(held, last, digest, chunk) => {
                    return self.read(peer, last, chunk, out);
                }
                Request::Chunk { chunk, .. } => Frame::NoChunk { chunk },
                // GRP-47: send the current term, in which the snapshot is known to be committed,
                // not the one in which it was taken.
                Request::Manifest => {
                    Frame::Manifest(held.map(|held| Box::new(Manifest { term, ..held.clone() })))
                }
            };
            self.answer(peer, frame, out);
        }
    }

    /// Asks the host to read a chunk, unless too many reads are in progress.
    fn read(&mut self, peer: PeerId, last: LogIndex, chunk: u64, out: &mut Outbox<Effect>) {
        if self.reads.len() < limits::CHUNK_READS {
            self.last_read += 1;
            self.reads.insert(self.last_read, peer);
            self.turn = Some(peer);
            let read = self.last_read;
            out.push(Effect::Output(Output::ReadChunk { read, last, chunk }));
        }
    }

    /// Responds to a member's oldest request.
    fn answer(&mut self, peer: PeerId, frame: Frame, out: &mut Outbox<Effect>) {
        if let Some(asked) = self.asked.get_mut(&peer) {
            asked.pop_front();
            if asked.is_empty() {
                self.asked.remove(&peer);
            }
            out.push(Effect::Send(peer, frame));
        }
    }

    /// Sends a member the chunk that the host read. Returns `true` if the current snapshot is
    /// unreadable.
    pub(super) fn on_read(
        &mut self,
        read: u64,
        data: Option<Bytes>,
        held: Option<&Manifest>,
        out: &mut Outbox<Effect>,
    ) -> bool {
        // Without the asker there is nothing to answer.
        let Some(peer) = self.reads.remove(&read) else { return false };
        let request = self.asked.get(&peer).and_then(|asked| asked.front().copied());
        let Some(Request::Chunk { last, digest, chunk }) = request else { return false };
        let failed = data.is_none() && has(held, last, digest, chunk);
        let frame = match data {
            Some(data) => Frame::Chunk { chunk, data },
            None => Frame::NoChunk { chunk },
        };
        self.answer(peer, frame, out);
        failed
    }
}

/// Returns `true` if the chunk belongs to the current snapshot, `held`.
fn has(held: Option<&Manifest>, last: LogIndex, digest: Digest, chunk: u64) -> bool {
    held.is_some_and(|held| {
        (held.snapshot.last.index, held.digest) == (last, digest)
            && chunk < held.bytes.div_ceil(limits::SNAPSHOT_CHUNK as u64)
    })
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use core::cell::RefCell;

    use super::*;
    use crate::{
        raft::{Lineage, Position, Snapshot},
        support::fixtures::peer,
    };

    fn held(last: u64, chunks: u64) -> Manifest {
        let last = Position { term: Term(1), index: LogIndex(last) };
        let snapshot = Snapshot { lineage: Lineage([1; 16]), last, ..Snapshot::default() };
        let bytes = chunks * limits::SNAPSHOT_CHUNK as u64;
        Manifest { term: Term(0), snapshot, head: 9, bytes, digest: Digest::from("it") }
    }

    fn chunk(last: u64, chunk: u64) -> Request {
        Request::Chunk { last: LogIndex(last), digest: Digest::from("it"), chunk }
    }

    /// The effects as text: reads, and answers with the name of the receiver.
    fn said(out: &mut Outbox<Effect>) -> Vec<alloc::string::String> {
        let name = |peer: PeerId| peer.as_bytes()[0];
        let text = |effect| match effect {
            Effect::Output(Output::ReadChunk { read, chunk, .. }) => {
                alloc::format!("read {read}: {chunk}")
            }
            Effect::Send(to, Frame::Chunk { chunk, .. }) => alloc::format!("{}: {chunk}", name(to)),
            Effect::Send(to, Frame::NoChunk { chunk }) => {
                alloc::format!("{}: no {chunk}", name(to))
            }
            Effect::Send(to, Frame::Manifest(manifest)) => {
                let term = manifest.map(|manifest| manifest.term.0);
                alloc::format!("{}: manifest {term:?}", name(to))
            }
            Effect::Violation(peer) => alloc::format!("{} breaks the rules", name(peer)),
            other => panic!("{other:?}"),
        };
        out.drain().map(text).collect()
    }

    struct Harness {
        serving: Serving,
        held: Option<Manifest>,
        undrained: RefCell<BTreeMap<PeerId, u64>>,
        out: Outbox<Effect>,
    }

    impl Harness {
        fn new(held: Option<Manifest>) -> Self {
            let (serving, undrained, out) = (Serving::default(), RefCell::default(), Outbox::new());
            Self { serving, held, undrained, out }
        }

        fn ask(&mut self, name: u8, request: Request) {
            self.serving.ask(peer(name), request, &mut self.out);
        }

        fn pump(&mut self) -> Vec<alloc::string::String> {
            let undrained = |peer| self.undrained.borrow().get(&peer).copied().unwrap_or(0);
            self.serving.pump(self.held.as_ref(), Term(5), undrained, &mut self.out);
            said(&mut self.out)
        }

        fn read(&mut self, read: u64, found: bool) -> bool {
            let data = found.then(|| Bytes::from_static(b"bytes"));
            self.serving.on_read(read, data, self.held.as_ref(), &mut self.out)
        }
    }

    /// GRP-46: each request is answered once and in order, with one read at a time per member.
    #[test]
    fn grp_46_responses_are_in_request_order() {
        let mut harness = Harness::new(Some(held(100, 3)));
        let requests =
            [chunk(100, 1), chunk(90, 0), Request::Manifest, chunk(100, 3), chunk(100, 0)];
        requests.into_iter().for_each(|request| harness.ask(1, request));
        assert_eq!(harness.pump(), ["read 1: 1"]);
        assert!(harness.pump().is_empty());
        assert!(!harness.read(1, true));
        let all = ["1: 1", "1: no 0", "1: manifest Some(5)", "1: no 3", "read 2: 0"];
        assert_eq!(harness.pump(), all, "requests that need no read are answered at once");
        assert!(!harness.read(2, true));
        assert_eq!(harness.pump(), ["1: 0"]);
        assert!(harness.serving.asked.is_empty());
    }

    /// GRP-46: nothing is read for a member whose channel is full, and only a few chunks for all.
    #[test]
    fn grp_46_reads_are_bounded_and_fair() {
        let mut harness = Harness::new(Some(held(100, 9)));
        for name in 1..=6 {
            harness.ask(name, chunk(100, u64::from(name)));
            harness.ask(name, chunk(100, 0));
        }
        harness.undrained.borrow_mut().insert(peer(2), limits::CHANNEL_DEBT);
        assert_eq!(harness.pump(), ["read 1: 1", "read 2: 3", "read 3: 4", "read 4: 5"]);
        assert!(!harness.read(1, true));
        harness.undrained.borrow_mut().clear();
        assert_eq!(harness.pump(), ["1: 1", "read 5: 6"], "members are served round-robin");
        assert!(!harness.read(2, true));
        assert_eq!(harness.pump(), ["3: 3", "read 6: 0"]);
    }

    /// GRP-46: more requests than one window are a violation, and a disconnected member gets no
    /// response.
    #[test]
    fn grp_46_a_flood_of_requests_is_refused() {
        let mut harness = Harness::new(Some(held(100, 9)));
        (0..=limits::FETCH_ASKS_MAX).for_each(|_| harness.ask(1, chunk(100, 0)));
        assert_eq!(harness.pump(), ["read 1: 0"]);
        harness.ask(1, chunk(100, 0));
        assert_eq!(said(&mut harness.out), ["1 breaks the rules"]);
        harness.serving.lost(peer(1));
        assert!(!harness.read(1, true));
        assert!(harness.pump().is_empty());
    }

    /// GRP-46: a snapshot that cannot be read is lost, unless it was replaced meanwhile.
    #[test]
    fn grp_46_an_unreadable_snapshot_is_no_longer_offered() {
        let mut harness = Harness::new(Some(held(100, 9)));
        harness.ask(1, chunk(100, 0));
        assert_eq!(harness.pump(), ["read 1: 0"]);
        assert!(harness.read(1, false));
        harness.held = None;
        harness.ask(1, Request::Manifest);
        assert_eq!(harness.pump(), ["1: no 0", "1: manifest None"]);
        harness.held = Some(held(100, 9));
        harness.ask(1, chunk(100, 0));
        assert_eq!(harness.pump(), ["read 2: 0"]);
        harness.held = Some(held(200, 9));
        assert!(!harness.read(2, false));
        assert_eq!(harness.pump(), ["1: no 0"]);
    }
}
