use alloc::vec;

use proptest::prelude::*;

use super::*;
use crate::{
    groups::log_extent::LogExtent,
    ids::PeerId,
    raft::{
        Ack, Append, FailureDomain, Kind, Origin, Outcome, Position, Run, Voters,
        codec::{AppendHead, NUMBER_MAX, RunHead},
    },
    support::fixtures::replica_id,
    wire::{Frame as Cut, FrameReader},
};

/// Encodes a frame, and returns the header and body of each write.
fn writes(frame: &Frame, heard: u32) -> Vec<(Head, Bytes)> {
    let mut writes = Vec::new();
    put_frame(frame, heard, &mut Vec::new(), &mut |head, body| writes.push((head, body)));
    writes
}

fn bytes(writes: &[(Head, Bytes)]) -> Bytes {
    writes.iter().flat_map(|(head, body)| [head.as_slice(), body].concat()).collect()
}

fn cut(frame: &Frame, heard: u32) -> Cut {
    let limit = |kind| limit(frame.class(), !frame.is_answer(), kind);
    let mut chunk = bytes(&writes(frame, heard));
    let cut = FrameReader::new().read(&mut chunk, limit).expect("within its limit");
    assert!(chunk.is_empty(), "one frame and nothing else");
    cut.expect("a whole frame")
}

/// Encodes a frame and decodes it as the receiver would.
fn round_trip(frame: &Frame, heard: u32) -> Decoded {
    let Cut { kind, payload } = cut(frame, heard);
    read(kind, &payload).expect("what was written can be read")
}

fn said(message: Message) -> Frame {
    Frame::Raft { lineage: Lineage([0; 16]), storage_id: StorageId([0; 16]), message }
}

fn position() -> impl Strategy<Value = Position> {
    (any::<u64>(), 0..NUMBER_MAX)
        .prop_map(|(term, index)| Position { term: Term(term), index: LogIndex(index) })
}

fn index() -> impl Strategy<Value = LogIndex> {
    (0..NUMBER_MAX).prop_map(LogIndex)
}

fn term() -> impl Strategy<Value = Term> {
    any::<u64>().prop_map(Term)
}

fn body(most: usize) -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..most).prop_map(Bytes::from)
}

fn lineage() -> impl Strategy<Value = Lineage> {
    any::<[u8; 16]>().prop_map(Lineage)
}

fn digest() -> impl Strategy<Value = Digest> {
    any::<[u8; 32]>().prop_map(Digest::from_bytes)
}

fn append() -> impl Strategy<Value = Append> {
    let kind = prop_oneof![
        Just(Kind::Noop),
        Just(Kind::Membership),
        Just(Kind::Commands),
        Just(Kind::Control)
    ];
    let origin = (0..NUMBER_MAX, 0..NUMBER_MAX);
    let run = (term(), 1..u32::MAX, kind, origin, body(200));
    let runs = proptest::collection::vec(run, 0..6);
    (term(), position(), runs, index(), any::<u64>()).prop_map(
        |(term, mut prev, runs, commit, round)| {
            prev.index.0 /= 2;
            let mut first = prev.index.0 + 1;
            let runs = runs.into_iter().map(|(term, count, kind, (session, number), data)| {
                let origin = Origin { session, number };
                let run = Run { term, first: LogIndex(first), count, kind, origin, data };
                first += u64::from(count);
                run
            });
            Append { term, prev, runs: runs.collect(), commit, round }
        },
    )
}

fn message() -> impl Strategy<Value = Message> {
    let outcome = prop_oneof![
        (index(), index()).prop_map(|(received, durable)| Outcome::Matched { received, durable }),
        (index(), position()).prop_map(|(at, hint)| Outcome::Conflict { at, hint }),
    ];
    prop_oneof![
        (term(), position()).prop_map(|(term, last)| Message::PreVote { term, last }),
        (term(), any::<bool>()).prop_map(|(term, granted)| Message::PreVoteReply { term, granted }),
        (term(), position(), any::<bool>()).prop_map(|(term, last, transfer)| Message::Vote {
            term,
            last,
            transfer
        }),
        (term(), any::<bool>()).prop_map(|(term, granted)| Message::VoteReply { term, granted }),
        append().prop_map(Message::Append),
        (term(), any::<u64>(), outcome).prop_map(|(term, round, outcome)| Message::Ack(Ack {
            term,
            round,
            outcome
        })),
        (term(), index()).prop_map(|(term, commit)| Message::Commit { term, commit }),
        (term(), any::<u64>(), position()).prop_map(|(term, round, base)| Message::Behind {
            term,
            round,
            base
        }),
        term().prop_map(|term| Message::Campaign { term }),
        (term(), any::<u64>()).prop_map(|(term, id)| Message::Read { term, id }),
        (term(), any::<u64>(), index()).prop_map(|(term, id, index)| Message::ReadReply {
            term,
            id,
            index
        }),
    ]
}

fn why() -> impl Strategy<Value = RefusalReason> {
    proptest::sample::select(vec![
        RefusalReason::NotLeader,
        RefusalReason::Gap,
        RefusalReason::NoSession,
        RefusalReason::Founders,
        RefusalReason::LogFull,
        RefusalReason::ReadOnly,
    ])
}

fn plain() -> impl Strategy<Value = Frame> {
    let number = || 0..NUMBER_MAX;
    prop_oneof![
        (lineage(), index(), digest()).prop_map(|(lineage, at, digest)| Frame::Digest {
            lineage,
            at,
            digest
        }),
        Just(Frame::Told(Told::RolledBack)),
        (lineage(), number(), number(), any::<(u32, u64)>(), body(300)).prop_map(
            |(lineage, session, number, (count, attempt), data)| {
                let deadline =
                    (count % 2 == 0).then_some(LeaderTime { term: Term(session), nanos: attempt });
                Frame::Commands { lineage, session, number, count, attempt, data, deadline }
            }
        ),
        (lineage(), any::<u64>(), any::<u64>())
            .prop_map(|(lineage, nonce, attempt)| Frame::OpenSession { lineage, nonce, attempt }),
        (lineage(), number(), any::<u64>(), proptest::option::of(number())).prop_map(
            |(lineage, number, attempt, index)| {
                Frame::Taken { lineage, number, attempt, index: index.map(Index) }
            }
        ),
        (lineage(), number(), any::<u64>(), why()).prop_map(|(lineage, number, attempt, why)| {
            Frame::Refused { lineage, number, attempt, why }
        }),
        Just(Frame::FetchManifest),
        Just(Frame::Manifest(None)),
        (index(), digest(), number()).prop_map(|(last, digest, chunk)| Frame::FetchChunk {
            last,
            digest,
            chunk
        }),
        (number(), body(300)).prop_map(|(chunk, data)| Frame::Chunk { chunk, data }),
        number().prop_map(|chunk| Frame::NoChunk { chunk }),
    ]
}

proptest! {
    #[test]
    fn grp_08_raft_messages_round_trip(message in message(), heard in any::<u32>()) {
        let there = round_trip(&said(message.clone()), heard);
        prop_assert_eq!(there, Decoded::Raft { heard, message });
    }

    #[test]
    fn grp_08_member_frames_round_trip(frame in plain()) {
        prop_assert_eq!(round_trip(&frame, 0), Decoded::Frame(frame));
    }

    /// Some random bytes are a valid frame. Decoding those never panics.
    #[test]
    fn grp_08_random_bytes_of_an_unknown_kind_or_class_are_rejected(noise in body(400)) {
        for kind in 0..=u8::MAX {
            let is_known = matches!(kind, 4..=7 | 9..=12 | 16..=22 | 32..=36);
            prop_assert!(read(kind, &noise).is_err() || is_known, "kind {}", kind);
        }
        // The class is a varint after the group id.
        let has_class = noise.get(32).is_some_and(|class| class & 0x7f <= 2);
        prop_assert!(read_open(&noise).is_err() || has_class);
    }

    #[test]
    fn grp_08_missing_or_further_bytes_are_rejected(frame in plain(), further in any::<u8>()) {
        // These take any body. The size limit of the last one is zero.
        if matches!(frame, Frame::Commands { .. } | Frame::Chunk { .. } | Frame::FetchManifest) {
            return Ok(());
        }
        let Cut { kind, payload } = cut(&frame, 0);
        for length in 0..payload.len() {
            prop_assert_eq!(read(kind, &payload.slice(..length)), Err(DecodeError));
        }
        prop_assert_eq!(read(kind, &[&payload[..], &[further]].concat().into()), Err(DecodeError));
    }

    /// Decoding a frame with one corrupt byte never panics.
    #[test]
    fn grp_08_a_corrupt_byte_does_not_panic(
        message in message(),
        at in any::<proptest::sample::Index>(),
        to in any::<u8>(),
    ) {
        let Cut { kind, payload } = cut(&said(message), 1);
        let mut payload = payload.to_vec();
        let at = at.index(payload.len());
        payload[at] = to;
        let _ = read(kind, &payload.into());
    }
}

fn run(first: u64, data: Bytes) -> Run {
    let origin = Origin { session: 1_000, number: 1_000_000 };
    Run { term: Term(3), first: LogIndex(first), count: 900, kind: Kind::Commands, origin, data }
}

fn append_of(runs: Vec<Run>) -> Append {
    let index = LogIndex(runs.first().map_or(7_000_000, |run| run.first.0 - 1));
    let prev = Position { term: Term(3), index };
    Append { term: Term(3), prev, runs, commit: LogIndex(7_000_000), round: 1 << 30 }
}

/// The most frequent frames are encoded without allocating: a heartbeat is one write, and a run is
/// two.
#[test]
fn grp_08_entries_are_sent_without_a_copy() {
    let data = Bytes::from(vec![7; 64 * 1024]);
    let one = said(Message::Append(append_of(vec![run(7_000_001, data.clone())])));
    let sent = writes(&one, 3);
    assert_eq!(sent.len(), 2);
    assert!(sent[0].1.is_empty(), "the heads are inline");
    assert_eq!(sent[1].1.as_ptr(), data.as_ptr(), "the run is shared");
    let heartbeat = said(Message::Append(append_of(Vec::new())));
    assert!(matches!(&writes(&heartbeat, 3)[..], [(_, body)] if body.is_empty()));
    let ack = Outcome::Matched { received: LogIndex(1 << 27), durable: LogIndex(1 << 27) };
    let ack = said(Message::Ack(Ack { term: Term(9), round: 1 << 30, outcome: ack }));
    assert!(matches!(&writes(&ack, 3)[..], [(_, body)] if body.is_empty()));
}

/// Many runs cost one allocation for all heads; each run is a write of its own.
#[test]
fn grp_08_many_runs_share_one_head() {
    let data = Bytes::from(vec![7; 1024]);
    let runs: Vec<_> = (0..20u64).map(|n| run(1 + n * 900, data.slice(n as usize..1000))).collect();
    let sent = writes(&said(Message::Append(append_of(runs.clone()))), 3);
    assert_eq!(sent.len(), 1 + runs.len());
    for (write, run) in sent[1..].iter().zip(&runs) {
        assert_eq!(write.1.as_ptr(), run.data.as_ptr());
    }
}

#[test]
fn grp_08_large_appends_arrive_without_a_copy() {
    let data = Bytes::from(vec![7; 20_000]);
    let runs = vec![run(1, data.clone()), run(901, data)];
    let Cut { kind, payload } = cut(&said(Message::Append(append_of(runs))), 3);
    let Ok(Decoded::Raft { message: Message::Append(append), .. }) = read(kind, &payload) else {
        panic!("an append")
    };
    let within = payload.as_ptr_range();
    assert!(append.runs.iter().all(|run| within.contains(&run.data.as_ptr())));
}

/// Catching a member up can send tens of thousands of small runs in one step, so they share writes
/// to stay within `limits::HOPS`.
#[test]
fn grp_08_small_runs_share_writes() {
    let small = |n: u64| run(1 + n * 900, Bytes::from(vec![n as u8; 20]));
    let large = run(5_000_000, Bytes::from(vec![9; 64 * 1024]));
    let mut runs: Vec<_> = (0..1_000).map(small).collect();
    runs.push(large.clone());
    runs.extend((0..1_000).map(small));
    let append = said(Message::Append(append_of(runs.clone())));
    let sent = writes(&append, 3);
    assert_eq!(sent.len(), 4, "headers, small runs, the large run, small runs");
    assert_eq!(sent[2].1.as_ptr(), large.data.as_ptr());
    let Cut { kind, payload } = cut(&append, 3);
    let Ok(Decoded::Raft { message: Message::Append(read), .. }) = read(kind, &payload) else {
        panic!("an append")
    };
    assert!(read.runs.iter().map(|run| &run.data).eq(runs.iter().map(|run| &run.data)));
}

/// Appends whose headers do not match their payload, or exceed the limits, are refused.
#[test]
fn grp_08_an_append_must_match_its_headers() {
    let whole = append_of(vec![run(1, Bytes::from_static(&[7; 10]))]);
    let payload = cut(&said(Message::Append(whole)), 3).payload;
    assert!(read(APPEND, &payload).is_ok());
    for length in 0..payload.len() {
        assert!(read(APPEND, &payload.slice(..length)).is_err(), "cut at {length}");
    }
    assert!(read(APPEND, &[&payload[..], &[0]].concat().into()).is_err(), "a byte too many");
    let mut long = payload.to_vec();
    long[..4].copy_from_slice(&u32::MAX.to_be_bytes());
    assert!(read(APPEND, &long.into()).is_err(), "heads beyond the frame");
}

#[test]
fn grp_08_too_many_runs_are_rejected() {
    let small = Bytes::from_static(&[0, 0]);
    let runs = |many: usize| (0..many as u64).map(|n| run(1 + n * 900, small.clone())).collect();
    let most = append_of(runs(limits::APPEND_RUNS));
    assert!(read(APPEND, &cut(&said(Message::Append(most.clone())), 3).payload).is_ok());
    // One head more than allowed, written by hand.
    let mut heads = Vec::new();
    let Append { term, prev, commit, .. } = most;
    wire::encode_into(&AppendHead { envelope: 3_u32, term, prev, commit, round: 0 }, &mut heads);
    for _ in 0..=limits::APPEND_RUNS {
        let origin = Origin::default();
        let head = RunHead { term, count: 1, kind: Kind::Noop, origin, length: 0 };
        wire::encode_into(&head, &mut heads);
    }
    let payload = [&(heads.len() as u32).to_be_bytes()[..], &heads].concat();
    assert!(read(APPEND, &payload.into()).is_err());
}

/// Indexes that could overflow local arithmetic are refused.
#[test]
fn grp_08_out_of_range_indexes_are_rejected() {
    let last = Position { term: Term(1), index: LogIndex(u64::MAX) };
    let ack = |outcome| Message::Ack(Ack { term: Term(1), round: 1, outcome });
    for message in [
        Message::Vote { term: Term(1), last, transfer: false },
        Message::PreVote { term: Term(1), last },
        Message::Commit { term: Term(1), commit: last.index },
        Message::Behind { term: Term(1), round: 1, base: last },
        Message::ReadReply { term: Term(1), id: 1, index: last.index },
        ack(Outcome::Matched { received: last.index, durable: LogIndex(0) }),
        ack(Outcome::Conflict { at: LogIndex(0), hint: last }),
        Message::Append(Append { prev: last, ..append_of(Vec::new()) }),
        Message::Append(Append { commit: last.index, ..append_of(Vec::new()) }),
    ] {
        let Cut { kind, payload } = cut(&said(message.clone()), 1);
        assert!(read(kind, &payload).is_err(), "{message:?}");
    }
    for origin in [(u64::MAX, 0), (0, u64::MAX)] {
        let (session, number) = origin;
        let run = Run { origin: Origin { session, number }, ..run(1, Bytes::new()) };
        let Cut { kind, payload } = cut(&said(Message::Append(append_of(vec![run]))), 1);
        assert!(read(kind, &payload).is_err(), "{origin:?}");
    }
    let (lineage, attempt, most) = (Lineage([1; 16]), 0, u64::MAX);
    let commands = |session, number| {
        let data = Bytes::new();
        Frame::Commands { lineage, session, number, count: 1, attempt, data, deadline: None }
    };
    for frame in [
        Frame::Taken { lineage, number: most, attempt, index: None },
        Frame::Taken { lineage, number: 0, attempt, index: Some(Index(most)) },
        Frame::Refused { lineage, number: most, attempt, why: RefusalReason::Gap },
        commands(most, 0),
        commands(0, most),
        Frame::FetchChunk { last: LogIndex(1), digest: Digest::zero(), chunk: most },
        Frame::Digest { lineage, at: LogIndex(most), digest: Digest::zero() },
    ] {
        let Cut { kind, payload } = cut(&frame, 1);
        assert!(read(kind, &payload).is_err(), "{frame:?}");
    }
}

/// The largest frame of each kind fits its limit, a manifest with two sets of voters too.
#[test]
fn grp_08_the_largest_frames_fit() {
    let voters = || Voters::new((0..limits::VOTERS as u8).map(replica_id));
    let membership = crate::raft::Membership { leaving: Some(voters()), voters: voters() };
    let last = Position { term: Term(u64::MAX), index: LogIndex(NUMBER_MAX - 1) };
    let snapshot =
        Snapshot { lineage: Lineage([255; 16]), last, membership, commands: NUMBER_MAX - 1 };
    let digest = Digest::from_bytes([255; 32]);
    let manifest =
        Manifest { snapshot, term: Term(u64::MAX), head: u32::MAX, bytes: u64::MAX, digest };
    round_trip(&Frame::Manifest(Some(Box::new(manifest))), 0);
    let data = Bytes::from(vec![1; limits::SNAPSHOT_CHUNK]);
    round_trip(&Frame::Chunk { chunk: NUMBER_MAX - 1, data }, 0);
    let entry = Bytes::from(vec![1; LARGEST_ENTRY]);
    let (session, number, count) = (NUMBER_MAX - 1, NUMBER_MAX - 1, u32::MAX);
    let (lineage, attempt) = (Lineage([255; 16]), u64::MAX);
    let data = entry.clone();
    round_trip(
        &Frame::Commands { lineage, session, number, count, attempt, data, deadline: None },
        0,
    );
    round_trip(&Frame::OpenSession { lineage, nonce: u64::MAX, attempt }, 0);
    round_trip(&Frame::Taken { lineage, number, attempt, index: Some(Index(NUMBER_MAX - 1)) }, 0);
    let origin = Origin { session: NUMBER_MAX - 1, number: NUMBER_MAX - 1 };
    let (term, first) = (Term(u64::MAX), LogIndex(NUMBER_MAX / 2 + 1));
    let run = Run { term, first, count: 1, kind: Kind::Commands, origin, data: entry };
    let prev = Position { term, index: LogIndex(NUMBER_MAX / 2) };
    let commit = LogIndex(NUMBER_MAX - 1);
    let append = Append { term, prev, runs: vec![run], commit, round: u64::MAX };
    round_trip(&said(Message::Append(append)), u32::MAX);
    let outcome = Outcome::Conflict { at: LogIndex(NUMBER_MAX - 1), hint: last };
    round_trip(&said(Message::Ack(Ack { term, round: u64::MAX, outcome })), u32::MAX);
    let sealed = [&[1; PROOF][..], &wire::encode(&largest_announcement())].concat();
    assert!(sealed.len() <= limit(Class::Bond, true, ANNOUNCE).unwrap_or(0) as usize);
    let open = Open { group: digest, class: Class::Snapshot, serial: u64::MAX };
    let mut length = 0;
    put_open(&open, &sealed, &mut Vec::new(), &mut |head: Head, body: Bytes| {
        length += head.len() + body.len();
    });
    assert!(length - HEADER_LEN <= opening_limit(OPEN).unwrap_or(0) as usize);
}

fn largest_announcement() -> Announcement {
    let last = Position { term: Term(u64::MAX), index: LogIndex(u64::MAX) };
    Announcement {
        lineage: Some(Lineage([255; 16])),
        storage_id: StorageId([255; 16]),
        life: BootId { boot: u64::MAX, start: u64::MAX },
        can_vote: true,
        holds: true,
        leads: true,
        follows: Some(PeerId::from_bytes([255; 32])),
        established: true,
        commands: u64::MAX,
        end: last,
        parent: Some(Lineage([255; 16])),
        left: true,
        details: Details {
            domain: Some(FailureDomain([255; 8])),
            inherited: Some(LogExtent { end: last, last_write: last }),
            committed: last,
            successors: vec![replica_id(1); limits::VOTERS],
            reluctance: Duration::MAX,
            ..Details::default()
        },
    }
}

#[test]
fn grp_138_an_announcement_ends_with_its_details() {
    let mine = largest_announcement();
    let (bytes, details) = (wire::encode(&mine), wire::encode(&mine.details));
    assert_eq!(wire::decode(&bytes), Ok(mine));
    let without = bytes.strip_suffix(&details[..]).expect("the details come last");
    assert!(wire::decode::<Announcement>(without).is_err());
}

/// A channel takes the frames of its class and direction, and no others.
#[test]
fn grp_08_frame_kinds_are_valid_only_on_their_channels() {
    for class in [Class::Bond, Class::Commands, Class::Snapshot] {
        assert!(limit(class, true, OPEN).is_none(), "OPEN is valid only as the first frame");
        let kinds = |accepted| (0..=u8::MAX).filter(move |k| limit(class, accepted, *k).is_some());
        let both = kinds(true).filter(|kind| limit(class, false, *kind).is_some()).count();
        assert_eq!(both > 0, class == Class::Bond, "only bonds have frames for both ends");
    }
    assert_eq!(limit(Class::Bond, true, COMMANDS), None);
    assert_eq!(limit(Class::Commands, false, COMMANDS), None);
    assert_eq!(limit(Class::Snapshot, true, CHUNK), None);
    assert_eq!(limit(Class::Bond, false, READY), None);
}

#[test]
fn tcp_09_bonds_are_told_from_request_channels() {
    use crate::tcp::bulk::ChannelKind;
    for (class, expected) in [
        (Class::Bond, ChannelKind::Raft),
        (Class::Commands, ChannelKind::Bulk),
        (Class::Snapshot, ChannelKind::Bulk),
    ] {
        let open = wire::encode(&Open { group: GroupId::from_bytes([9; 32]), class, serial: 1 });
        let bytes = [&[3][..], &header(OPEN, open.len() as u32), &open].concat();
        for size in [1, 6, bytes.len()] {
            let mut kind = ChannelKind::default();
            bytes.chunks(size).for_each(|chunk| kind.feed(chunk));
            assert_eq!(kind, expected);
        }
    }
}

#[test]
fn mem_30_entries_and_forwarded_commands_release_their_receive_buffer() {
    let data = Bytes::from_static(&[1; 100]);
    let run = Run { data: data.clone(), ..Run::empty(Term(1), LogIndex(1), Kind::Commands) };
    let prev = Position::default();
    let append = Append { term: Term(1), prev, runs: vec![run], commit: LogIndex(0), round: 0 };
    let lineage = Lineage([0; 16]);
    let commands = Frame::Commands {
        lineage,
        session: 1,
        number: 0,
        count: 1,
        attempt: 0,
        data,
        deadline: None,
    };
    for frame in [said(Message::Append(append)), commands] {
        let Cut { kind, payload } = cut(&frame, 0);
        let _decoded = read(kind, &payload).expect("what was written can be read");
        assert!(payload.is_unique(), "{frame:?}");
    }
}
