use super::*;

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
    assert!(!small.admits_growth(volume, 0));
    second.leave(volume);
    assert!(small.admits_growth(volume, 0));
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
