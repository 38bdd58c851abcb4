use super::*;

const OTHER: PeerId = PeerId::from_bytes([1; 32]);
const LIVE: u64 = 1 << 30;

fn volume(free: u64) -> Volume {
    let mut volume = Volume::default();
    volume.set_free(free);
    volume
}

fn holding(live: u64, volume: &mut Volume) -> Account {
    let mut account = Account::default();
    account.join(volume);
    account.set_live(volume, live);
    account
}

#[test]
fn store_77_a_store_limits_the_others_until_it_leaves() {
    let volume = &mut volume(LIVE);
    let (mut first, mut second) = (holding(LIVE, volume), holding(LIVE, volume));
    let small = holding(1_000, volume);
    first.leave(volume);
    assert!(!small.admits_growth(volume, &Demand::default()));
    second.leave(volume);
    assert!(small.admits_growth(volume, &Demand::default()));
}

#[test]
fn store_78_a_snapshot_waits_for_one_that_leaves_it_no_room() {
    let (free, volume) = (LIVE / 2 * 3, &mut Volume::default());
    let (mut first, mut second) = (holding(LIVE, volume), holding(LIVE, volume));
    assert!(first.take_turn(volume, free, false) && !second.take_turn(volume, free, false));
    assert!(first.end_snapshot(volume) && second.take_turn(volume, free, true));
}

#[test]
fn store_88_slack_leaves_room_for_a_second_snapshot() {
    for (free, has_slack) in [(2 * LIVE, false), (LIVE / 2 * 5, true)] {
        let volume = &mut volume(free);
        assert_eq!(holding(LIVE, volume).has_slack(volume), has_slack);
    }
}

#[test]
fn store_89_files_are_not_held_in_the_room_that_their_removal_gives_back() {
    let volume = &mut volume(LIVE / 2 * 5);
    let mut account = holding(LIVE, volume);
    assert!(account.can_free_later(volume));
    account.on_staged(volume, LIVE);
    assert!(account.has_slack(volume) && !account.can_free_later(volume));
}

const MB: u64 = 1_000_000;

fn write(bytes: u64, entries: u64, pending_writes: u64) -> Demand {
    Demand {
        bytes,
        entries,
        pending_bytes: bytes * pending_writes,
        pending_writes,
        ends_job: false,
    }
}

/// Judges a write on a node whose other members have this much memory left.
fn admit(room: MemoryRoom, demand: Demand, growth: i64) -> Result<(), Rejection> {
    let mut account = Account::default();
    account.set_others_memory(Some((OTHER, MemberRoom { room, capacity: u64::MAX })));
    account.admit(
        &Volume::default(),
        &demand,
        Some(Effect { logged: demand.bytes, growth, adds_entries: true }),
    )
}

#[test]
fn mem_03_small_entries_count_with_their_overhead_and_pending_writes_count() {
    let room = MemoryRoom { growth: 10 * MB, rewrites: 20 * MB };
    let fits = |demand| admit(room, demand, 1_000).is_ok();
    assert!(fits(write(MB, 1, 0)) && !fits(write(MB, 100_000, 0)));
    assert!(fits(write(10, 1, 50_000)) && !fits(write(10, 1, 100_000)));
    let after_large_ones = Demand { pending_bytes: 2 * MB, pending_writes: 2, ..write(10, 1, 0) };
    let after_small_ones = Demand { pending_writes: 1_000, ..write(100_000, 10_000, 1) };
    assert!(fits(after_large_ones) && fits(after_small_ones));
}

#[test]
fn mem_03_full_memory_takes_writes_that_do_not_grow() {
    let full = MemoryRoom { growth: 0, rewrites: 10 * MB };
    assert_eq!(admit(full, write(10, 1, 0), 10), Err(Rejection::MemoryFull));
    assert_eq!(admit(full, write(MB, 1, 1), 0), Ok(()));
    assert_eq!(admit(full, write(MB, 1, 5), 0), Err(Rejection::MemoryFull));
    let exhausted = MemoryRoom { growth: 0, rewrites: 0 };
    assert_eq!(admit(exhausted, write(MB, 1, 0), 0), Err(Rejection::MemoryFull));
    assert_eq!(admit(exhausted, write(100, 1, 10), 0), Ok(()), "a lock or a counter");
    assert_eq!(admit(exhausted, write(MB, 1, 0), -2_000_000), Ok(()));
}

#[test]
fn mem_03_queued_writes_count_once_where_they_are_measured() {
    let room = MemoryRoom { growth: 50 * MB, rewrites: 60 * MB };
    for is_measured in [false, true] {
        let mut account = Account::default();
        account.set_own_memory(Some(NodeRoom {
            room,
            limit: u64::MAX,
            is_tight: false,
            is_measured,
            content: 0,
        }));
        assert_eq!(account.admits_growth(&Volume::default(), &write(MB, 1, 200)), is_measured);
    }
}

#[test]
fn mem_04_what_a_member_has_yet_to_receive_takes_its_room() {
    let room = MemoryRoom { growth: 50 * MB, rewrites: 60 * MB };
    let (mut member, mut writer) = (Account::default(), Account::default());
    member.set_own_memory(Some(NodeRoom {
        room,
        limit: u64::MAX,
        is_tight: false,
        is_measured: true,
        content: 0,
    }));
    writer.set_others_memory(member.own_memory().map(|own| (OTHER, own.announcement())));
    writer.set_content(49 * MB);
    assert!(!writer.admits_growth(&Volume::default(), &write(MB, 1, 0)));

    // The member has reused freed memory, so that its room is the same.
    assert!(!member.set_content(MB) && member.set_content(49 * MB));
    writer.set_others_memory(member.own_memory().map(|own| (OTHER, own.announcement())));
    assert!(writer.admits_growth(&Volume::default(), &write(MB, 1, 0)));
}

#[test]
fn mem_34_a_refusal_names_the_member_whose_room_did_not_suffice() {
    let me = PeerId::from_bytes([2; 32]);
    let room = |bytes| MemoryRoom { growth: bytes, rewrites: bytes };
    for (own, other, full) in [(MB, 50 * MB, me), (50 * MB, MB, OTHER)] {
        let mut account = Account::default();
        let own = NodeRoom {
            room: room(own),
            limit: u64::MAX,
            is_tight: false,
            is_measured: true,
            content: 0,
        };
        account.set_own_memory(Some(own));
        account.set_others_memory(Some((OTHER, MemberRoom { room: room(other), capacity: other })));
        assert_eq!(account.last_full_member(me), None);
        let refusal = account.admit(&Volume::default(), &write(MB, 1, 0), None);
        assert_eq!(refusal, Err(Rejection::MemoryFull));
        assert_eq!(account.last_full_member(me), Some(full));

        for (is_behind, is_voter, full) in
            [(true, false, me), (false, false, OTHER), (false, true, full)]
        {
            account.on_refused_by_group(is_behind, is_voter);
            assert_eq!(account.last_full_member(me), Some(full));
        }
    }
}
