//! The proof of `crate::proof` for groups.

use mosaik_proto::mutant::Mutant;

use crate::{
    bootstrap, commands, company, conflicts, forming, lifecycle, lives, losses,
    proof::{Proof, Schedule, Walk, tests},
    reference, refusals, rivals, snapshots, stores, told,
    walks::WALKS,
};

/// All tests of groups but the walks.
const SCHEDULES: &[Schedule] = tests! {
    forming {
        three_that_know_each_other_form_at_once
        grp_10_one_alone_founds_when_it_has_waited
        durable_members_form_too
        all_apart_become_one
    }
    bootstrap {
        grp_56_bootstrap_waits_for_the_search_and_the_seeds
        grp_60_a_known_member_is_awaited_until_an_operator_overrides
        grp_65_a_partition_around_the_first_write_loses_nothing
    }
    lifecycle {
        grp_61_a_paused_leader_is_replaced_before_the_election_timeout
        grp_61_an_explicit_election_timeout_applies_in_full
        grp_61_a_restarted_quorum_elects_at_once
        raft_19_replacing_every_member_in_turn_keeps_the_quorum
        raft_19_four_voters_drop_a_silent_one
        raft_19_a_resignation_beside_a_dead_voter_keeps_the_quorum
        grp_24_one_of_two_voters_resigns
        grp_24_a_visitor_that_leaves_during_its_promotion_costs_no_quorum
        grp_62_the_crash_of_a_tool_costs_no_quorum
        grp_21_a_voter_that_restarted_into_another_lineage_is_not_awaited
        grp_63_only_a_dead_voter_is_removed
        grp_64_a_restart_without_quorum_applies_what_was_committed
        grp_18_a_copy_of_a_running_follower_catches_up
        grp_18_a_reader_follows_a_restored_writer
        grp_17_a_recovery_may_outlast_the_election_timeout
    }
    company {
        grp_57_a_leader_without_commands_needs_most_of_those_it_met
        grp_57_a_smaller_part_founds_nothing
        grp_57_who_is_left_alone_leads_when_the_others_are_given_up
        grp_57_who_says_goodbye_is_not_missed
        grp_23_who_becomes_a_writer_writes_at_once
        grp_24_members_with_stores_leave_for_good_down_to_one
        grp_01_three_upgraded_one_by_one_keep_one_history
        raft_21_members_of_different_timing_do_not_fight
    }
    lives {
        grp_21_pair_of_memory_members_one_restarts
        four_of_which_two_restart
        durable_members_that_all_restart_know_everything
        a_sole_durable_member_serves_at_once_after_its_restart
        one_of_three_loses_its_store_and_is_refilled
        grp_17_two_of_three_lose_theirs_and_the_operator_recovers
        grp_28_who_votes_under_a_new_seat_is_not_to_be_called_gone
        grp_28_after_a_restart_of_all_nobody_is_online_before_it_has_everything
        grp_17_recovery_of_a_compacted_log
        grp_17_recovery_is_refused_where_it_would_lose
        grp_16_a_copy_of_a_lost_lineage_goes_on
        grp_18_a_rolled_back_store_is_noticed
        grp_24_leaving_leaders_stop_nobody_for_long
        grp_24_when_all_leave_at_once_nobody_waits_for_those_who_left
        grp_24_a_leader_that_leaves_asks_another_if_the_first_goes_too
        grp_24_the_last_voter_in_memory_hands_on_to_who_came_back
        grp_22_observers_copy_and_never_lead
        grp_23_an_observer_becomes_a_voter_and_back
        grp_25_the_lead_is_handed_over
        grp_26_a_failed_machine_hands_over
        first_command_with_two_learners_one_crashes
        promoted_learner_cut_off_leaves_unaware
        half_cut_off_but_alive_must_not_elect
        grp_29_the_store_of_another_peer_is_left_alone
    }
    conflicts {
        grp_14_of_two_established_histories_one_goes_on
        grp_14_several_voters_go_before_a_lone_one
        grp_14_an_operator_has_the_other_one_go_on
        grp_14_who_yields_to_one_that_stopped_has_it_go_on_first
        grp_14_more_voters_outweigh_age_and_writes
        grp_14_a_leader_elected_after_the_meeting_decides_too
        grp_14_three_that_meet_in_turn
        grp_14_with_a_member_of_the_first_release_both_go_on
    }
    losses {
        grp_55_a_lone_voter_that_lost_its_store_begins_nothing_by_itself
        grp_55_members_that_all_lost_their_stores_wait_for_an_operator
        grp_55_who_lost_its_store_is_refilled_by_who_has_the_history
        grp_55_who_met_a_history_founds_none_beside_it
        grp_56_a_member_with_a_store_founds_after_its_host_has_looked_around
    }
    rivals {
        grp_12_two_provisional_lineages_meet_both_growing
        provisional_with_commands_meets_established
        grp_65_an_uncommitted_command_yields_to_acknowledged_ones
        command_in_flight_when_rivals_meet
        chain_of_three_lineages_voter_away
        founder_dies_inside_first_change
        empty_group_founder_never_returns
        founders_three_with_two_present_refuses
        grp_12_a_history_that_was_handed_on_does_not_yield
    }
    stores {
        rolled_back_seat_votes_again
        copy_of_running_store
        grp_19_a_store_that_is_damaged_is_begun_anew
        grp_19_a_fault_that_passes_costs_nothing
        grp_50_a_lone_member_whose_disk_is_full_goes_on_when_there_is_room
        grp_19_who_has_no_store_says_so_to_all_who_wait
        grp_19_a_member_that_joins_again_has_another_seat
        late_append_of_dead_founder_adopted_after_its_restart
        late_rank_of_ended_lineage
        sole_durable_voter_crashes_between_persist_and_send_of_first_change
        grp_17_survivors_follow_the_one_who_recovered
        grp_20_a_slow_machine_is_not_flooded
    }
    commands {
        commands_of_every_member_are_applied_everywhere
        a_lost_leader_costs_no_command
        grp_36_nobody_leads_and_every_command_ends
        grp_22_who_may_not_vote_may_not_write
        grp_34_ways_that_are_cut_again_and_again_lose_nothing
        grp_24_a_founder_that_leaves_at_once_leaves_its_commands
        a_leader_that_is_none_any_more_serves_no_reads
        reads_see_everything_that_was_acknowledged_before
        a_command_needs_no_other_to_follow
        commands_of_a_leader_that_was_cut_off_end_when_it_is_back
        a_member_that_applies_nothing_more_says_so_to_all_who_wait
        grp_36_a_command_that_a_leader_took_is_never_rejected
    }
    snapshots {
        grp_41_what_is_compacted_survives_a_restart
        grp_40_a_fetch_ends_though_the_log_grows_meanwhile
        grp_43_a_newcomer_gets_what_the_log_does_not_hold_any_more
        a_source_that_dies_in_the_middle_is_replaced
        who_fetches_still_votes
        grp_45_a_member_that_serves_wrong_bytes_is_not_believed
        a_short_history_gives_way_to_a_compacted_one
        sessions_are_part_of_snapshots
        grp_48_a_follower_that_went_astray_is_fenced
        grp_48_a_leader_that_went_astray_is_fenced_and_hands_over
        grp_48_equal_states_are_left_alone
        grp_49_a_log_that_cannot_be_compacted_is_replayed
        grp_47_nothing_is_handed_over_while_a_snapshot_is_installed
    }
    reference {
        rivals_of_equal_length_do_not_merge
        rivals_of_different_length_keep_no_false_prefix
        the_minority_does_not_override_the_majority
        a_leader_that_is_cut_off_acknowledges_nothing
        no_quorum_shrinks_after_an_election
        those_who_commit_are_those_who_elect
        who_forgot_its_vote_has_none
        what_is_cut_off_was_never_applied
        two_ways_to_one_state_give_one_snapshot
        a_joiner_catches_up_under_steady_writes
        voters_that_reconnect_do_not_wait_for_each_other
        links_that_come_and_go_leave_one_bond_each
        who_lost_only_the_leader_does_not_depose_it
        readers_without_a_writer_are_offline
        large_commands_that_cross_do_not_wait_for_each_other
    }
    refusals {
        grp_02_a_proof_of_another_link_is_none
        grp_02_who_has_another_secret_is_no_member
        grp_22_who_may_not_vote_any_more_writes_nothing
        grp_16_a_copy_that_is_cut_off_goes_on_for_nobody
        raft_12_a_newcomer_votes_when_it_has_the_log
        raft_19_the_third_voter_is_not_given_up
        grp_38_a_machine_that_lags_answers_no_read
    }
    told {
        grp_27_positions_are_published_seldom_and_the_rest_at_once
        grp_28_a_member_says_why_it_is_not_online
    }
};

/// Tests that are in these files and not among the schedules.
fn left_out() -> Vec<&'static str> {
    let files = [
        include_str!("bootstrap.rs"),
        include_str!("lifecycle.rs"),
        include_str!("commands.rs"),
        include_str!("conflicts.rs"),
        include_str!("forming.rs"),
        include_str!("lives.rs"),
        include_str!("losses.rs"),
        include_str!("reference.rs"),
        include_str!("refusals.rs"),
        include_str!("rivals.rs"),
        include_str!("snapshots.rs"),
        include_str!("stores.rs"),
        include_str!("told.rs"),
    ];
    let tests = files.into_iter().flat_map(|file| file.split("#[test]\n").skip(1));
    let names = tests.filter_map(|test| test.split_once("fn ")?.1.split('(').next());
    names.filter(|name| SCHEDULES.iter().all(|(known, _)| known != name)).collect()
}

#[test]
fn every_mutant_is_caught() {
    let runs: Vec<_> = WALKS.iter().map(|walk| (walk.name, move |seed| walk.run(seed))).collect();
    let walks: Vec<Walk<'_>> =
        runs.iter().map(|(name, run)| (*name, run as &(dyn Fn(u64) + Sync))).collect();
    println!("tests that no mutant is shown to: {:?}", left_out());
    Proof { schedules: SCHEDULES, walks: &walks, seeds: 12 }.run(Mutant::GROUPS);
}
