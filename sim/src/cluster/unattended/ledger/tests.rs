//! Each rule can fail, and each documented limit excuses only its own case.

use std::time::Duration;

use mosaik_proto::{
    PeerId,
    raft::{ReplicaId, StorageId},
    time::UnixMillis,
};

use super::*;

const OLD: Lineage = Lineage([1; 16]);
const NEW: Lineage = Lineage([2; 16]);
const LONG: Duration = Duration::from_secs(600);

fn replica_id(host: usize, replica: u8) -> ReplicaId {
    ReplicaId { peer: PeerId::from_bytes([host as u8; 32]), id: StorageId([replica; 16]) }
}

/// Returns the view of a connected member with a new, empty replica.
fn blank(host: usize) -> View {
    let bonds = (0..9).map(|peer| replica_id(peer, 0).peer).collect();
    View { replica: Some(replica_id(host, 1)), bonds, ..View::default() }
}

fn in_new(host: usize, keys: &[u64]) -> View {
    let keys = keys.iter().copied().collect();
    View { lineage: Some(NEW), is_online: true, has_commands: true, keys, ..blank(host) }
}

/// Returns a working group with key 0. Its first hosts vote, and may have disks.
fn group(writers: usize, voters: usize, has_disks: bool) -> Ledger {
    let mut ledger = Ledger::new(false);
    let key = ledger.writes.begin(OLD);
    ledger.writes.acknowledge(key);
    for host in 0..writers {
        ledger.members.start(HostId(host), true, has_disks && host < voters);
        let view = View {
            replica: Some(replica_id(host, 0)),
            lineage: Some(OLD),
            voters: (0..voters).map(|voter| replica_id(voter, 0)).collect(),
            leads: host == 0,
            ..in_new(host, &[key])
        };
        ledger.observe(HostId(host), view);
    }
    assert_eq!(settle(&mut ledger, OLD, &[key], None), None);
    ledger
}

fn cache(writers: usize, voters: usize) -> Ledger {
    let mut ledger = group(writers, voters, false);
    ledger.lineages.is_cache = true;
    ledger
}

fn end(ledger: &mut Ledger, hosts: &[usize], is_heard: bool) {
    for host in hosts {
        ledger.members.begin_exit(HostId(*host));
        ledger.end(HostId(*host), is_heard);
    }
}

fn settle(
    ledger: &mut Ledger,
    lineage: Lineage,
    keys: &[u64],
    promise: Option<Demand>,
) -> Option<Rule> {
    ledger.writes.begin_read();
    ledger.settle(lineage, &keys.iter().copied().collect(), promise).err().map(|it| it.rule)
}

/// Returns the rule that is broken if a host keeps showing this view.
fn show(ledger: &mut Ledger, host: usize, view: View) -> Option<Rule> {
    ledger.observe(HostId(host), view);
    ledger.now = ledger.now + LONG;
    ledger.check().err().map(|violation| violation.rule)
}

/// Returns the rule that is broken if the group stays down.
fn stall(ledger: &Ledger, promise: Option<Demand>) -> Rule {
    match Verdict::after(LONG, ledger.demand(promise)) {
        Verdict::Fail(demand) => demand.rule,
        verdict => panic!("{verdict:?}"),
    }
}

#[test]
fn a_replica_is_discarded_only_for_one_that_covers_it() {
    assert_eq!(show(&mut group(3, 3, false), 1, in_new(1, &[0, 7])), None);
    assert_eq!(show(&mut group(3, 3, false), 1, in_new(1, &[7, 8])), Some(Rule::NoDiscard));
    assert_eq!(show(&mut group(3, 3, false), 1, blank(1)), Some(Rule::NoDiscard));
}

#[test]
fn a_replica_on_a_disk_is_judged_across_a_restart() {
    let mut ledger = group(3, 3, true);
    ledger.now = ledger.now + LONG;
    end(&mut ledger, &[1], false);
    ledger.members.start(HostId(1), true, true);
    assert_eq!(show(&mut ledger, 1, in_new(1, &[])), Some(Rule::NoDiscard));
}

#[test]
fn only_a_yield_for_that_member_permits_a_loss() {
    let yields = |only| Order::Yield { from: OLD, only };
    for (order, rule) in [
        (yields(None), None),
        (yields(Some(HostId(1))), None),
        (yields(Some(HostId(2))), Some(Rule::NoDiscard)),
        (Order::Recover(HostId(2)), Some(Rule::NoDiscard)),
    ] {
        let mut ledger = group(3, 3, true);
        ledger.orders.push(order);
        assert_eq!(show(&mut ledger, 1, in_new(1, &[])), rule, "{order:?}");
    }
}

#[test]
fn only_readers_copies_and_caches_may_lose_writes_with_a_notice() {
    let groups: [(fn() -> Ledger, bool); 4] = [
        (|| group(4, 3, true), true),
        (|| cache(4, 3), true),
        (|| group(4, 1, false), false),
        (|| group(4, 3, false), false),
    ];
    for (group, is_exempt) in groups {
        assert_eq!(show(&mut group(), 3, in_new(3, &[])), Some(Rule::NoDiscard));
        let mut ledger = group();
        ledger.report(HostId(3), Report::WritesDiscarded(OLD));
        assert_eq!(show(&mut ledger, 3, in_new(3, &[])).is_none(), is_exempt);
    }
}

#[test]
fn nobody_bootstraps_with_data_or_beside_it() {
    let founder = View { leads: true, ..in_new(3, &[]) };
    assert_eq!(show(&mut group(4, 3, false), 3, founder.clone()), Some(Rule::NoEmptyStart));
    let cut_off = View { bonds: BTreeSet::new(), ..founder.clone() };
    for (view, rule) in [(founder, Some(Rule::NoEmptyStart)), (cut_off, None)] {
        let mut ledger = group(3, 3, false);
        ledger.members.start(HostId(3), true, false);
        ledger.observe(HostId(3), blank(3));
        assert_eq!(show(&mut ledger, 3, view), rule);
    }
}

#[test]
fn a_promise_holds_whatever_became_of_the_voters() {
    let mut ledger = group(5, 5, false);
    assert_eq!(stall(&ledger, None), Rule::Progress);
    end(&mut ledger, &[2, 3, 4], false);
    assert_eq!(stall(&ledger, Some(Demand::EXTRA_PROCESS)), Rule::ExtraProcess);
    assert_eq!(stall(&ledger, Some(Demand::ZONE)), Rule::FailureDomains);
    assert_eq!(stall(&ledger, Some(Demand::HANDOVER)), Rule::Handover);
    assert_eq!(stall(&ledger, None), Rule::Guidance);
}

#[test]
fn a_handover_keeps_the_data_or_reports_failure() {
    for is_reported in [false, true] {
        let mut ledger = group(1, 1, false);
        if is_reported {
            ledger.report(HostId(0), Report::HandoverFailed);
        }
        end(&mut ledger, &[0], true);
        let rule = settle(&mut ledger, NEW, &[], Some(Demand::HANDOVER));
        assert_eq!(rule, (!is_reported).then_some(Rule::Handover));
    }
}

#[test]
fn a_group_must_resume_once_its_diskless_dead_are_proven_dead() {
    for (has_disks, rule) in [(false, Rule::SelfRecovery), (true, Rule::Guidance)] {
        let mut ledger = group(2, 2, has_disks);
        end(&mut ledger, &[1], true);
        assert_eq!(stall(&ledger, None), rule);
    }
    let mut ledger = cache(4, 3);
    end(&mut ledger, &[1, 2, 3], false);
    for host in 1..=3 {
        assert_eq!(stall(&ledger, None), Rule::Guidance, "h{host} is only silent");
        ledger.members.start(HostId(host), true, false);
        ledger.observe(HostId(host), blank(host));
    }
    assert_eq!(stall(&ledger, None), Rule::SelfRecovery);
    ledger.lineages.is_cache = false;
    assert_eq!(stall(&ledger, None), Rule::Guidance);
}

#[test]
fn an_automatic_recovery_needs_a_cache_a_dead_majority_and_a_notice() {
    for (is_cache, dead, is_reported, rule) in [
        (true, &[1][..], true, Some(Rule::Durability)),
        (true, &[1, 2], false, Some(Rule::SelfRecovery)),
        (true, &[1, 2], true, None),
        (false, &[1, 2], true, Some(Rule::Durability)),
    ] {
        let mut ledger = if is_cache { cache(3, 3) } else { group(3, 3, false) };
        end(&mut ledger, dead, true);
        if is_reported {
            ledger.report(HostId(0), Report::Recovered);
        }
        let fork = View { leads: true, parent: Some(OLD), ..in_new(0, &[0]) };
        assert_eq!(show(&mut ledger, 0, fork), rule);
    }
}

#[test]
fn a_write_is_lost_only_with_a_majority_and_a_refused_one_stays_absent() {
    for (dead, rule) in [(&[2, 3][..], Some(Rule::Durability)), (&[1, 2, 3], None)] {
        let mut ledger = group(4, 4, false);
        end(&mut ledger, dead, false);
        assert_eq!(settle(&mut ledger, NEW, &[], None), rule);
    }
    let mut ledger = group(3, 3, false);
    let key = ledger.writes.begin(OLD);
    ledger.writes.refuse(key);
    assert_eq!(settle(&mut ledger, OLD, &[0, key], None), Some(Rule::Durability));
}

#[test]
fn a_forbidden_second_cluster_fails_with_its_first_write() {
    for (has_commands, rule) in [(false, None), (true, Some(Rule::NoEmptyStart))] {
        let mut ledger = group(3, 3, true);
        ledger.forbids_rivals = Some("the seeds know the servers");
        ledger.members.start(HostId(3), true, false);
        let founder = View { leads: true, has_commands, bonds: BTreeSet::new(), ..in_new(3, &[]) };
        assert_eq!(show(&mut ledger, 3, founder), rule);
    }
}

#[test]
fn a_second_cluster_is_excused_only_if_no_holder_is_in_reach_and_most_seeds_knew_nothing() {
    let broken = Some(Rule::NoEmptyStart);
    for (are_informed, beside_holder, rule) in
        [(false, 0, None), (true, 0, broken), (false, 3, broken)]
    {
        let mut ledger = group(3, 3, true);
        ledger.are_seeds_informed = are_informed;
        ledger.beside_holder = vec![HostId(beside_holder)];
        ledger.members.start(HostId(3), true, false);
        let founder = View { leads: true, bonds: BTreeSet::new(), ..in_new(3, &[]) };
        assert_eq!(show(&mut ledger, 3, founder), rule);
    }
}

#[test]
fn older_disks_lose_a_split_brain_only_to_disks() {
    let younger = Some(Lineage::new([2; 16], UnixMillis(1)));
    for (has_disk, rule) in [(true, None), (false, Some(Rule::Durability))] {
        let mut ledger = group(3, 3, true);
        ledger.members.start(HostId(3), true, has_disk);
        let rival = View {
            lineage: younger,
            voters: [replica_id(3, 1)].into(),
            bonds: BTreeSet::new(),
            ..in_new(3, &[])
        };
        assert_eq!(show(&mut ledger, 3, rival), None);
        let loser = View { stopped_by: younger, ..ledger.members.on(HostId(0)).view.clone() };
        assert_eq!(show(&mut ledger, 0, loser), rule);
    }
}
