//! A simulated node: its core, its driver, and what its clients have seen.

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
    time::Duration,
};

use mosaik_group_host::{
    GroupHost, Job, Member,
    disk::{Disk, Habits},
};
use mosaik_proto::{
    discovery::{Catalog, LocalEntry},
    groups::{
        GroupConfig, GroupsCore, Input, NodeOutput, Notice, Outcome, Output, ProcessId, Status,
    },
    links::Paths,
    raft::{Lineage, Role},
    rng::Rng,
    time::Instant,
};
use mosaik_testkit::peers::{WALL, clock, edited, local, network};

use super::{Command, Reply, name, peer};
use crate::state_machine::Journal;

/// A node with one group. It dereferences to its member of that group.
pub(crate) struct Host {
    /// The core, while the node runs.
    pub(crate) groups: Option<GroupsCore>,
    pub(crate) driver: GroupHost<Journal>,
    /// The id of the host's next run, if its driver can prove the end of others.
    pub(crate) process: Option<ProcessId>,
    /// The number of status updates that the core has reported.
    pub(crate) said: u64,
    pub(crate) notices: Vec<Notice>,
    pub(crate) closed: bool,
    pub(crate) replies: Vec<Reply>,
    /// An extra delay for every job of the state machine, until the next join.
    pub(crate) slow: Duration,
    /// True if the host corrupts the snapshot chunks that it serves.
    pub(crate) lies: bool,
    /// The number of snapshot chunks served.
    pub(crate) served: usize,
    /// True if the host leaves barriers to the test.
    pub(crate) is_stuck: bool,
    /// True if only the test edits the host's record.
    pub(crate) has_fixed_record: bool,
    /// Those barriers and the nested outputs since the last start that no test has taken yet.
    pub(crate) reports: Vec<Output>,
    /// The outputs of all groups since the last start.
    pub(crate) node_outputs: Vec<NodeOutput>,
    /// The commands submitted since the last start, in order.
    pub(crate) sent: Vec<Command>,
    pub(crate) outcomes: BTreeMap<Command, Outcome>,
    /// For each finished read, the index that the state machine had reached, or `None` if it failed.
    pub(crate) reads: BTreeMap<u64, Option<u64>>,
    pub(crate) entry: LocalEntry,
    pub(super) catalog: Catalog,
    pub(super) paths: Paths,
    pub(super) lives: u64,
}

impl Host {
    pub(super) fn new(at: usize, config: GroupConfig, rng: &Rng) -> Self {
        let disk = Disk::new(rng.fork(&format!("disk {at}")), Habits::default());
        let mut driver = GroupHost::default();
        driver.add(config, disk, rng.fork(&format!("machine {at}")));
        Self {
            groups: None,
            driver,
            process: None,
            said: 0,
            notices: Vec::new(),
            closed: false,
            replies: Vec::new(),
            slow: Duration::ZERO,
            lies: false,
            served: 0,
            is_stuck: false,
            has_fixed_record: false,
            reports: Vec::new(),
            node_outputs: Vec::new(),
            sent: Vec::new(),
            outcomes: BTreeMap::new(),
            reads: BTreeMap::new(),
            entry: local(&name(at), network(), WALL),
            catalog: Catalog::new(network(), peer(at)),
            paths: Paths::default(),
            lives: 0,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.groups.is_some()
    }

    pub(crate) fn status(&self) -> &Status {
        self.status.as_ref().expect("a member says what it is")
    }

    pub(crate) fn leads(&self) -> bool {
        let leads = || self.status.as_ref().is_some_and(|status| status.role == Role::Leader);
        self.is_up() && !self.closed && leads()
    }

    pub(crate) fn lineage(&self) -> Option<Lineage> {
        self.status.as_ref()?.lineage
    }

    /// Starts a process with an empty catalog, and returns the catalog of the previous one.
    pub(super) fn start(&mut self, at: usize, now: Instant, rng: Rng) -> Catalog {
        self.lives += 1;
        self.reports.clear();
        self.node_outputs.clear();
        self.groups = Some(GroupsCore::new(peer(at), rng));
        self.paths = Paths::default();
        self.driver.start();
        if !self.has_fixed_record {
            // Peers tell a restart without a store from its withdrawal by the time of the start.
            let last = self.entry.signed().clone();
            let started = clock(now).wall.0.max(last.update_version().incarnation + 1);
            self.entry = local(&name(at), network(), started);
            edited(&mut self.entry, |draft| draft.addrs().clone_from(&last.address().addrs));
        }
        std::mem::replace(&mut self.catalog, Catalog::new(network(), peer(at)))
    }

    pub(super) fn join(&mut self, now: Instant) {
        (self.closed, self.slow, self.lies, self.served) = (false, Duration::ZERO, false, 0);
        self.sent.clear();
        self.replies.clear();
        self.driver.join(now, self.config.id);
    }

    pub(super) fn advertise(&mut self, now: Instant) {
        if !self.has_fixed_record {
            self.entry.edit(clock(now).wall, |draft| self.driver.advertise(draft)).unwrap();
        }
    }

    /// Records an output for the test, before the driver executes it.
    pub(super) fn observe(&mut self, output: &Output) {
        match output {
            Output::Barrier(_) if self.is_stuck => self.reports.push(output.clone()),
            Output::Storage(_)
            | Output::Machine(_)
            | Output::Limits(_)
            | Output::Deletion(_)
            | Output::Admin(_) => self.reports.push(output.clone()),
            Output::Status(_) => self.said += 1,
            Output::Notice(notice) => self.on_notice(notice.clone()),
            Output::ReadFailed(id) => _ = self.reads.insert(*id, None),
            Output::Reply { request, result } => self.replies.push((*request, result.clone())),
            _ => {}
        }
    }

    /// GRP-178, GRP-179: these hosts follow the contract, whatever the faults.
    fn on_notice(&mut self, notice: Notice) {
        let blames_host = matches!(
            notice,
            Notice::Unlisted | Notice::NotDurable | Notice::ReplicaIdReused | Notice::SeedReused
        );
        assert!(!blames_host, "a false notice: {notice}");
        self.notices.push(notice);
    }

    /// Applies the host's faults to an answer of its driver.
    pub(super) fn tamper(&mut self, mut input: Input) -> Option<Input> {
        if let Input::Chunk { data: Some(data), .. } = &mut input {
            self.served += 1;
            if self.lies {
                let mut chunk = data.to_vec();
                chunk[data.len() - 1] ^= 1;
                *data = chunk.into();
            }
        }
        let is_withheld = self.is_stuck && matches!(input, Input::BarrierReached(_));
        (!is_withheld).then_some(input)
    }

    pub(super) fn on_job(&mut self, job: &Job) {
        match *job {
            Job::Outcome { first, count, outcome } => {
                for at in 0..u64::from(count) {
                    let command = self.sent[(first + at) as usize];
                    let outcome = match outcome {
                        Outcome::Committed { index } => {
                            Outcome::Committed { index: (index.0 + at).into() }
                        }
                        other => other,
                    };
                    let before = self.outcomes.insert(command, outcome);
                    assert_eq!(before, None, "{command} ends once");
                }
            }
            Job::ReadReady(id) => _ = self.reads.insert(id, Some(self.applied.0)),
            _ => {}
        }
    }
}

impl Deref for Host {
    type Target = Member<Journal>;

    fn deref(&self) -> &Self::Target {
        &self.driver.members[0]
    }
}

impl DerefMut for Host {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.driver.members[0]
    }
}
