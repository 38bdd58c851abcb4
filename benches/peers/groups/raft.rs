//! Three members of openraft, and their state machine.

use std::{collections::BTreeMap, io::Cursor, path::Path, sync::Arc, time::Duration};

use openraft::{
    BasicNode, Config, Entry, EntryPayload, LogId, Raft, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, SnapshotPolicy, StoredMembership, storage::RaftStateMachine,
};
use tokio::net::TcpListener;

use super::{
    Types, load,
    log::{Log, Stored},
    network,
};
use crate::LOOPBACK;

const NO_SNAPSHOTS: &str = "the policy is to take no snapshots";

pub(super) async fn measure(
    disk: Option<&Path>,
    callers: usize,
    time: Duration,
) -> anyhow::Result<f64> {
    // Its heartbeat is also the time that a member has to answer, which a loaded one must not miss.
    let config = Config {
        heartbeat_interval: 500,
        election_timeout_min: 3_000,
        election_timeout_max: 6_000,
        max_payload_entries: 1_024,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    let (mut members, mut addresses) = (Vec::new(), BTreeMap::new());
    for id in 0..3_u64 {
        let log = Log::open(disk.map(|disk| disk.join(id.to_string())))?;
        let raft =
            Raft::new(id, Arc::clone(&config), network::Tcp, log, Machine::default()).await?;
        let listener = TcpListener::bind(LOOPBACK).await?;
        addresses.insert(id, BasicNode::new(listener.local_addr()?));
        tokio::spawn(network::serve(listener, raft.clone()));
        members.push(raft);
    }
    members[0].initialize(addresses).await?;
    members[0].wait(Some(Duration::from_secs(10))).current_leader(0, "the founder leads").await?;
    load(callers, time, |count| {
        let leader = members[0].clone();
        async move {
            while leader.client_write([7; 16]).await.is_ok() {
                count.add();
            }
        }
    })
    .await
}

/// A machine that keeps only what openraft asks it for.
#[derive(Default)]
struct Machine {
    applied: Option<LogId<u64>>,
    members: StoredMembership<u64, BasicNode>,
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(&mut self, entries: I) -> Stored<Vec<()>> {
        let apply = |entry: Entry<Types>| {
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.members = StoredMembership::new(self.applied, members);
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        unreachable!("{NO_SNAPSHOTS}")
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        unreachable!("{NO_SNAPSHOTS}")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        unreachable!("{NO_SNAPSHOTS}")
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        unreachable!("{NO_SNAPSHOTS}")
    }
}
