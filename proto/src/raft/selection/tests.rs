use alloc::{string::String, vec::Vec};

use super::*;
use crate::{rng::Rng, support::fixtures::replica_id};

const MANUAL: VoterPolicy =
    VoterPolicy { max_voters: 5, founders: 1, autopilot: false, occasion: Occasion::Later };
const AUTOPILOT: VoterPolicy = VoterPolicy { autopilot: true, ..MANUAL };

/// Parses a member: `V`oter, `S`table or `N`ew; then `m` in memory, `l` leaving, `r` resigned,
/// `u` unreachable, `e` expired, `d` proven dead, `h` on the leader's host, and a digit for its domain.
fn candidate(at: usize, text: &str) -> Candidate {
    let has = |flags: &str| text.chars().any(|it| flags.contains(it));
    Candidate {
        replica: replica_id(at as u8 + 1),
        standing: match &text[..1] {
            "V" => Standing::Voter,
            "S" => Standing::Stable,
            _ => Standing::New,
        },
        health: match (has("ud"), has("e")) {
            (true, _) => Health::Unreachable,
            (_, true) => Health::Expired,
            _ => Health::Responsive,
        },
        must_go: has("rd"),
        is_superseded: has("d"),
        is_founder: false,
        profile: Profile {
            is_diskless: has("m"),
            is_on_host: has("h"),
            is_leaving: has("l"),
            is_usable: true,
            domain: text.bytes().find(u8::is_ascii_digit).map(|it| FailureDomain([it; 8])),
            preference: u64::MAX - at as u64,
            ..Profile::default()
        },
    }
}

/// Checks who votes after each choice (`x`), and that the next choice changes nothing.
#[track_caller]
fn check(policy: &VoterPolicy, rows: &[(&str, &str)]) {
    for (members, expected) in rows {
        let mut all: Vec<_> =
            members.split(' ').enumerate().map(|(at, text)| candidate(at, text)).collect();
        if let Some(voters) = select_voters(&all, policy) {
            for member in &mut all {
                let without_vote = member.standing.max(Standing::Stable);
                member.standing =
                    if voters.contains(&member.replica) { Standing::Voter } else { without_vote };
            }
        }
        let votes: String = all.iter().map(|it| if it.is_voter() { 'x' } else { '.' }).collect();
        assert_eq!(votes, *expected, "{members}");
        all.retain(|it| it.is_voter() || it.responds());
        assert_eq!(select_voters(&all, policy), None, "{members}");
    }
}

#[test]
fn raft_19_absent_voters_are_replaced_before_the_set_grows() {
    check(
        &MANUAL,
        &[
            ("V V V N", "xxxx"),
            ("V V Vu N", "xx.x"),
            ("V Vu N", "xx."),
            ("V V Ve", "xxx"),
            ("V V V Ve Ve", "xxx.."),
            ("Vm Vmd", "x."),
            ("Vm Vm Vmd", "xx."),
            ("V Vr Vu", "x.."),
            ("V Nm", "x."),
            ("V Nm Nm", "x.."),
        ],
    );
}

#[test]
fn raft_40_voters_are_ranked() {
    check(
        &MANUAL,
        &[
            ("V V Vl Vl Vl N N N", "xx...xxx"),
            ("V V Vl Sm", "xxx."),
            ("V V V Vl Vl", "xxxxx"),
            ("V Vm Vm Vm Vm N", "xxxxx."),
            ("V Vm Vm Vm Vm S", "xxxx.x"),
            ("V1 V1 V1 V2 V2 N3", "xxxxx."),
            ("V1 V1 V1 V2 V2 S3", "xx.xxx"),
            ("V1 N1 N1 N2 N2 N2 N3 N3 N3", "xx.xx.x.."),
            ("V1 V1 V1 V2 V3", "x..xx"),
        ],
    );
}

#[test]
fn raft_41_durable_members_vote_and_diskless_ones_wait() {
    for policy in [&MANUAL, &AUTOPILOT] {
        check(
            policy,
            &[
                ("Vm Nm Nm", "x.."),
                ("Vm Sm Sm", "xxx"),
                ("Vmr Nm", ".x"),
                ("V Sm Sm", "x.."),
                ("V V Vu Sm", "xxx."),
                ("Vm Vm N", "xxx"),
                ("V Vm Vmu Sm", "xx.x"),
                ("Vm Vm Vm N N N", "...xxx"),
            ],
        );
    }
}

#[test]
fn raft_41_only_the_second_writer_of_a_host_votes_at_once() {
    let pair = |members: &str| {
        let all = Vec::from_iter(members.split(' ').enumerate().map(|(at, it)| candidate(at, it)));
        select_voters(&all, &AUTOPILOT)
    };
    assert_eq!(pair("Vmh Nm Nmh Nmh"), Some(Voters::new([1, 3].map(replica_id))));
    assert_eq!(pair("Vmhr Vmh Nmh"), Some(Voters::new([2, 3].map(replica_id))));
    assert_eq!(pair("Vmh Nmh N"), Some(Voters::new([replica_id(3)])));
    for members in ["Vmh Nm", "Vmh Vmh Nmh", "Vmh Nmhl"] {
        assert_eq!(pair(members), None, "{members}");
    }
}

#[test]
fn raft_44_autopilot_keeps_sets_odd() {
    check(&AUTOPILOT, &[("V V V S", "xxx."), ("V V V Vl Vl", "xxx.."), ("V V Vl", "xxx")]);
}

/// A leader that commits alone applies one choice after another within a single step.
#[test]
fn raft_19_the_choice_comes_to_rest() {
    let mut rng = Rng::new([1; 32]);
    for round in 0..mosaik_testkit::size::pick(5_000, 200_000) {
        let policy = VoterPolicy { max_voters: 1 + round % 5, autopilot: round % 2 == 0, ..MANUAL };
        let mut pick = |options: &[&'static str]| options[rng.below(options.len() as u64) as usize];
        let mut member = || {
            let state = pick(&["V", "V", "V", "Vl", "Vr", "Vu", "Ve", "Vd", "S", "N", "Nr"]);
            [state, pick(&["", "m", "mh"]), pick(&["", "1", "2", "3"])].concat()
        };
        let members: Vec<String> = (0..2 + round % 7).map(|_| member()).collect();
        let mut all: Vec<_> =
            members.iter().enumerate().map(|(at, text)| candidate(at, text)).collect();
        let mut changes = 0;
        while let Some(voters) = select_voters(&all, &policy) {
            changes += 1;
            assert!(changes < 5, "{members:?} {policy:?}");
            for member in &mut all {
                let without_vote = member.standing.max(Standing::Stable);
                member.standing =
                    if voters.contains(&member.replica) { Standing::Voter } else { without_vote };
            }
            all.retain(|it| it.is_voter() || it.responds());
        }
    }
}

fn elect(all: &mut [Candidate], voters: &Voters) {
    for member in all {
        member.standing =
            if voters.contains(&member.replica) { Standing::Voter } else { Standing::Stable };
    }
}

#[test]
fn raft_43_only_an_equal_learner_takes_a_vote_of_a_sound_set() {
    let parse = |members: &str| -> Vec<_> {
        members.split(' ').enumerate().map(|(at, text)| candidate(at, text)).collect()
    };
    for members in [
        "V V V S",
        "N V V V",
        "Sl V V V",
        "Sm V V V",
        "S V V",
        "S V Vu V",
        "S Vl V V",
        "V1 S1 V2 V3",
        "S V1 V2 V3",
    ] {
        assert_eq!(spread_votes(&parse(members), &|_| true), None, "{members}");
    }
    let mut all = parse("S V V V");
    all[3].standing = Standing::Leader;
    assert_eq!(spread_votes(&all, &|_| true), Some(Voters::new([1, 2, 4].map(replica_id))));
    all[0].profile.is_weaker = true;
    assert_eq!(spread_votes(&all, &|_| true), None);
}

/// [`select_voters`] also runs alone, so it must accept each step.
#[test]
fn raft_43_spreading_ends_and_is_never_undone() {
    let mut rng = Rng::new([2; 32]);
    let mut exchanges = 0;
    for round in 0..mosaik_testkit::size::pick(3_000, 100_000) {
        let policy = VoterPolicy { max_voters: 3 + round % 5, ..AUTOPILOT };
        let mut pick = |options: &[&'static str]| options[rng.below(options.len() as u64) as usize];
        let mut member =
            || [pick(&["V", "S"]), pick(&["", "m"]), pick(&["", "1", "1", "2", "3", "4"])].concat();
        let members: Vec<String> = (0..4 + round % 9).map(|_| member()).collect();
        let mut all: Vec<_> =
            members.iter().enumerate().map(|(at, text)| candidate(at, text)).collect();
        while let Some(voters) = select_voters(&all, &policy) {
            elect(&mut all, &voters);
        }
        let limit = exchanges + all.len();
        while let Some(voters) = spread_votes(&all, &|_| true) {
            elect(&mut all, &voters);
            exchanges += 1;
            assert!(exchanges < limit, "{members:?}");
            assert_eq!(select_voters(&all, &policy), None, "{members:?} {policy:?}");
        }
    }
    assert!(exchanges > 100);
}
