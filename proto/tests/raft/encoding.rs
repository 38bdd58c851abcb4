//! The stable encoding of messages and writes, and the state that writes add up to.

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    raft::{
        Ack, Append, HardState, InvalidWrite, Kind, Lineage, LogIndex, Message, Origin, Outcome,
        Position, ReplicaId, Run, Snapshot, StorageId, Stored, Term, Write, sole,
    },
    rng::Rng,
    wire::{self, DecodeError},
};

const REPLICA: ReplicaId = ReplicaId { peer: PeerId::from_bytes([7; 32]), id: StorageId([8; 16]) };

const fn at(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: LogIndex(index) }
}

/// Returns a run of one-byte commands.
fn run(first: Position, commands: &[u8]) -> Run {
    Run {
        term: first.term,
        first: first.index,
        count: commands.len() as u32,
        kind: Kind::Commands,
        origin: Origin { session: 5, number: 6 },
        data: commands.iter().flat_map(|command| [0, 1, *command]).collect(),
    }
}

/// Returns each kind of message with its bytes, which must never change.
fn messages() -> Vec<(Message, Vec<u8>)> {
    let term = Term(3);
    let last = at(2, 300);
    let ack = |outcome| Message::Ack(Ack { term, round: 9, outcome });
    let append = |runs| {
        Message::Append(Append { term, prev: at(2, 4), runs, commit: LogIndex(1), round: 9 })
    };
    let runs = vec![Run::empty(term, LogIndex(5), Kind::Noop), run(at(3, 6), b"ab")];
    let heads = [10, 0, 0, 0, 17, 3, 2, 4, 1, 9, 3, 1, 0, 0, 0, 0, 3, 2, 2, 5, 6, 6];
    vec![
        (Message::PreVote { term, last }, vec![0, 3, 2, 0xac, 2]),
        (Message::PreVoteReply { term, granted: true }, vec![1, 3, 1]),
        (Message::Vote { term, last, transfer: true }, vec![2, 3, 2, 0xac, 2, 1]),
        (Message::VoteReply { term, granted: false }, vec![3, 3, 0]),
        (
            ack(Outcome::Matched { received: LogIndex(5), durable: LogIndex(4) }),
            vec![4, 3, 9, 0, 5, 4],
        ),
        (ack(Outcome::Conflict { at: LogIndex(5), hint: at(1, 2) }), vec![4, 3, 9, 1, 5, 1, 2]),
        (Message::Commit { term, commit: LogIndex(5) }, vec![5, 3, 5]),
        (Message::Behind { term, round: 9, base: at(1, 2) }, vec![6, 3, 9, 1, 2]),
        (Message::Campaign { term }, vec![7, 3]),
        (Message::Read { term, id: 4 }, vec![8, 3, 4]),
        (Message::ReadReply { term, id: 4, index: LogIndex(5) }, vec![9, 3, 4, 5]),
        (append(Vec::new()), vec![10, 0, 0, 0, 5, 3, 2, 4, 1, 9]),
        (append(runs), [&heads[..], b"\0\x01a\0\x01b"].concat()),
    ]
}

fn snapshot(last: Position) -> Snapshot {
    Snapshot { lineage: Lineage([9; 16]), last, membership: sole(REPLICA), commands: 2 }
}

fn with_checksum(record: &[u8]) -> Vec<u8> {
    [record, &blake3::hash(record).as_bytes()[..8]].concat()
}

/// Returns a write with every field, and its bytes before the checksum, which must never change.
fn full_write() -> (Write, Vec<u8>) {
    let write = Write {
        reset: Some(snapshot(at(2, 4))),
        truncate: Some(LogIndex(5)),
        runs: vec![run(at(3, 5), b"ab")],
        hard: Some(HardState { term: Term(3), vote: Some(REPLICA) }),
    };
    let replica = [&[7; 32][..], &[8; 16]].concat();
    let reset = [&[1][..], &[9; 16], &[2, 4], &[0, 1], &replica, &[2]].concat();
    let runs = [1, 5, 3, 2, 2, 5, 6, 6];
    let bytes =
        [&[1][..], &reset, &[1, 5], &runs, &[1, 3, 1], &replica, b"\0\x01a\0\x01b"].concat();
    (write, bytes)
}

#[test]
fn raft_34_messages_keep_their_bytes() {
    for (message, bytes) in messages() {
        assert_eq!(message.encode(), bytes, "{message:?}");
        assert_eq!(Message::decode(&bytes), Ok(message));
    }
}

#[test]
fn raft_34_bytes_that_are_not_one_message_are_an_error() {
    for (message, bytes) in messages() {
        for length in 0..bytes.len() {
            assert_eq!(Message::decode(&bytes[..length]), Err(DecodeError), "{message:?}");
        }
        assert_eq!(Message::decode(&[&bytes[..], &[0]].concat()), Err(DecodeError), "{message:?}");
    }
    assert_eq!(Message::decode(&[11, 3]), Err(DecodeError), "an unknown kind");
    let commit = Message::Commit { term: Term(1), commit: LogIndex(1 << 62) };
    assert_eq!(Message::decode(&commit.encode()), Err(DecodeError), "an index out of range");
}

#[test]
fn raft_34_a_corrupt_message_is_an_error_or_another_message() {
    let mut rng = Rng::new([1; 32]);
    for (message, bytes) in messages() {
        for _ in 0..200 {
            let mut corrupt = bytes.clone();
            corrupt[rng.below(bytes.len() as u64) as usize] ^= 1 + rng.below(255) as u8;
            assert_ne!(Message::decode(&corrupt).as_ref(), Ok(&message), "{corrupt:?}");
        }
    }
}

#[test]
fn raft_35_writes_keep_their_bytes() {
    for (write, record) in [full_write(), (Write::default(), vec![1, 0, 0, 0, 0])] {
        let bytes = with_checksum(&record);
        assert_eq!(write.encode(), bytes);
        assert_eq!(Write::decode(&bytes), Ok(write));
    }
}

#[test]
fn raft_35_a_torn_or_corrupt_write_is_an_error() {
    let (write, record) = full_write();
    let bytes = write.encode();
    for at in 0..bytes.len() {
        assert_eq!(Write::decode(&bytes[..at]), Err(DecodeError), "cut at {at}");
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 1;
        assert_eq!(Write::decode(&corrupt), Err(DecodeError), "changed at {at}");
    }
    let other_format = [&[2], &record[1..]].concat();
    let trailing = [&record[..], &[0]].concat();
    for record in [&other_format[..], &trailing, &record[..record.len() - 1], &[]] {
        assert_eq!(Write::decode(&with_checksum(record)), Err(DecodeError));
    }
}

#[test]
fn messages_and_writes_fit_into_serde_types() {
    let (write, _) = full_write();
    for (message, _) in messages() {
        let envelope = (message, write.clone());
        assert_eq!(wire::decode(&wire::encode(&envelope)).as_ref(), Ok(&envelope));
        let json = serde_json::to_string(&envelope).unwrap();
        assert_eq!(serde_json::from_str::<(Message, Write)>(&json).unwrap(), envelope);
    }
    assert!(serde_json::from_str::<Message>("[11, 3]").is_err());
}

/// Returns a state with a snapshot up to entry 4, and the entries 5 to 8.
fn stored() -> Stored {
    let runs = vec![run(at(2, 5), b"abc"), run(at(3, 8), b"d")];
    let mut stored = Stored::default();
    stored.apply(Write { reset: Some(snapshot(at(2, 4))), runs, ..Write::default() }).unwrap();
    stored
}

#[test]
fn raft_35_a_write_truncates_before_it_appends() {
    for (from, expected) in [(5, "x"), (7, "abx"), (8, "abcx"), (9, "abcdx")] {
        let mut stored = stored();
        let runs = vec![run(at(4, from), b"x")];
        stored.apply(Write { truncate: Some(LogIndex(from)), runs, ..Write::default() }).unwrap();
        let commands: Vec<Bytes> = stored.runs.iter().flat_map(Run::payloads).collect();
        assert_eq!(commands.concat(), expected.as_bytes());
    }
}

#[test]
fn raft_35_a_write_that_does_not_fit_changes_nothing() {
    let last = at(3, 8);
    let out_of_order = |first| (None, run(first, b"x"), InvalidWrite::OutOfOrder { first, last });
    let first = at(3, 9);
    let from = LogIndex(4);
    for (truncate, run, error) in [
        out_of_order(at(3, 10)),
        out_of_order(at(3, 8)),
        out_of_order(at(2, 9)),
        (None, Run { count: 2, ..run(first, b"x") }, InvalidWrite::Malformed { first }),
        (Some(from), run(at(3, 4), b"x"), InvalidWrite::TruncatesSnapshot { from, base: at(2, 4) }),
        (Some(LogIndex(7)), run(first, b"x"), InvalidWrite::OutOfOrder { first, last: at(2, 6) }),
    ] {
        let mut changed = stored();
        let hard = Some(HardState { term: Term(9), vote: None });
        assert_eq!(
            changed.apply(Write { reset: None, truncate, runs: vec![run], hard }),
            Err(error)
        );
        assert_eq!(format!("{changed:?}"), format!("{:?}", stored()));
    }
}
