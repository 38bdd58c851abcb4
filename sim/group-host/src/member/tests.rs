//! Tests that a host notices a core that breaks its contract.

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::Applying,
    raft::{LogIndex, Term},
};

use super::*;
use crate::disk::Habits;

fn member() -> Member<()> {
    let rng = Rng::new([0; 32]);
    let config = GroupConfig::new(Digest::from("group"), Digest::from("secret"));
    Member::new(config, Disk::new(rng.fork("disk"), Habits::default()), rng)
}

/// Returns the output for one command, which is void if there are no bytes.
fn command(first: u64, bytes: usize) -> Output {
    let term = Term(1);
    let entry = LogIndex(first);
    let first = Index(first);
    let data = Bytes::from(vec![0; bytes]);
    Output::Apply(Applying { term, entry, first, count: 1, data, void: bytes == 0 })
}

fn objects(member: &mut Member<()>, output: Output) -> bool {
    member.output(Instant::ZERO, None, output);
    let effects: Vec<_> = std::iter::from_fn(|| member.poll(Instant::ZERO)).collect();
    effects.iter().any(|effect| matches!(effect, Effect::Violation(_)))
}

#[test]
fn a_machine_that_is_flooded_is_noticed() {
    let mut member = member();
    member.pace.paused_until = Instant::from_millis(1);
    assert!(!objects(&mut member, command(1, limits::APPLY_BYTES)));
    assert!(!objects(&mut member, command(2, limits::COMMANDS_BYTES as usize)));
    assert!(objects(&mut member, command(3, 1)));
}

#[test]
fn only_a_gap_may_skip_indexes() {
    let mut member = member();
    assert!(!objects(&mut member, command(1, 0)));
    assert!(objects(&mut member, command(1, 0)));
    assert!(objects(&mut member, command(3, 0)));
    assert!(!objects(&mut member, command(1 + limits::GAP_MIN, 0)));
}
