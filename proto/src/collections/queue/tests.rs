//! Random commands against a model, and the cases that single commands do not reach.

mod model;

use alloc::{collections::BTreeSet, vec, vec::Vec};

use self::model::{Model, ids};
use mosaik_testkit::size;

use super::*;
use crate::{collections::Decoder, ids::PeerId, rng::Rng, wire};

/// A queue as one member has it.
struct Member {
    queue: Queue,
    expiry: Expiry,
    at: u64,
}

impl Member {
    fn new() -> Self {
        Self { queue: Queue::default(), expiry: Expiry::new([0; 8]), at: 0 }
    }

    fn write(&mut self, commands: &[Command]) -> Result<Vec<JobId>, Refusal> {
        self.at += 1;
        self.queue.admits(commands)?;
        let apply = |it: &Command| self.queue.apply(it.clone(), Index(self.at), &mut self.expiry);
        Ok(commands.iter().map(apply).flat_map(ids).collect())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.queue.encoder().flatten().collect()
    }

    fn restore(&mut self) {
        self.queue = Queue::decode(&mut Decoder::of(&self.snapshot())).expect("a snapshot");
    }

    fn receipt(&self, id: JobId) -> Receipt {
        Receipt { id, token: self.queue.jobs.get(id).expect("a job").token }
    }

    /// Returns the command that ends the leases with these first bytes, in this order.
    fn expire(&self, kinds: &[u8]) -> Command {
        let of = |kind| self.queue.leases().leases().filter(move |(key, _)| key[0] == kind);
        let leases = kinds.iter().copied().flat_map(of);
        Command::Expire(leases.map(|(key, it)| (key.clone(), it.since)).collect())
    }
}

fn job() -> NewJob {
    NewJob::new("job".into(), Retries::default(), UnixMillis(7))
}

fn push(count: usize, max_bytes: u64) -> Command {
    Command::Push { jobs: vec![job(); count], max_bytes }
}

fn join(worker: u64, slots: u32, timeout_ms: Option<u64>) -> Command {
    let session = Session { peer: PeerId::from_bytes([1; 32]), number: [worker as u8 % 2; 8] };
    Command::Join { worker: WorkerId(worker), session, slots, timeout_ms }
}

#[test]
fn que_60_listings_and_deliveries_visit_no_backlog_and_no_idle_worker() {
    let mut member = Member::new();
    let delayed = Command::Push { jobs: vec![NewJob { delay_ms: 9, ..job() }; 3], max_bytes: !0 };
    member.write(&[push(2, !0), delayed]).expect("admitted");
    member.write(&Vec::from_iter((0..50).map(|worker| join(worker, 1, None)))).expect("admitted");
    member.write(&[Command::SetPaused(true), push(500, !0)]).expect("admitted");
    let jobs = &member.queue.jobs;
    let visited = |state| jobs.listed(Some(state), JobId(0)).count();
    let states = [JobState::Running, JobState::Delayed, JobState::Ready, JobState::Dead];
    assert_eq!(states.map(visited), [2, 3, 500, 0]);
    assert_eq!(jobs.holders().count(), 2);
    assert_eq!(jobs.held_after(member.queue.last_token - 1).count(), 1);
    assert_eq!(member.queue.worker_count(), 50);
}

fn random_job(rng: &mut Rng) -> NewJob {
    let mut key = |count| rng.chance(400_000).then(|| Blob::from(vec![rng.below(count) as u8]));
    let order_key = key(3);
    let once = key(6).map(|key| (key, 600_000));
    let delay_ms = if rng.chance(200_000) { 1 + rng.below(99) } else { 0 };
    let retries = Retries { deliveries: 1 + rng.below(6) as u32, ..Retries::default() };
    NewJob { order_key, once, delay_ms, retries, ..job() }
}

/// Returns a command for one of the recent deliveries, which may have ended.
fn random_command(rng: &mut Rng, receipts: &[Receipt]) -> Command {
    let recent = receipts.iter().rev().nth(rng.below(8) as usize);
    let receipt = recent.copied().unwrap_or(Receipt { id: JobId(0), token: 1 });
    let release = |cause, delay_ms| Command::Release { receipt, cause, delay_ms };
    match rng.below(20) {
        0..=3 => {
            let jobs = (0..=rng.below(2)).map(|_| random_job(rng)).collect();
            Command::Push { jobs, max_bytes: 4_000 }
        }
        4..=7 => join(rng.below(4), 1 + rng.below(3) as u32, rng.chance(500_000).then_some(50)),
        8 => Command::Leave { worker: WorkerId(rng.below(4)), started: receipt.token },
        9 => Command::Take { count: rng.below(3) as u32, timeout_ms: 30 },
        10..=12 => Command::Confirm(receipt),
        13 => release(Failure::Dropped, None),
        14 => release(Failure::Retried, Some(rng.below(3))),
        15 => release(Failure::Rejected("no".into()), None),
        16 => Command::Extend { receipt, time_ms: rng.below(99) },
        17 | 18 => Command::Revive { ids: vec![receipt.id], now: UnixMillis(9) },
        _ => Command::Remove(vec![JobId(rng.below(receipt.id.0 + 9)), receipt.id]),
    }
}

/// Ends a random lease in the model, and returns the command that ends it in the queue.
fn random_expiry(rng: &mut Rng, queue: &Queue, model: &mut Model) -> Option<Command> {
    let leases = queue.leases();
    let (key, leased) = leases.leases().nth(rng.below(leases.len() as u64 + 1) as usize)?;
    let number = key[1..].first_chunk().copied().map_or(0, u64::from_be_bytes);
    match key[0] {
        0 => model.on_timer(JobId(number)),
        1 => model.on_lost(WorkerId(number)),
        _ => _ = model.once.remove(&key[1..]),
    }
    Some(Command::Expire(vec![(key.clone(), leased.since)]))
}

fn assert_same(queue: &Queue, model: &Model) {
    assert_eq!(Counts { oldest: None, ..queue.counts() }, model.counts());
    for (id, expected) in &model.jobs {
        let job = queue.jobs.get(*id).expect("no job is lost");
        assert_eq!(job.state, expected.state);
        assert_eq!((job.token, job.deliveries), (expected.token, expected.deliveries));
        let lease = queue.leases().leased(&[&[0], &id.0.to_be_bytes()[..]].concat());
        assert_eq!(lease.map(|it| it.lease), expected.timer_ms.map(Lease::For));
    }
    let timers = model.jobs.values().filter(|job| job.timer_ms.is_some()).count();
    assert_eq!(queue.leases().len(), timers + model.once.len() + model.worker_count());
}

/// QUE-01, QUE-02, QUE-04, QUE-05, QUE-06, QUE-10, QUE-11: a member that is restored from snapshots
/// and one that never is both behave as the model does.
#[test]
fn random_commands_match_the_model() {
    let mut suspects = 0;
    for seed in 0..size::pick(8, 60) {
        let rng = &mut Rng::new([seed; 32]);
        let [mut member, mut restored] = [Member::new(), Member::new()];
        let mut model = Model::default();
        let mut receipts = Vec::new();
        for _ in 0..400 {
            let expiry = rng.chance(300_000).then(|| random_expiry(rng, &member.queue, &mut model));
            let command = expiry.flatten().unwrap_or_else(|| random_command(rng, &receipts));
            let before = (member.snapshot(), member.queue.digest());
            let at = member.at + 1;
            let expected = model.admits(&command).map(|()| model.apply(command.clone(), at));
            for member in [&mut member, &mut restored] {
                assert_eq!(member.write(core::slice::from_ref(&command)), expected, "{command:?}");
                assert_same(&member.queue, &model);
            }
            if rng.chance(100_000) {
                restored.restore();
            }
            let after = (member.snapshot(), member.queue.digest());
            assert_eq!((restored.snapshot(), restored.queue.digest()), after);
            assert_eq!(before.0 == after.0, before.1 == after.1, "{command:?}");
            assert_eq!(restored.queue.counts(), member.queue.counts());
            let last = receipts.last().map_or(0, |it: &Receipt| it.token);
            let new = model.jobs.iter().filter(|(_, job)| job.token > last);
            let new: BTreeSet<_> = new.map(|(id, job)| (job.token, *id)).collect();
            receipts.extend(new.into_iter().map(|(token, id)| Receipt { id, token }));
            suspects += u32::from(member.queue.jobs.next_suspect().is_some());
        }
    }
    assert!(suspects > 0, "no job lost two workers");
}

#[test]
fn que_08_a_drained_queue_keeps_its_last_id() {
    let mut member = Member::new();
    assert_eq!(member.queue.digest(), 0);
    let pushed = member.write(&[push(9, u64::MAX)]).unwrap();
    member.write(&[Command::Remove(pushed)]).unwrap();
    member.restore();
    assert_ne!(member.queue.digest(), 0);
    assert_eq!(member.write(&[push(1, u64::MAX)]), Ok(vec![JobId(10)]));
    member.at = 1 << 40;
    assert_eq!(member.write(&[push(1, u64::MAX)]), Ok(vec![JobId((1 << 40) + 1)]));
}

#[test]
fn que_07_the_pushes_of_a_transaction_count_together() {
    let limit = 2 * (JOB_OVERHEAD + 3);
    let mut member = Member::new();
    assert_eq!(member.write(&[push(2, limit), push(1, limit)]), Err(Refusal::Full));
    let first = member.write(&[push(2, limit), join(0, 1, None)]).unwrap()[0];
    let confirm = Command::Confirm(member.receipt(first));
    assert_eq!(member.write(&[push(3, limit), confirm.clone()]), Err(Refusal::Full));
    assert_eq!(member.write(&[push(2, limit), confirm]).map(|ids| ids.len()), Ok(2));
}

/// The first step frees the slot that the second job is waiting for.
#[test]
fn que_03_a_transaction_confirms_every_job_that_it_was_admitted_with() {
    let mut member = Member::new();
    let jobs = member.write(&[push(2, u64::MAX), join(0, 1, None)]).unwrap();
    member.write(&[Command::Take { count: 1, timeout_ms: 1 }]).unwrap();
    member.write(&[member.expire(&[0])]).unwrap();
    let confirms: Vec<_> = jobs.iter().map(|id| Command::Confirm(member.receipt(*id))).collect();
    member.write(&confirms).unwrap();
    assert_eq!(member.queue.counts(), Counts::default());
}

#[test]
fn que_06_a_deadline_that_ends_with_its_worker_does_not_end_the_backoff() {
    let mut member = Member::new();
    member.write(&[push(1, u64::MAX)]).unwrap();
    for _ in 0..2 {
        member.write(&[join(0, 1, Some(50))]).unwrap();
        member.write(&[member.expire(&[1, 0])]).unwrap();
    }
    assert_eq!(member.queue.counts().delayed, 1);
    let waits = (1..20).map(|failed| Retries::default().delay_ms(failed));
    assert_eq!(waits.sum::<u64>(), 3_211_000);
}

/// QUE-22: members of all later versions must read and write these bytes.
#[test]
fn the_format_is_stable() {
    let push = push(1, 300);
    let job = [3, b'j', b'o', b'b', 0, 0, 0, 20, 232, 7, 224, 167, 18, 7];
    assert_eq!(wire::encode(&push), [&[1, 1], &job[..], &[172, 2]].concat());
    assert_eq!(wire::encode(&Command::Expire(vec![]))[..], [11, 0]);
    let mut member = Member::new();
    member.write(&[Command::Open("q".into()), push]).unwrap();
    let job = [3, b'j', b'o', b'b', 0, 20, 232, 7, 224, 167, 18, 7, 1, 0, 0, 0];
    assert_eq!(member.snapshot(), [&[1, 1, b'q', 1, 0, 0, 1, 1], &job[..]].concat());
}

/// Returns a command of a gated queue for one of the recent deliveries.
fn random_gated_command(rng: &mut Rng, receipts: &[Receipt]) -> Command {
    let recent = receipts.iter().rev().nth(rng.below(4) as usize);
    match (rng.below(12), recent.copied(), random_command(rng, receipts)) {
        (0 | 1, Some(receipt), _) => Command::Start(receipt),
        (2, Some(receipt), _) => Command::Decline(receipt),
        (3, Some(receipt), _) => Command::Postpone { receipt, delay_ms: rng.below(2) },
        (4, ..) => Command::SetPaused(rng.chance(200_000)),
        (5, ..) => Command::Replace { job: random_job(rng), max_bytes: 4_000 },
        (.., Command::Join { worker, session, slots, timeout_ms }) => {
            let max_crashes = core::num::NonZeroU8::MIN.saturating_add(rng.below(3) as u8);
            Command::JoinWith { worker, session, slots, timeout_ms, max_crashes }
        }
        (.., command) => command,
    }
}

/// QUE-23, QUE-24: the gated state survives snapshots, and no job dies before its `Start`.
#[test]
fn random_gated_commands_kill_only_started_jobs() {
    use crate::support::invariants::{Check, Invariants as _};

    let mut dead_letters = 0;
    for seed in 0..size::pick(8, 60) {
        let rng = &mut Rng::new([seed; 32]);
        let mut members = [Member::new(), Member::new()];
        let mut receipts = Vec::new();
        let mut started = BTreeSet::new();
        for _ in 0..400 {
            let queue = &members[0].queue;
            let lease = queue.leases().leases().nth(rng.below(40) as usize);
            let command = match (lease, random_gated_command(rng, &receipts)) {
                (Some((key, leased)), _) => Command::Expire(vec![(key.clone(), leased.since)]),
                // Only a worker that has started a job rejects it, and clients send no `Start`.
                (
                    _,
                    Command::Release { cause: Failure::Rejected(_), .. } | Command::Take { .. },
                ) => continue,
                (_, command) => command,
            };
            let before = (members[0].snapshot(), queue.digest());
            let results =
                members.each_mut().map(|member| member.write(core::slice::from_ref(&command)));
            assert_eq!(results[0], results[1], "{command:?}");
            if let (Command::Start(receipt), Ok(_)) = (&command, &results[0]) {
                started.insert(receipt.token);
            }
            members[1].restore();
            let [after, restored] =
                members.each_ref().map(|member| (member.snapshot(), member.queue.digest()));
            assert_eq!(after, restored, "{command:?}");
            assert_eq!(before.0 == after.0, before.1 == after.1, "{command:?}");

            let queue = &mut members[0].queue;
            queue.check_invariants(&Check::default());
            for (letter, _) in queue.dead_letters() {
                assert!(started.contains(&letter.receipt.token), "{letter:?} after {command:?}");
            }
            let incidents = queue.take_incidents();
            dead_letters += incidents
                .iter()
                .filter(|incident| matches!(incident, Incident::DeadLetter { .. }))
                .count();
            let running = queue.list(Some(JobState::Running), JobId(0)).map(|job| job.last.receipt);
            let new: Vec<_> = running.filter(|receipt| !receipts.contains(receipt)).collect();
            receipts.extend(new);
        }
    }
    assert!(dead_letters > 0);
}

fn join_with(worker: u64, slots: u32, max_crashes: u8) -> Command {
    let Command::Join { worker, session, slots, timeout_ms } = join(worker, slots, None) else {
        unreachable!("a join");
    };
    let max_crashes = max_crashes.try_into().expect("not zero");
    Command::JoinWith { worker, session, slots, timeout_ms, max_crashes }
}

#[test]
fn que_26_declining_a_later_job_does_not_hide_an_earlier_one() {
    let mut member = Member::new();
    let ids = member.write(&[join_with(1, 1, 5), join_with(2, 1, 5), push(2, 999)]).unwrap();
    let held = |member: &Member| {
        [1, 2].map(|worker| Some(member.queue.next_delivery(WorkerId(worker), 0)?.receipt.id))
    };
    assert_eq!(held(&member), [Some(ids[0]), Some(ids[1])]);
    let decline = |member: &mut Member, id| member.write(&[Command::Decline(member.receipt(id))]);
    decline(&mut member, ids[1]).unwrap();
    decline(&mut member, ids[0]).unwrap();
    assert_eq!(held(&member), [Some(ids[1]), Some(ids[0])]);
    decline(&mut member, ids[1]).unwrap();
    assert_eq!(held(&member), [None, Some(ids[0])]);
}

#[test]
fn que_29_a_job_is_replaced_after_its_window_and_after_a_revival() {
    let keyed = || NewJob { once: Some(("key".into(), 1)), ..job() };
    let replace = [Command::Replace { job: keyed(), max_bytes: 195 }];
    let mut member = Member::new();
    member.write(&replace).unwrap();
    member.write(&[member.expire(&[2])]).unwrap();
    let id = member.write(&replace).unwrap()[0];

    member.write(&[Command::Take { count: 1, timeout_ms: 1 }]).unwrap();
    let cause = Failure::Rejected("no".into());
    member
        .write(&[Command::Release { receipt: member.receipt(id), cause, delay_ms: None }])
        .unwrap();
    member.write(&[Command::Revive { ids: vec![id], now: UnixMillis(9) }]).unwrap();
    member.restore();
    let ids = member.write(&replace).unwrap();
    assert_eq!(member.queue.jobs.iter().map(|(id, _)| id).collect::<Vec<_>>(), ids);
}
