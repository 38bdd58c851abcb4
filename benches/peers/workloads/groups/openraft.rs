//! Three openraft members and their state machine.

mod log;
mod network;

use std::{collections::BTreeMap, io::Cursor, sync::Arc, time::Duration};

use mosaik_bench_support::counter::Payload;
use openraft::{
    BasicNode, Config, Entry, EntryPayload, LogId, Raft, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, SnapshotPolicy, StoredMembership, storage::RaftStateMachine,
};
use tokio::net::TcpListener;

use self::log::{Log, Stored};
use super::measure;
use crate::end::End;

openraft::declare_raft_types!(Types: D = Payload, R = ());

const NO_SNAPSHOTS: &str = "snapshots are disabled";

pub(super) async fn run(end: &End, fsync: bool) -> anyhow::Result<()> {
    // The heartbeat interval is also the response timeout, which a busy member must not exceed.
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
        let log = Log::open(fsync.then(|| id.to_string().into()))?;
        let raft =
            Raft::new(id, Arc::clone(&config), network::Tcp, log, Machine::default()).await?;
        let listener = TcpListener::bind(end.any_port()).await?;
        addresses.insert(id, BasicNode::new(listener.local_addr()?));
        tokio::spawn(network::serve(listener, raft.clone()));
        members.push(raft);
    }
    members[0].initialize(addresses).await?;
    members[0].wait(Some(Duration::from_secs(10))).current_leader(0, "member 0 leads").await?;
    let leader = members[0].clone();
    let commit = move |_| {
        let leader = leader.clone();
        async move { Ok(leader.client_write([7; 16]).await.map(drop)?) }
    };
    measure(end, commit).await
}

/// A state machine that keeps only the metadata that openraft requires.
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
