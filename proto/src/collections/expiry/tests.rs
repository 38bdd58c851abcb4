use alloc::{collections::VecDeque, format, vec};

use super::*;
use crate::{
    collections::{Decoder, Session, State},
    groups::SessionState,
};

const ME: PeerId = PeerId::from_bytes([1; 32]);
const OTHER: Session =
    Session { peer: PeerId::from_bytes([2; 32]), number: Session::number_from([9; 8]) };

/// A group that always has a quorum, and passes on the ends of sessions at once.
struct Group {
    silence: Duration,
    ended: Vec<Command>,
}

impl super::Member for Group {
    fn probe(&mut self, _: &PeerId) -> (Duration, Option<SessionState>) {
        (self.silence, None)
    }

    fn is_confirmed_since(&mut self, _: Instant) -> bool {
        true
    }

    fn poll_when_online(&mut self) {}

    fn outage(&self) -> Option<Outage> {
        None
    }

    fn can_vote(&self) -> bool {
        false
    }

    fn is_delay(&self, _: &Blob) -> bool {
        false
    }

    fn is_unused(&self) -> bool {
        false
    }

    fn end_session(&mut self, _: Session, keys: Vec<(Blob, Index)>) {
        self.ended.push(Command::End(keys));
    }
}

/// A member on a virtual clock that commits its own proposals.
struct Member {
    table: Table,
    expiry: Expiry,
    now: Instant,
    leads: bool,
    /// The time since which other writers are silent.
    silent_since: Option<Instant>,
    snapshot: Vec<u8>,
    /// The commands after the snapshot, and the index of the last.
    log: Vec<Command>,
    index: u64,
}

impl Member {
    fn new() -> Self {
        Self {
            table: Table::default(),
            expiry: Expiry::new([0; 8]),
            now: Instant::ZERO,
            leads: true,
            silent_since: None,
            snapshot: Vec::new(),
            log: Vec::new(),
            index: 0,
        }
    }

    fn commit(&mut self, command: Command) {
        self.index += 1;
        self.log.push(command.clone());
        self.expiry.on_command(&command);
        self.table.apply(command, Index(self.index), drop);
    }

    fn lend(&mut self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>, lease: Lease) {
        let steps = keys.into_iter().map(|key| Step::Lend(key.as_ref().into(), Blob::new(), lease));
        self.commit(Command::of(Vec::new(), steps.collect()));
    }

    fn poll(&mut self) -> (Vec<Command>, Option<Instant>) {
        let (now, silent_since) = (self.now, self.silent_since);
        let env = Env { now, online_as: Some(ME), leads: self.leads };
        let mut group =
            Group { silence: now.since(silent_since.unwrap_or(now)), ended: Vec::new() };
        let (commands, next) = self.expiry.poll(&self.table, env, &mut group);
        ([group.ended, commands].concat(), next)
    }

    /// Polls only when the expiry asks for it, or after a command.
    fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        loop {
            let (commands, next) = self.poll();
            if commands.is_empty() {
                let Some(next) = next.filter(|next| *next <= end) else { break };
                self.now = next;
            }
            commands.into_iter().for_each(|command| self.commit(command));
        }
        self.now = end;
    }

    fn take_snapshot(&mut self) {
        self.snapshot.clear();
        self.table.encoder().write(&mut self.snapshot);
        self.log.clear();
        self.expiry.on_snapshot();
    }

    fn restart(&mut self) {
        let log = core::mem::take(&mut self.log);
        self.expiry = Expiry::new([self.expiry.session()[0] + 1; 8]).restored();
        self.table = Table::decode(&mut Decoder::of(&self.snapshot)).expect("a snapshot");
        (self.now, self.index) = (Instant::ZERO, self.index - log.len() as u64);
        log.into_iter().for_each(|command| self.commit(command));
    }
}

#[test]
fn col_01_an_entry_expires_at_its_deadline() {
    let mut member = Member::new();
    member.lend(["a"], Lease::For(10_000));
    member.lend(["b"], Lease::For(u64::MAX));
    member.run(9_999);
    member.commit(Command::of(Vec::new(), vec![Step::Renew("a".into())]));
    member.run(9_999);
    assert_eq!(member.table.len(), 2);
    member.run(1);
    assert_eq!(member.table.len(), 1);
    member.lend(["b"], Lease::For(1_000));
    member.run(1_000);
    assert!(member.table.is_empty(), "a shorter TTL counts at once");
    member.run(1_000);
    assert!(member.expiry.is_idle(&member.table) && member.poll().1.is_none());
}

#[test]
fn col_01_only_the_leader_removes_and_a_lost_removal_is_retried() {
    let mut member = Member::new();
    member.leads = false;
    member.lend(["a"], Lease::For(1_000));
    member.run(5_000);
    assert_eq!(member.log.len(), 1);
    member.leads = true;
    assert!(member.poll().0.contains(&Command::End(vec![("a".into(), Index(1))])));
    member.run(1_000);
    assert!(member.table.is_empty());
}

#[test]
fn col_02_mass_expiry_is_bounded_per_command_and_in_flight() {
    for lease in [Lease::For(1_000), Lease::While(OTHER)] {
        for (count, length) in [(20_000, 8), (100, 60_000), (3, 1 << 20)] {
            let mut member = Member::new();
            member.lend((0..count).map(|key| format!("{key:08}").repeat(length / 8)), lease);
            member.take_snapshot();
            member.restart();
            member.silent_since = Some(Instant::ZERO);
            let mut in_flight = VecDeque::new();
            while !member.table.is_empty() {
                let (commands, next) = member.poll();
                in_flight.extend(commands);
                assert!(in_flight.len() <= limits::EXPIRY_WINDOW + 1);
                if next == Some(member.now) {
                    continue;
                }
                let Some(command) = in_flight.pop_front() else {
                    member.now = next.expect("entries remain");
                    continue;
                };
                let Command::End(keys) = &command else { panic!("{command:?}") };
                let bytes: usize = keys.iter().map(|(key, _)| key.len()).sum();
                assert!(keys.len() <= limits::EXPIRY_KEYS);
                assert!(bytes <= limits::EXPIRY_BYTES || keys.len() == 1);
                member.commit(command);
            }
            assert!(member.now <= Instant::ZERO + limits::MEMBER_AWAY, "batches follow at once");
        }
    }
}

#[test]
fn col_03_restarts_neither_keep_an_entry_alive_nor_end_it_early() {
    for (ttl, uptime) in [(10_000, 8_000), (10_000, 700), (60_000, 3_000), (86_400_000, 3_600_000)]
    {
        for snapshots in [false, true] {
            let mut member = Member::new();
            member.lend(["old"], Lease::For(ttl));
            let mut total = 0;
            while member.table.get(b"old").is_some() {
                assert!(total < ttl * 3 / 2 + uptime, "{ttl} ms with restarts every {uptime} ms");
                member.restart();
                for _ in 0..100 {
                    member.lend(["young"], Lease::For(ttl));
                    member.run(uptime / 100);
                    total += uptime / 100;
                    assert!(total >= ttl || member.table.len() == 2, "expired after {total} ms");
                }
                if snapshots {
                    member.take_snapshot();
                    member.run(0);
                }
            }
            assert!(member.table.get(b"young").is_some(), "a checkpoint ages no later write");
        }
    }
}

#[test]
fn col_03_ages_are_bounded_in_size_and_error() {
    let mut ages = command_ages::Ages::default();
    let at = |index: u64| Instant::from_millis(index * 997);
    (1..=50_000).for_each(|index| _ = ages.start_of(Index(index), at(index)));
    let checkpoint = ages.checkpoint(at(50_000), u64::MAX, Duration::ZERO);
    assert!(checkpoint.len() < limits::TTL_SAMPLES / 2);
    let mut restarted = command_ages::Ages::default();
    assert!(restarted.merge(&checkpoint, Instant::ZERO));
    assert!(!restarted.merge(&checkpoint, Instant::ZERO));
    for index in 1..=50_000 {
        let age = (50_000 - index as i64) * 997;
        let known = -restarted.start_of(Index(index), Instant::ZERO);
        assert!((age - age / 16 - 50..=age).contains(&known), "{known} ms for {age} ms");
    }
}

/// Returns a member that has written a short and a long TTL each second, for a minute.
fn after_mixed_ttls() -> Member {
    let mut member = Member::new();
    for key in 0..60 {
        member.lend([format!("long {key}")], Lease::For(600_000));
        member.lend(["short"], Lease::For(2_000));
        member.run(1_000);
    }
    member.run(5_000);
    member
}

#[test]
fn col_03_long_ttls_cost_little_once_the_short_ones_have_ended() {
    let mut member = after_mixed_ttls();
    member.log.clear();
    member.run(40_000);
    let sizes: Vec<_> = member.log.iter().map(|command| wire::encode(command).len()).collect();
    assert!((1..=2).contains(&sizes.len()) && sizes.iter().all(|size| *size < 200), "{sizes:?}");
}

#[test]
fn col_03_a_coarse_checkpoint_is_accurate_to_a_sixteenth_of_the_ttl() {
    let mut member = after_mixed_ttls();
    member.run(300_000);
    member.take_snapshot();
    member.run(0);
    member.restart();
    // The first entry was written 365 s ago, and the last 306 s ago.
    member.run(234_999);
    assert_eq!(member.table.len(), 60);
    member.run(600_000 / 16 + 51);
    for key in 0..60 {
        assert!(member.table.get(format!("long {key}").as_bytes()).is_none(), "{key}");
        member.run(1_000);
    }
}

#[test]
fn col_07_a_checkpoint_is_a_table_command_that_changes_nothing() {
    let mut member = Member::new();
    member.lend(["a"], Lease::For(10_000));
    member.run(1_000);
    let checkpoint = wire::encode(member.log.get(1).expect("a checkpoint"));
    let mut table = member.table.clone();
    let command = wire::decode::<Command>(&checkpoint).expect("a table command");
    table.apply(command, Index(9), |change| panic!("{change:?}"));
    assert_eq!(table, member.table);
}

#[test]
fn col_04_entries_of_a_silent_writer_expire() {
    let mut member = Member::new();
    member.lend(["a", "b"], Lease::While(OTHER));
    member.lend(["own"], Lease::While(Session { peer: ME, number: [0; 8] }));
    member.run(60_000);
    member.silent_since = Some(member.now);
    member.run(2_999);
    assert_eq!(member.table.len(), 3);
    member.run(1);
    assert_eq!(member.table.len(), 1);
    // The probes still report the old silence when the writer is back.
    member.lend(["a"], Lease::While(OTHER));
    member.run(2_000);
    assert_eq!(member.table.len(), 2);
}

#[test]
fn col_06_a_restarted_follower_removes_the_entries_of_its_earlier_process() {
    for snapshot in [false, true] {
        let mut member = Member::new();
        member.leads = false;
        member.lend(["own"], Lease::While(Session { peer: ME, number: [0; 8] }));
        member.lend(["other"], Lease::While(OTHER));
        if snapshot {
            member.take_snapshot();
        }
        member.restart();
        assert_eq!(member.poll().0.len(), 1, "this removal is lost");
        member.run(1_000);
        assert!(member.table.get(b"own").is_none() && member.table.len() == 1);
    }
}

#[test]
fn a_timer_ends_with_its_ttl() {
    let key = || Blob::from("a");
    let step = |step| Command::of(Vec::new(), vec![step]);
    for (command, keeps) in [
        (Command::Clear, false),
        (Command::Remove(vec![key()]), false),
        (Command::Insert(vec![(key(), key())]), false),
        (step(Step::Remove(key())), false),
        (step(Step::Set(key(), key())), false),
        (step(Step::Lend(key(), key(), Lease::While(OTHER))), false),
        (step(Step::Update(key(), key())), true),
        (
            Command::Transact { when: vec![], then: vec![], or_else: vec![Step::Remove(key())] },
            true,
        ),
    ] {
        let mut member = Member::new();
        member.lend(["a"], Lease::For(1_000_000));
        member.run(10);
        member.commit(command.clone());
        member.lend(["b"], Lease::For(1_000_000));
        member.run(10);
        assert_eq!(member.expiry.timers.contains(&key()), keeps, "{command:?}");
    }
}
