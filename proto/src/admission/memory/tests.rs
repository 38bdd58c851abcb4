use super::*;
use crate::admission::Purpose;

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 512 * MIB;
const MARGIN: u64 = 56 * MIB;

fn hold(memory: &mut Memory, footprint: Footprint) {
    memory.set_footprint(memory.held, footprint);
}

fn bytes(bytes: u64) -> Footprint {
    Footprint { bytes, ..Footprint::default() }
}

fn measure(memory: &mut Memory, used: u64) -> NodeRoom {
    memory.room_for(Usage { limit: LIMIT, used: Some(used) }, Instant::ZERO)
}

#[test]
fn mem_01_growth_ends_at_the_margin_and_rewrites_at_half_of_it() {
    let memory = &mut Memory::default();
    hold(memory, bytes(300 * MIB));
    let room = |memory: &mut Memory, free| measure(memory, LIMIT - free).room;
    assert_eq!(room(memory, MARGIN + MIB), MemoryRoom { growth: MIB, rewrites: MARGIN / 2 + MIB });
    assert_eq!(room(memory, MARGIN), MemoryRoom { growth: 0, rewrites: MARGIN / 2 });
    assert_eq!(room(memory, MARGIN / 2), MemoryRoom { growth: 0, rewrites: 0 });
}

#[test]
fn mem_01_a_program_that_nearly_fills_its_limit_can_keep_a_little_data() {
    let memory = &mut Memory::default();
    hold(memory, bytes(MIB));
    assert_eq!(measure(memory, LIMIT - 8 * MIB).room.growth, 2 * MIB);
}

#[test]
fn mem_01_filling_the_room_at_once_leaves_the_margin() {
    for used in [0, 100 * MIB, 500 * MIB] {
        let memory = &mut Memory::default();
        let growth = measure(memory, used).room.growth;
        assert!(LIMIT - used - growth >= MARGIN.min(2 * growth), "{used}");
    }
}

#[test]
fn mem_02_removals_make_room_although_the_allocator_keeps_the_memory() {
    let (memory, used) = (&mut Memory::default(), LIMIT - MARGIN + MIB);
    hold(memory, bytes(400 * MIB));
    assert_eq!(measure(memory, used).room.growth, 0);
    hold(memory, bytes(100 * MIB));
    assert!(measure(memory, used).room.growth > 20 * MIB);
    assert_eq!(measure(memory, LIMIT - MARGIN / 2).room.growth, 0, "it is not reused");
    hold(memory, bytes(398 * MIB));
    assert_eq!(measure(memory, used).room.growth, MIB, "it is reused");
}

#[test]
fn mem_02_a_snapshot_in_memory_counts_once_before_while_and_after_it_is_taken() {
    let (memory, live) = (&mut Memory::default(), 100 * MIB);
    hold(memory, Footprint { snapshot: live, ..bytes(live) });
    let before = measure(memory, 2 * live);
    assert_eq!(before.room.growth, LIMIT - MARGIN - 3 * live);
    memory.on_staged(live);
    assert_eq!(measure(memory, 3 * live), before);
    memory.end_snapshot(live, Instant::ZERO);
    assert_eq!(measure(memory, 3 * live), before);
    assert_eq!(measure(memory, 2 * live), before);
}

#[test]
fn mem_05_many_entries_make_memory_tight_before_it_is_full() {
    for (entries, is_tight) in [(1_000, false), (3_000_000, true)] {
        let memory = &mut Memory::default();
        hold(memory, Footprint { entries, ..bytes(30 * MIB) });
        assert_eq!(measure(memory, LIMIT - MARGIN - 20 * MIB).is_tight, is_tight);
    }
}

#[test]
fn small_changes_of_the_room_are_not_reported_but_its_end_is() {
    let memory = &mut Memory::default();
    hold(memory, bytes(300 * MIB));
    let mut reports = |free: u64| {
        let usage = Usage { limit: LIMIT, used: Some(LIMIT - MARGIN - free) };
        memory.on_measured(Some(usage), Instant::ZERO)
    };
    let frees = [100 * MIB, 99 * MIB, 80 * MIB, 100, 50, 0, 0, 50];
    assert_eq!(frees.map(&mut reports), [true, false, true, true, false, true, false, true]);
}

#[test]
fn mem_01_the_margin_does_not_grow_with_the_rest_of_the_program() {
    let memory = &mut Memory::default();
    hold(memory, bytes(32 * MIB));
    assert_eq!(measure(memory, LIMIT - 37 * MIB).room.growth, 8 * MIB);
    assert_eq!(measure(memory, LIMIT - 28 * MIB).room.growth, 0);
}

#[test]
fn mem_25_histories_count_as_room_until_the_margin_is_reached() {
    let memory = &mut Memory::default();
    hold(memory, bytes(300 * MIB));
    let history = memory.charges.open();
    memory.charges.set(history, Purpose::History, 20 * MIB);
    assert!(measure(memory, LIMIT - MARGIN - 20 * MIB).room.growth > 39 * MIB);
    assert_eq!(memory.charges.evictions(Purpose::History), []);
    assert_eq!(measure(memory, LIMIT - MARGIN).room.growth, 0);
    assert_eq!(memory.charges.evictions(Purpose::History).len(), 1);
}
