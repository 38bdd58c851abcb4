//! The life cycle of a replicated map with default settings, over real QUIC: an operator starts,
//! changes, restores and recovers a cluster while clients write.

mod member;
mod membership;
mod outages;
mod recovery;
mod site;
mod stored_data;

use std::{fmt, time::Duration};

use mosaik_proto::Digest;

use self::site::Site;
use crate::{cluster::ClusterReport, executor::Carrier, failure::Failure, scenario::generator};

/// A life-cycle run: a bootstrap with late seeds, followed by [`steps`](Self::steps).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Lifecycle {
    /// The seed of the world and of the operator's choices.
    pub seed: u64,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The round-trip time between any two hosts.
    pub round_trip: Duration,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// An operation or incident. Each begins and ends with three healthy voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Step {
    /// All voters are replaced one by one, with new keys and empty disks.
    Replace,
    /// The cluster shrinks to one voter, is used by one-off writers, and grows again.
    ScaleDown,
    /// One-off and non-voting writers come and go.
    Visitors,
    /// A dead voter is removed with `remove_member`.
    RemoveMember,
    /// A younger cluster with more writes joins the network.
    Newcomers,
    /// A follower is restored from a copy taken while it ran.
    HotCopy,
    /// All voters are restored from cold copies while a reader keeps running.
    Restore,
    /// A backup of a running voter is restored on new hosts while a reader keeps running.
    Backup,
    /// One host grows to three, which open the map late and in any order.
    Grow,
    /// A backup is restored beside two empty hosts, and the restored host opens the map late.
    RestoreLate,
    /// A restored host is unreachable while two empty hosts bootstrap and write. They have to yield.
    RestoreApart,
    /// One voter restarts without a quorum and serves local reads.
    RestartAlone,
    /// Two voters are lost, and the survivor calls `recover`.
    Recover,
    /// Four or five voters are partitioned for 4 to 13 minutes.
    LongPartition,
    /// The leader is killed.
    KillLeader,
    /// The leader is paused.
    PauseLeader,
    /// The leader is partitioned from all other nodes.
    IsolateLeader,
    /// All voters are killed and restarted.
    RestartAll,
    /// 5 % of all packets are lost for this long, which must cause no election.
    PacketLoss(Duration),
}

/// The result of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LifecycleReport {
    /// Acknowledged writes that every node has at the end.
    pub acknowledged: usize,
    /// The time to the first acknowledged write, for each step that interrupts service.
    pub outages: Vec<(Step, Duration)>,
    /// The hash of the trace.
    pub trace: Digest,
}

impl Lifecycle {
    /// Draws four steps. Consecutive seeds begin with consecutive steps of [`Step::ALL`].
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut rng = generator(seed).fork("life cycle");
        let numbers = [seed, rng.next_u64(), rng.next_u64(), rng.next_u64()];
        let steps = numbers.map(|number| Step::ALL[(number % Step::ALL.len() as u64) as usize]);
        let round_trip = Duration::from_millis([1, 1, 20, 60][rng.below(4) as usize]);
        Self { seed, steps: steps.to_vec(), round_trip, trace: false }
    }

    /// Runs the steps, and checks all replicas after each.
    ///
    /// # Errors
    /// A lost write, a step that did not finish in time, or a finding of a checker.
    pub fn run(&self) -> Result<LifecycleReport, Failure> {
        self.run_over(Carrier::Udp)
    }

    /// Like [`run`](Self::run), over this carrier.
    #[doc(hidden)]
    pub fn run_over(&self, carrier: Carrier) -> Result<LifecycleReport, Failure> {
        let mut site = Site::new(self.seed, self.round_trip, self.trace);
        site.cluster.world().use_carrier(carrier);
        membership::bootstrap(&mut site)?;
        let mut outages = Vec::new();
        for step in &self.steps {
            outages.extend(step.run(&mut site)?.map(|outage| (*step, outage)));
        }
        site.verify()?;
        let ClusterReport { acknowledged, trace, .. } = site.cluster.report();
        Ok(LifecycleReport { acknowledged, outages, trace })
    }
}

impl Step {
    /// One step of each kind.
    pub const ALL: &[Self] = &[
        Self::Replace,
        Self::ScaleDown,
        Self::Visitors,
        Self::RemoveMember,
        Self::Newcomers,
        Self::HotCopy,
        Self::Restore,
        Self::Backup,
        Self::RestartAlone,
        Self::Recover,
        Self::LongPartition,
        Self::KillLeader,
        Self::PauseLeader,
        Self::IsolateLeader,
        Self::RestartAll,
        Self::PacketLoss(Duration::from_secs(60)),
        Self::Grow,
        Self::RestoreLate,
        Self::RestoreApart,
    ];

    fn run(self, site: &mut Site) -> Result<Option<Duration>, Failure> {
        site.cluster.note(format_args!("step {self:?}"));
        site.idle(0, 3_000)?;
        site.cluster.host(site.voters[0]).note(format_args!("begins step {self:?}"));
        let mut outage = None;
        match self {
            Self::Replace => membership::replace(site)?,
            Self::ScaleDown => membership::scale_down(site)?,
            Self::Visitors => membership::visitors(site)?,
            Self::RemoveMember => membership::remove_member(site)?,
            Self::Newcomers => recovery::newcomers(site)?,
            Self::HotCopy => recovery::hot_copy(site)?,
            Self::Restore => recovery::restore(site)?,
            Self::Backup => recovery::backup(site)?,
            Self::Grow => stored_data::grow(site)?,
            Self::RestoreLate => stored_data::restore_late(site)?,
            Self::RestoreApart => stored_data::restore_apart(site)?,
            Self::RestartAlone => recovery::restart_alone(site)?,
            Self::Recover => recovery::recover(site)?,
            Self::LongPartition => outage = Some(outages::long_partition(site)?),
            Self::KillLeader => outage = Some(outages::kill_leader(site)?),
            Self::PauseLeader => outage = Some(outages::pause_leader(site)?),
            Self::IsolateLeader => outage = Some(outages::isolate_leader(site)?),
            Self::RestartAll => outage = Some(outages::restart_all(site)?),
            Self::PacketLoss(time) => outages::packet_loss(site, time)?,
        }
        site.resize(3)?;
        site.verify()?;
        site.resume_watches()?;
        Ok(outage)
    }
}

impl fmt::Display for LifecycleReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} writes acknowledged, outages {:.2?}", self.acknowledged, self.outages)
    }
}
