//! Invariants that must hold in every interleaving. A waiter that is never woken is a deadlock,
//! which loom reports.

mod broadcast;
mod inbox;
mod multipart_result;
mod receive_queue;
mod reply;
mod send_queue;
mod watch;

/// All models, each with its name.
pub(crate) const ALL: &[(&str, fn())] = &[
    ("watch::a_waiter_sees_the_last_change", watch::a_waiter_sees_the_last_change),
    ("watch::all_waiters_are_woken", watch::all_waiters_are_woken),
    (
        "watch::a_cancelled_waiter_consumes_no_wake_up",
        watch::a_cancelled_waiter_consumes_no_wake_up,
    ),
    ("broadcast::each_value_is_seen_or_counted", broadcast::each_value_is_seen_or_counted),
    ("reply::a_reply_reaches_its_waiter", reply::a_reply_reaches_its_waiter),
    ("reply::a_reply_wakes_the_latest_waker", reply::a_reply_wakes_the_latest_waker),
    ("reply::a_request_is_cancelled_or_answered", reply::a_request_is_cancelled_or_answered),
    ("reply::shutdown_fails_all_requests", reply::shutdown_fails_all_requests),
    ("inbox::no_notification_is_lost", inbox::no_notification_is_lost),
    ("inbox::a_source_is_queued_once", inbox::a_source_is_queued_once),
    ("inbox::two_sources_wake_one_loop", inbox::two_sources_wake_one_loop),
    ("send_queue::items_reach_the_loop_in_order", send_queue::items_reach_the_loop_in_order),
    ("send_queue::a_sender_waits_for_room", send_queue::a_sender_waits_for_room),
    (
        "send_queue::a_new_window_releases_queued_items",
        send_queue::a_new_window_releases_queued_items,
    ),
    ("send_queue::a_sender_waits_for_online", send_queue::a_sender_waits_for_online),
    ("send_queue::closing_wakes_a_sender", send_queue::closing_wakes_a_sender),
    (
        "send_queue::a_released_slot_wakes_another_sender",
        send_queue::a_released_slot_wakes_another_sender,
    ),
    (
        "send_queue::the_last_handle_closes_after_its_items",
        send_queue::the_last_handle_closes_after_its_items,
    ),
    (
        "send_queue::a_new_handle_races_with_the_last_drop",
        send_queue::a_new_handle_races_with_the_last_drop,
    ),
    ("multipart_result::the_last_part_wakes", multipart_result::the_last_part_wakes),
    ("multipart_result::a_moved_future_is_woken", multipart_result::a_moved_future_is_woken),
    ("receive_queue::items_are_received_in_order", receive_queue::items_are_received_in_order),
    ("receive_queue::a_reader_that_moved_is_woken", receive_queue::a_reader_that_moved_is_woken),
];
