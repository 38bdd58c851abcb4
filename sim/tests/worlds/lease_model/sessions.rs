//! A holder loses contact and may return, while commits are slow and leaders change.

use std::pin::Pin;

use mosaik_sim::Fault;

use super::{Members, Schedule, ms, search};

/// The time at which all servers are connected again, and the holder is cut off permanently.
const END_MS: u64 = 7_000;
/// The interval at which a holder is asked whether it has regained what was passed on.
const TICK_MS: u64 = 20;

/// All times count from the start of the holder's absence.
#[derive(Clone, Copy, Debug)]
struct Model {
    grant: Grant,
    sync_ms: u64,
    absence: Absence,
    returns_ms: u64,
    stays_ms: u64,
    leader: Leader,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Grant {
    Lock,
    Job,
    /// A job with a deadline of 3 s, in a session of 30 s.
    Deadline,
}

#[derive(Clone, Copy, Debug)]
enum Absence {
    Isolated,
    CutFromLeader,
    Paused,
}

#[derive(Clone, Copy, Debug)]
enum Leader {
    Stays,
    IsolatedAt(u64),
    /// The leadership moves to another server, and returns 120 ms later. The holder's reads precede the
    /// leader's probes by `phase_ms`.
    Lends {
        at: u64,
        phase_ms: u64,
    },
}

type IsLost = Box<dyn Fn() -> bool>;
type Rival = Pin<Box<dyn Future<Output = ()>>>;

impl Model {
    fn draw(schedule: &mut Schedule) -> Self {
        let isolated = [1_000, 2_300, 2_600, 2_900].map(Leader::IsolatedAt);
        let lends =
            [(1_000, 0), (1_060, 125), (1_180, 125), (2_060, 125), (2_180, 0), (2_900, 125)]
                .map(|(at, phase_ms)| Leader::Lends { at, phase_ms });
        Self {
            grant: schedule.choose(&[Grant::Lock, Grant::Job, Grant::Deadline]),
            sync_ms: schedule.choose(&[0, 400]),
            absence: schedule.choose(&[Absence::Isolated, Absence::CutFromLeader, Absence::Paused]),
            returns_ms: schedule.choose(&[2_800, 3_000, 3_200, 3_400, 3_600, 3_800, END_MS]),
            stays_ms: schedule.choose(&[100, END_MS]),
            leader: schedule.choose(&[&[Leader::Stays][..], &isolated, &lends].concat()),
        }
    }

    fn run(&self) -> Result<(), String> {
        let mut members = Members::start();
        let mut earlier = None;
        if let Leader::Lends { phase_ms, .. } = self.leader {
            earlier = members.cluster.wait(members.stores[3].lock("earlier").lock()).ok();
            members.cluster.run_for(ms(phase_ms)).expect("no violation");
        }
        let (is_lost, mut rival) = self.contend(&mut members);
        drop(earlier);
        if members.cluster.within(ms(500), &mut rival).is_some() || is_lost() {
            return Err("a connected holder lost its grant".into());
        }
        members.slow_commits(self.sync_ms);
        let mut rival = Some(rival);
        for now in (0..END_MS + 10_000).step_by(TICK_MS as usize) {
            self.inject(now, &mut members);
            if let Some(waits) = &mut rival {
                if members.cluster.within(ms(TICK_MS), waits).is_none() {
                    continue;
                }
                rival = None;
            } else {
                members.cluster.run_for(ms(TICK_MS)).map_err(|it| it.to_string())?;
            }
            // A guard is not asked earlier, because it would give up its claim.
            if !is_lost() {
                return Err(format!("two holders at {now} ms"));
            }
            if now >= END_MS || self.grant == Grant::Lock {
                return Ok(());
            }
        }
        Err("the grant was not passed on".into())
    }

    /// Gives the holder its grant, and returns the wait of a rival on the third server.
    fn contend(&self, Members { cluster, stores, .. }: &mut Members) -> (IsLost, Rival) {
        if self.grant == Grant::Lock {
            let guard = cluster.wait(stores[3].lock("a").lock()).expect("a quorum");
            let lock = stores[2].lock("a");
            let rival = async move { while lock.lock().await.is_err() {} };
            return (Box::new(move || guard.is_lost()), Box::pin(rival));
        }
        let [theirs, ours] =
            [2, 3].map(|at| cluster.wait(stores[at].queue("a")).expect("a quorum"));
        cluster.wait(ours.push(1_u8)).expect("a quorum");
        let mut worker = ours.worker(1);
        if self.grant == Grant::Deadline {
            worker = worker.with_session_timeout(ms(30_000)).with_ack_timeout(ms(3_000));
        }
        let job = cluster.wait(worker.next()).expect("a job");
        let rival = async move { drop(theirs.worker(1).next().await.expect("a job").confirm()) };
        (Box::new(move || job.is_lost()), Box::pin(rival))
    }

    /// Injects the faults that are due at this time.
    fn inject(&self, now: u64, Members { cluster, hosts, stores }: &mut Members) {
        let paths = |from: usize, to: &[usize]| {
            to.iter()
                .flat_map(|at| [(hosts[from], hosts[*at]), (hosts[*at], hosts[from])])
                .collect()
        };
        let unreachable: &[usize] = match self.absence {
            Absence::Isolated => &[0, 1, 2],
            Absence::CutFromLeader => &[0],
            Absence::Paused => &[],
        };
        let mut faults = vec![
            (0, Fault::Cut(paths(3, unreachable))),
            (self.returns_ms, Fault::Mend(paths(3, unreachable))),
            (END_MS.min(self.returns_ms + self.stays_ms), Fault::Cut(paths(3, &[0, 1, 2]))),
        ];
        if matches!(self.absence, Absence::Paused) {
            faults.push((0, Fault::Freeze(hosts[3], ms(self.returns_ms))));
        }
        let id = |at: usize| cluster.network(hosts[at]).expect("it runs").local().id();
        match self.leader {
            Leader::IsolatedAt(at) => faults.extend([
                (at, Fault::Cut(paths(0, &[1, 2, 3]))),
                (END_MS, Fault::Mend(paths(0, &[1, 2, 3]))),
            ]),
            Leader::Lends { at, .. } if now == at => drop(stores[0].admin().transfer(id(1))),
            Leader::Lends { at, .. } if now == at + 120 => drop(stores[1].admin().transfer(id(0))),
            Leader::Lends { .. } | Leader::Stays => {}
        }
        for (_, fault) in faults.into_iter().filter(|(at, _)| *at == now) {
            cluster.world().inject(fault);
        }
    }
}

/// Seed 7 fails without COL-34, 1923 without COL-35, 13 without COL-36, and 8 without QUE-45.
#[test]
fn no_schedule_gives_a_grant_two_holders() {
    search(30, &[1_923], Model::draw, Model::run);
}
