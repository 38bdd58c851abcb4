use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use super::*;
use crate::sync::framing::frame;

fn queue() -> CommandQueue {
    CommandQueue::new(GroupId::from_u8(1), Clock::frozen())
}

fn calls() -> CommandQueue {
    let calls = queue();
    calls.open_window(limits::COMMANDS_IN_FLIGHT, limits::COMMANDS_BYTES);
    calls
}

fn bytes(data: &[u8]) -> impl FnOnce(&mut BytesMut, bool) -> Result<usize, Infallible> {
    move |batch, long| {
        frame(
            batch,
            long,
            |batch| {
                batch.extend_from_slice(data);
                Ok(())
            },
            |_| Ok(()),
        )
    }
}

fn call(calls: &CommandQueue, until: Until) -> Arc<Proposal> {
    calls.call(until, bytes(b"command")).expect("the queue has capacity").0
}

fn proposal(calls: &CommandQueue, commands: usize) -> Arc<Proposal> {
    Proposal::new(
        commands,
        Until::Applied,
        WriteOptions::default(),
        Some(calls.scope.origin(false)),
    )
}

fn many(calls: &CommandQueue, commands: usize) -> Arc<Proposal> {
    let call = proposal(calls, commands);
    (0..commands).for_each(|_| {
        calls.push(&call, bytes(b"command")).expect("the queue has capacity");
    });
    call
}

fn poll(call: &Proposal) -> Option<Completion> {
    match call.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(completion) => Some(completion),
        Poll::Pending => None,
    }
}

fn ended(calls: &CommandQueue, first: u64, count: u32, outcome: Outcome) -> usize {
    let mut wakers = Vec::new();
    let range = RangeOutcome { outcome, fenced: false, closed: None };
    calls.ended(first, count, &range, |_| None, &mut wakers);
    wakers.len()
}

/// Takes a batch as the event loop does, retrying after the batching delay.
fn take(calls: &CommandQueue) -> Option<Batch> {
    calls.take(Instant::ZERO).or_else(|| calls.take(Instant::ZERO + limits::COMMANDS_HOLD))
}

const fn committed(index: u64) -> Outcome {
    Outcome::Committed { index: Index(index) }
}

#[test]
fn commands_are_numbered_in_the_order_of_their_calls() {
    let calls = calls();
    call(&calls, Until::Applied);
    many(&calls, 3);
    let batch = take(&calls).expect("four commands are queued");
    assert_eq!((batch.first, batch.count), (0, 4));
    let items: Vec<_> = item::Items::new(batch.data).map(Result::unwrap).collect();
    assert_eq!(items, [&b"command"[..]; 4]);
    assert!(take(&calls).is_none());
    call(&calls, Until::Applied);
    assert_eq!(take(&calls).map(|batch| (batch.first, batch.count)), Some((4, 1)));
}

#[test]
fn every_call_learns_its_own_outcome() {
    let calls = calls();
    let (a, b, c) = (call(&calls, Until::Applied), many(&calls, 3), call(&calls, Until::Applied));
    take(&calls);
    assert!([&a, &b, &c].map(|call| poll(call)).iter().all(Option::is_none));
    // This outcome covers only the first command of the second proposal.
    assert_eq!(ended(&calls, 0, 2, committed(10)), 1);
    assert_eq!(poll(&a), Some(Completion::Committed(Index(10), Index(10))));
    assert_eq!(poll(&b), None);
    assert_eq!(ended(&calls, 2, 3, committed(20)), 2);
    assert_eq!(poll(&b), Some(Completion::Committed(Index(11), Index(21))));
    assert_eq!(poll(&c), Some(Completion::Committed(Index(22), Index(22))));
}

#[test]
fn outcomes_may_come_out_of_order_and_differ() {
    let calls = calls();
    let (a, b, c) = (many(&calls, 2), many(&calls, 2), many(&calls, 2));
    take(&calls);
    ended(&calls, 2, 1, Outcome::Rejected(Rejection::Offline));
    ended(&calls, 4, 2, Outcome::Rejected(Rejection::Offline));
    ended(&calls, 3, 1, committed(9));
    ended(&calls, 0, 1, committed(7));
    ended(&calls, 1, 1, Outcome::Unknown);
    assert_eq!(poll(&a), Some(Completion::Unknown));
    assert_eq!(poll(&b), Some(Completion::Unknown), "only one command is committed");
    assert_eq!(poll(&c), Some(Completion::Rejected(Rejection::Offline)));
}

#[test]
fn dropping_a_proposal_does_not_cancel_its_commands() {
    let calls = calls();
    drop((call(&calls, Until::Applied), many(&calls, 2)));
    let c = call(&calls, Until::Applied);
    assert_eq!(take(&calls).map(|batch| batch.count), Some(4));
    assert_eq!(ended(&calls, 0, 3, committed(1)), 0, "no caller is waiting");
    assert_eq!(poll(&c), None, "those outcomes belong to other proposals");
    ended(&calls, 3, 1, committed(4));
    assert_eq!(poll(&c), Some(Completion::Committed(Index(4), Index(4))));
}

#[test]
fn a_fed_command_completes_when_appended_or_committed() {
    let calls = calls();
    let (fed, executed, late) =
        (call(&calls, Until::Taken), call(&calls, Until::Applied), call(&calls, Until::Taken));
    take(&calls);
    let mut wakers = Vec::new();
    calls.taken(0, 2, Index(5), &mut wakers);
    assert_eq!(poll(&fed), Some(Completion::Committed(Index(5), Index(5))));
    assert_eq!(poll(&executed), None);
    ended(&calls, 0, 3, committed(5));
    assert_eq!(poll(&executed), Some(Completion::Committed(Index(6), Index(6))));
    assert_eq!(poll(&late), Some(Completion::Committed(Index(7), Index(7))));
}

#[test]
fn grp_70_a_dropped_feed_that_is_lost_after_its_append_is_reported() {
    let calls = calls();
    let fed =
        Proposal::new(1, Until::Taken, WriteOptions::default(), Some(calls.scope.origin(false)));
    calls.submit(&fed, bytes(b"")).expect("the queue has capacity");
    drop(fed);
    take(&calls);
    calls.taken(0, 1, Index(1), &mut Vec::new());
    ended(&calls, 0, 1, Outcome::Unknown);
    assert!(calls.scope.has_failure());
}

/// Submits a command as a handle does.
fn submit(calls: &CommandQueue) -> Result<Arc<Proposal>, Refused<Infallible>> {
    let call = proposal(calls, 1);
    calls.submit(&call, bytes(b"")).map(|_| call)
}

#[test]
fn grp_70_commands_beyond_the_window_wait_in_order() {
    let (calls, all) = (queue(), 5 * limits::COMMANDS_IN_FLIGHT);
    (0..all).for_each(|_| drop(submit(&calls).expect("the queue has capacity")));
    assert!(take(&calls).is_none(), "the core has not opened the window");
    let mut next = 0;
    for round in 1..=5 {
        let window = round * limits::COMMANDS_IN_FLIGHT;
        assert!(calls.open_window(window, limits::COMMANDS_BYTES));
        while let Some(batch) = take(&calls) {
            assert_eq!(batch.first, next);
            next += u64::from(batch.count);
        }
        assert_eq!(next, window);
    }
}

#[test]
fn grp_70_an_overflow_refuses_calls_until_it_is_reported() {
    let calls = CommandQueue { limit: 10 * OVERHEAD, ..calls() };
    let accepted = (0..20).take_while(|_| submit(&calls).is_ok()).count();
    assert_eq!(accepted, 10);
    assert_eq!(take(&calls).map(|batch| batch.count), Some(10));
    assert!(matches!(submit(&calls), Err(Refused::Full)), "it would follow a lost write");
    calls.scope.origin(false).on_overflow_reported();
    assert!(submit(&calls).is_ok());
}

#[test]
fn grp_70_no_call_succeeds_after_an_unnoticed_failure() {
    let calls = calls();
    let [before, lost, after] = [(); 3].map(|()| submit(&calls).expect("the queue has capacity"));
    drop(lost);
    take(&calls);
    ended(&calls, 1, 1, Outcome::Rejected(Rejection::Offline));
    ended(&calls, 0, 1, committed(1));
    ended(&calls, 2, 1, committed(2));
    assert_eq!(poll(&before), Some(Completion::Committed(Index(1), Index(1))));
    assert_eq!(poll(&after), Some(Completion::Unknown));
    let next = submit(&calls).expect("a failure holds no write back");
    take(&calls);
    ended(&calls, 3, 1, committed(3));
    assert_eq!(next.poll_unknown(&Context::from_waker(Waker::noop())), Poll::Ready(true));
    assert!(!calls.scope.has_failure(), "it is reported once");
}

#[test]
fn grp_70_an_awaited_failure_does_not_fail_later_writes() {
    let calls = calls();
    let [cancelled, held] = [(); 2].map(|()| submit(&calls).expect("the queue has capacity"));
    assert_eq!(poll(&cancelled), None);
    drop(cancelled);
    call(&calls, Until::Applied);
    take(&calls);
    ended(&calls, 0, 3, Outcome::Unknown);
    let origin = calls.scope.origin(false);
    assert!(!origin.follows_failure(3));
    drop(held);
    assert!(origin.follows_failure(3), "its caller gave up the result");
}

#[test]
fn a_command_larger_than_the_window_is_sent_alone() {
    let calls = queue();
    calls.open_window(100, 10);
    let large = [7; 100];
    calls.call(Until::Applied, bytes(b"small")).expect("room");
    assert_eq!(take(&calls).map(|batch| batch.count), Some(1));
    calls.call(Until::Applied, bytes(&large)).expect("room");
    assert!(take(&calls).is_none(), "another command is in flight");
    ended(&calls, 0, 1, committed(1));
    assert_eq!(take(&calls).map(|batch| batch.count), Some(1));
}

#[test]
fn closing_the_queue_completes_all_proposals() {
    let calls = calls();
    let (in_flight, waits) = (call(&calls, Until::Applied), {
        take(&calls);
        call(&calls, Until::Applied)
    });
    let half = proposal(&calls, 2);
    calls.push(&half, bytes(b"one of two")).expect("room");
    calls.end();
    assert_eq!(poll(&half), None, "the caller has the other");
    assert!(matches!(calls.push(&half, bytes(b"the other")), Err(Refused::Ended(_))));
    half.close(1);
    assert_eq!(poll(&in_flight), Some(Completion::Unknown), "the core had taken it");
    assert_eq!(poll(&waits), Some(Completion::Closed(None)));
    assert_eq!(poll(&half), Some(Completion::Closed(None)));
    assert!(matches!(calls.call(Until::Applied, bytes(b"late")), Err(Refused::Ended(_))));
}

#[test]
fn a_partly_queued_proposal_has_an_unknown_outcome() {
    let calls = calls();
    let half = proposal(&calls, 2);
    calls.push(&half, bytes(b"one of two")).expect("room");
    take(&calls);
    ended(&calls, 0, 1, committed(1));
    calls.end();
    assert!(matches!(calls.push(&half, bytes(b"the other")), Err(Refused::Ended(_))));
    half.close(1);
    assert_eq!(poll(&half), Some(Completion::Unknown), "only one command is committed");
}

#[test]
fn an_encoding_failure_leaves_the_batch_unchanged() {
    let calls = calls();
    call(&calls, Until::Applied);
    let broken = calls.call(Until::Applied, |batch, long| {
        frame(
            batch,
            long,
            |batch| {
                batch.extend_from_slice(b"half");
                Err("broken")
            },
            |_| Ok(()),
        )
    });
    assert!(matches!(broken, Err(Refused::Unwritten("broken"))));
    let checked = calls.call(Until::Applied, |batch, long| {
        frame(batch, long, |_| Ok(()), |_| Err("does not decode"))
    });
    assert!(matches!(checked, Err(Refused::Unwritten("does not decode"))));
    call(&calls, Until::Applied);
    let batch = take(&calls).expect("two entries are queued");
    assert_eq!((batch.count, item::Items::new(batch.data).count()), (2, 2));
}

#[test]
fn large_and_small_commands_share_a_batch() {
    let calls = calls();
    let large = vec![1; 40_000];
    for data in [&b"a"[..], &large, b"b", b"c"] {
        calls.call(Until::Applied, bytes(data)).expect("room");
    }
    let batch = take(&calls).expect("four commands are queued");
    let lengths: Vec<_> = item::Items::new(batch.data).map(|item| item.unwrap().len()).collect();
    assert_eq!(lengths, [1, 40_000, 1, 1]);
}

#[test]
fn mem_11_a_batch_keeps_no_more_memory_than_its_commands() {
    let calls = calls();
    for lengths in [&[10][..], &[100_000], &[10], &[40_000, 40_000], &[10, 500_000], &[8_192]] {
        for length in lengths {
            calls.call(Until::Applied, bytes(&vec![1; *length])).expect("room");
        }
        let Batch { first, count, data } = take(&calls).expect("commands are queued");
        ended(&calls, first, count, committed(first + 1));
        let taken = Vec::from_iter(item::Items::new(data.clone()).map(|item| item.unwrap().len()));
        assert_eq!(taken, lengths);
        let data = data.try_into_mut().expect("the batch shares its allocation with no other");
        assert_eq!(data.capacity(), data.len(), "{lengths:?}");
        assert!(lock(&calls.state).open.data.capacity() <= KEPT_BUFFER_BYTES);
    }
}

#[test]
fn a_batch_waits_one_turn_for_woken_callers() {
    let calls = calls();
    let take = || calls.take(Instant::ZERO).map(|batch| batch.count);
    let twice = || [call(&calls, Until::Applied), call(&calls, Until::Applied)];
    let two = twice();
    assert_eq!(take(), Some(2), "no caller was woken before");
    let wait = |two: [Arc<Proposal>; 2], first| {
        two.iter().for_each(|call| assert_eq!(poll(call), None));
        assert_eq!(ended(&calls, first, 2, committed(first)), 2);
        assert!(two.iter().all(|call| poll(call).is_some()));
    };
    wait(two, 0);
    let one = call(&calls, Until::Applied);
    assert_eq!((take(), deferred(&calls)), (None, true), "the second caller is expected");
    let other = call(&calls, Until::Applied);
    assert_eq!((take(), deferred(&calls)), (Some(2), false), "the expected caller submitted");
    wait([one, other], 2);
    call(&calls, Until::Applied);
    assert_eq!(take(), None);
    assert_eq!((take(), deferred(&calls)), (Some(1), false), "the expected caller did not submit");
    assert_eq!((take(), deferred(&calls)), (None, false), "nothing is queued");
    call(&calls, Until::Applied);
    assert_eq!(take(), Some(1), "no further caller is expected");
}

#[test]
fn a_batch_waits_while_it_keeps_growing() {
    let calls = calls();
    let three = [(); 3].map(|()| call(&calls, Until::Applied));
    calls.take(Instant::ZERO).expect("three commands are queued");
    three.iter().for_each(|call| assert_eq!(poll(call), None));
    assert_eq!(ended(&calls, 0, 3, committed(0)), 3);
    for _ in 0..2 {
        call(&calls, Until::Applied);
        assert!(calls.take(Instant::ZERO).is_none());
        assert!(deferred(&calls), "the batch grew since the last check");
    }
    assert_eq!(
        calls.take(Instant::ZERO).map(|batch| batch.count),
        Some(2),
        "the batch stopped growing"
    );
}

fn deferred(calls: &CommandQueue) -> bool {
    calls.next_poll() == Some(NextPoll::NextTurn)
}

#[test]
fn a_small_batch_waits_while_more_is_in_flight() {
    let calls = calls();
    let take = |now| calls.take(now).map(|batch| batch.count);
    let call = || calls.call(Until::Applied, bytes(b"command")).expect("the queue has capacity").1;
    let ended = |first, count| {
        let range = RangeOutcome { outcome: committed(1), fenced: false, closed: None };
        calls.ended(first, count, &range, |_| None, &mut Vec::new())
    };
    let (now, then) = (Instant::ZERO, Instant::ZERO + limits::COMMANDS_HOLD);
    assert!(call(), "the first command notifies the loop");
    assert!(!call() && !call());
    assert_eq!(take(now), Some(3), "nothing is in flight");
    assert!(call());
    assert_eq!(
        (take(now), calls.next_poll()),
        (None, Some(NextPoll::At(then))),
        "1 queued, 3 in flight"
    );
    assert!(!call(), "2 queued, 3 in flight");
    assert!(call(), "3 queued, 3 in flight: the loop is notified");
    assert!(!call(), "once");
    assert_eq!((take(now), calls.next_poll()), (Some(4), None));
    assert!(call() && !call());
    assert_eq!(take(now), None, "2 queued, 7 in flight");
    assert!(!ended(0, 3), "2 queued, 4 in flight");
    assert!(ended(3, 2), "2 queued, 2 in flight");
    assert_eq!(take(now), Some(2));
    assert!(call());
    assert_eq!((take(now), take(then)), (None, Some(1)), "the delay expired");
    assert!(call());
    assert_eq!(take(now), None);
    let large = vec![0; limits::BATCH_BYTES as usize];
    assert!(calls.call(Until::Applied, bytes(&large)).unwrap().1, "a full batch is not delayed");
    assert_eq!(take(now), Some(2));
}

#[test]
fn grp_158_a_write_is_pending_until_its_failure_can_be_seen() {
    let calls = calls();
    let origin = calls.scope.origin(false);
    let write = Proposal::new(1, Until::Answered, WriteOptions::default(), Some(origin));
    calls.submit(&write, |_, _| Ok::<_, ()>(0)).expect("the queue has capacity");
    take(&calls);
    let range = RangeOutcome { outcome: committed(1), fenced: false, closed: None };
    let answer = |_| {
        assert!(calls.has_pending_writes() && calls.may_report(&calls.scope));
        None
    };
    calls.ended(0, 1, &range, answer, &mut Vec::new());
    assert!(!calls.has_pending_writes() && !calls.may_report(&calls.scope));
}
