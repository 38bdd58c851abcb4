//! The target `deltas`: arbitrary bytes as deltas of an eventual collection.

use bytes::Bytes;
use mosaik_proto::{
    eventual::{Delta, Loader, ReplicaId, State, Write},
    time::UnixMillis,
};

use super::input::Input;

/// Merges each piece of the input into a state, and writes to the state in between.
pub fn deltas(data: &[u8]) {
    let (mut input, mut state) = (Input::new(data), State::default());
    while let Some(verb) = input.verb() {
        let bytes = input.bytes();
        if verb % 4 == 0 {
            let index = u64::from(verb >> 5);
            let write = match verb >> 2 & 7 {
                0 => Write::Clear,
                1 => Write::Add(1),
                2 => Write::Remove(bytes.into()),
                3 => Write::RemoveAt(index..index + 2),
                4 | 5 => Write::InsertAt(index, vec![bytes.into(); 2]),
                _ => Write::Insert(bytes.into(), bytes.into()),
            };
            let mut copy = state.clone();
            if let Ok((_, delta)) = state.write(writer(0), UnixMillis(0), write) {
                copy.merge(&delta).expect("the delta of a write is valid");
            }
            assert_eq!(copy.content(), state.content());
        } else {
            merge(&mut state, &Delta(Bytes::copy_from_slice(bytes)));
        }
    }
    let (snapshot, mut loader) = (state.snapshot().collect::<Vec<_>>().concat(), Loader::default());
    snapshot.chunks(7).for_each(|chunk| loader.feed(chunk).expect("a snapshot is valid"));
    assert_eq!(loader.finish().expect("a snapshot is whole").content(), state.content());
}

fn merge(state: &mut State, delta: &Delta) {
    let before = state.clone();
    if state.merge(delta).is_err() {
        return assert_eq!(state.content(), before.content(), "an invalid delta changes nothing");
    }
    assert!(state.content().seen().covers(before.content().seen()));
    assert!(state.content().len() <= before.content().len() + delta.0.len() / 4);
    let once = state.clone();
    state.merge(delta).expect("a delta stays valid");
    assert_eq!(state.content(), once.content(), "merging is idempotent");
}

fn writer(number: u8) -> ReplicaId {
    ReplicaId::from_bytes([number; 16])
}

/// The deltas of three writers, and then their snapshot, each followed by a local write.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let entries = ["a", "b", "a"].map(|key| (key.into(), "value".into()));
    let writes = [
        Write::Extend(entries.into()),
        Write::Remove("b".into()),
        Write::InsertAt(0, vec!["x".into()]),
        Write::Add(3),
    ];
    let mut state = State::default();
    let framed = |delta: &[u8]| [&[1, delta.len() as u8], delta, &[16, 1, b'k']].concat();
    let write =
        |(at, write): (u8, Write)| state.write(writer(at % 3), UnixMillis(at.into()), write);
    let all: Vec<_> = (0..).zip(writes).flat_map(write).flat_map(|it| framed(&it.1.0)).collect();
    vec![all, framed(&state.snapshot().collect::<Vec<_>>().concat())]
}
