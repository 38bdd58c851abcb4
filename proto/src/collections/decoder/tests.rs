//! Tests snapshots that are encoded and decoded in pieces (GRP-106).

use alloc::{sync::Arc, vec};
use core::fmt;

use super::*;
use crate::{
    collections::{
        Blob, Encoder, Lease, Leased, Ranking, Register, RestoreError, Sequence, State, Table,
        btree::{Tree, drain::Drain},
        ranking, register, sequence,
        table::{Command, Step},
    },
    groups::Index,
    wire,
};

/// A decoder that gets `size` bytes at a time.
fn trickle(bytes: &[u8], size: usize) -> Decoder<'_> {
    let mut pieces = bytes.chunks(size);
    Decoder::new(move |into| pieces.next().map(|piece| into.extend_from_slice(piece)).is_some())
}

fn pairs() -> impl Iterator<Item = (Blob, Blob)> {
    (0..1_100_u16).map(|n| (Blob::from(&n.to_be_bytes()[..]), vec![7; usize::from(n % 150)].into()))
}

/// Checks the encoder against the stored format, and decodes that in pieces of several sizes.
fn check<T: PartialEq + fmt::Debug>(
    content: &T,
    encoder: Encoder,
    expected: &[u8],
    decode: impl Fn(&mut Decoder<'_>) -> Result<T, RestoreError>,
) {
    assert_eq!(encoder.count_bytes(), expected.len() as u64);
    let pieces: Vec<_> = encoder.collect();
    assert!(pieces.iter().all(|piece| piece.len() < limits::SNAPSHOT_PIECE + 200));
    assert!(pieces.concat() == expected);
    for size in [1, 7, 4_096] {
        assert_eq!(decode(&mut trickle(expected, size)).as_ref(), Ok(content));
        assert!(decode(&mut trickle(&expected[..expected.len() - 1], size)).is_err());
    }
}

#[test]
fn grp_106_a_table_keeps_its_format() {
    for versioned in [false, true] {
        let (mut table, mut expected) = (Table::default(), Vec::new());
        if versioned {
            table.apply(Command::EnableVersions, Index(1), drop);
            expected.extend([0xff; 10].into_iter().chain([1]));
        }
        for ((key, value), at) in pairs().zip((2..).map(Index)) {
            let leased = (at.0 % 3 == 0).then_some(Leased { lease: Lease::For(9), since: at });
            wire::encode_into(&(&key, &value, leased), &mut expected);
            if versioned {
                wire::encode_into(&at, &mut expected);
            }
            let then = vec![match leased {
                Some(leased) => Step::Lend(key, value, leased.lease),
                None => Step::Set(key, value),
            }];
            table.apply(Command::Transact { when: vec![], then, or_else: vec![] }, at, drop);
        }
        check(&table, table.encoder(), &expected, Table::decode);
    }
}

#[test]
fn grp_106_the_other_collections_keep_their_formats() {
    let (mut sequence, mut expected) = (Sequence::default(), Vec::new());
    sequence.apply(sequence::Command::Extend(pairs().map(|(_, value)| value).collect()), drop);
    pairs().for_each(|(_, value)| wire::encode_into(&value, &mut expected));
    check(&sequence.digest(), sequence.encoder(), &expected, |from| {
        Ok(Sequence::decode(from)?.digest())
    });

    let (mut ranking, mut expected) = (Ranking::new(5_000), Vec::new());
    for (key, value) in pairs() {
        let ranked = ranking::Ranked { priority: "high".into(), key, value };
        wire::encode_into(&ranked, &mut expected);
        ranking.apply(ranking::Command::Insert(vec![ranked]), drop);
    }
    check(&ranking, ranking.encoder(), &expected, |from| {
        Ok(Ranking::decode(from)?.with_capacity(5_000))
    });

    let mut register = Register::default();
    register.apply(register::Command::Set(Some("value".into())), drop);
    check(&register, register.encoder(), b"\x01\x05value", Register::decode);
    assert!(Register::decode(&mut Decoder::of(b"\x01\x05value and more")).is_err());
}

#[test]
fn a_section_is_decoded_exactly() {
    let one = |from: &mut Decoder<'_>| from.decode::<Blob>();
    for size in [1, 100] {
        let mut from = trickle(b"\x02ab\x01c", size);
        assert_eq!(from.section(3, |from| from.decode_last()), Ok(Blob::from("ab")));
        assert_eq!(from.decode_last(), Ok(Blob::from("c")));
        assert!(trickle(b"\x02ab\x01c", size).section(2, one).is_err(), "too short for the value");
        assert!(trickle(b"\x02ab\x01c", size).section(4, one).is_err(), "not used up");
        let truncated = trickle(b"\x02ab", size).section(1 << 33, Sequence::decode);
        assert!(truncated.is_err());
    }
}

#[test]
fn grp_106_passed_entries_are_released() {
    let (mut tree, value) = (Tree::default(), Arc::new(()));
    (0..1_000).for_each(|key| drop(tree.insert(key, Arc::clone(&value))));
    let mut drain = Drain::new(tree);
    for key in 0..1_000 {
        assert_eq!(drain.advance().map(|(key, _)| *key), Some(key));
        assert!(Arc::strong_count(&value) <= 1_000 - key + 32);
    }
    assert!(drain.advance().is_none());
}
