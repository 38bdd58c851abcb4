//! Legacy group ids, which are derived from the key and all settings. Unlabelled stores are named
//! after them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use mosaik_proto::{
    groups::{ConsensusConfig, GroupKey},
    ids::{GroupId, UniqueId},
    internal::GroupTerms,
    raft::Founders,
    tickets::TicketValidator,
};

use crate::groups::{
    noop::NoOp,
    state_machine::StateSync,
    state_sync::{LogReplaySync, snapshot_signature},
};

/// Common heartbeat intervals in milliseconds. Each is tried with every common value of the other
/// settings.
const COMMON_HEARTBEATS: [u64; 24] = [
    10, 20, 25, 30, 40, 50, 75, 100, 150, 200, 250, 300, 400, 500, 600, 750, 800, 1_000, 1_500,
    2_000, 2_500, 3_000, 4_000, 5_000,
];
/// The longest heartbeat interval that is tried. Uncommon intervals are tried only with the current
/// values of the other settings.
const MAX_HEARTBEAT_MS: u64 = 10_000;
/// The largest number of founders that is tried.
const MAX_FOUNDERS: usize = 5;

/// The settings from which a group's legacy id is derived.
#[derive(Clone, derive_more::Debug)]
#[debug("LegacyId {{ key: {key:?}, .. }}")]
pub(crate) struct LegacyId {
    pub(crate) key: GroupKey,
    pub(crate) machine: UniqueId,
    pub(crate) sync: UniqueId,
    pub(crate) timing: ConsensusConfig,
    pub(crate) founders: Founders,
    pub(crate) validators: Vec<Arc<dyn TicketValidator>>,
}

impl LegacyId {
    /// Returns the legacy id of exactly these settings.
    pub(crate) fn id(&self) -> GroupId {
        self.with(&self.timing, self.sync, &self.founders, &self.validators)
    }

    fn with(
        &self,
        timing: &ConsensusConfig,
        sync: UniqueId,
        founders: &Founders,
        validators: &[Arc<dyn TicketValidator>],
    ) -> GroupId {
        let machine = self.machine;
        self.key.group_id(&GroupTerms { timing, machine, sync, founders, validators })
    }

    /// Returns those of `ids` that this group would have had with other settings. An id is a hash,
    /// so only common settings can be tried and recognized.
    pub(crate) fn recognize(&self, ids: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let mut found = BTreeSet::new();
        let mut add = |id: GroupId| {
            if ids.contains(&id) {
                found.insert(id);
            }
        };
        add(self.id());
        let usual = ConsensusConfig::default();
        let timings = timings(&self.timing, &usual);
        let syncs = distinct([self.sync].into_iter().chain(usual_signatures()));
        let counts = (1..=MAX_FOUNDERS).map(Founders::Count);
        let founders = [self.founders.clone(), Founders::Anybody].into_iter().chain(counts);
        let founders = distinct(founders);
        let validators: &[&[_]] =
            if self.validators.is_empty() { &[&[]] } else { &[&self.validators, &[]] };
        for timing in &timings {
            for sync in &syncs {
                for founders in &founders {
                    for validators in validators {
                        add(self.with(timing, *sync, founders, validators));
                    }
                }
            }
        }
        for millis in 1..=MAX_HEARTBEAT_MS {
            let heartbeat_interval = Duration::from_millis(millis);
            let timing = ConsensusConfig { heartbeat_interval, ..self.timing.clone() };
            add(self.with(&timing, self.sync, &self.founders, &self.validators));
        }
        // A legacy id may include the trailing newline of a key read from a file, giving a
        // different key.
        for key in self.key.secret().formerly().map(GroupKey::new) {
            let typed = Self { key, ..self.clone() };
            for timing in &timings {
                add(typed.with(timing, self.sync, &self.founders, &self.validators));
            }
        }
        found
    }
}

/// Returns each common heartbeat interval combined with the current and with the default timing.
fn timings(present: &ConsensusConfig, usual: &ConsensusConfig) -> Vec<ConsensusConfig> {
    let mut all = Vec::new();
    for like in distinct([present.clone(), usual.clone()].into_iter()) {
        let intervals = COMMON_HEARTBEATS.map(Duration::from_millis);
        let intervals = intervals.into_iter().chain([present.heartbeat_interval]);
        let timing = |heartbeat_interval| ConsensusConfig { heartbeat_interval, ..like.clone() };
        all.extend(intervals.map(timing));
    }
    all
}

fn distinct<T: PartialEq>(all: impl Iterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in all {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}

/// The [signatures](StateSync::signature) of the state syncs of this crate, with default settings.
fn usual_signatures() -> [UniqueId; 2] {
    [snapshot_signature(), LogReplaySync::<NoOp>::default().signature()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> LegacyId {
        LegacyId {
            key: GroupKey::from_secret("a secret"),
            machine: UniqueId::from("machine"),
            sync: usual_signatures()[1],
            timing: ConsensusConfig::default(),
            founders: Founders::Anybody,
            validators: Vec::new(),
        }
    }

    /// Returns true if the id that the group had with the changed settings is recognized among
    /// others.
    fn recognizes(change: impl FnOnce(&mut LegacyId)) -> bool {
        let mut then = settings();
        change(&mut then);
        let others = ["one", "another"].map(UniqueId::from);
        let ids = others.into_iter().chain([then.id()]).collect();
        settings().recognize(&ids) == BTreeSet::from([then.id()])
    }

    #[test]
    fn grp_01_legacy_ids_are_recognized() {
        assert!(recognizes(|_| ()));
        let heartbeat = |millis| {
            move |then: &mut LegacyId| {
                then.timing.heartbeat_interval = Duration::from_millis(millis)
            }
        };
        assert!(recognizes(heartbeat(1_000)));
        assert!(recognizes(heartbeat(1_234)), "no usual one, but nothing else differs");
        assert!(recognizes(|then| then.sync = usual_signatures()[0]));
        assert!(recognizes(|then| {
            heartbeat(200)(then);
            then.founders = Founders::Count(3);
        }));
        assert!(recognizes(|then| {
            let line = format!("{}\n", then.key.secret());
            then.key = GroupKey::new(UniqueId::hash(line.as_bytes()));
        }));
        assert!(!recognizes(|then| then.timing.heartbeat_interval = Duration::from_micros(1_234)));
        assert!(!recognizes(|then| then.machine = UniqueId::from("another")));
        assert!(!recognizes(|then| then.key = GroupKey::from_secret("another")));
    }
}
