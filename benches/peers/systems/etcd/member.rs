//! One member of an etcd cluster, and a client of it on the same host.

use std::{net::SocketAddr, process::Stdio};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use tokio::process::Command;
use tonic::{Code, Status};

use super::{
    Etcd,
    protobuf::{Message, field, integer_field},
    put_request, start, url,
};
use crate::{
    end::End,
    role::Role,
    systems::{Member, Store as _, setup::retry},
};

/// etcd's usual ports. Each member has a host to itself.
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
/// A quota of 64 GiB. The default of 2 GiB would stop a run with large content or a long history.
const QUOTA: &str = "--quota-backend-bytes=68719476736";
/// The key that compare-and-swap increments.
const COUNTER: &str = "counter";

pub(crate) struct EtcdMember {
    etcd: Etcd,
    url: String,
}

impl EtcdMember {
    /// Starts a learner, and promotes it once it has caught up, as etcd's manual recommends.
    async fn join(end: &End, mut peers: Vec<SocketAddr>, client: SocketAddr) -> Result<Etcd> {
        let seed = Etcd::client(end, end.address_of(Role::OPERATOR, CLIENT_PORT), vec![]).await?;
        let peer = end.address_of(end.role, PEER_PORT);
        peers.push(peer);
        // `MemberAddRequest` has `peerURLs` and `isLearner`. It fails in a cluster's first 5 s.
        let add = [field(1, url(end, peer).as_bytes()), integer_field(2, 1)].concat();
        let added = retry(|| seed.call("/etcdserverpb.Cluster/MemberAdd", add.clone())).await?;
        let flags = [QUOTA, "--initial-cluster-state=existing"];
        let process = start(end, &peers, peers.len() - 1, client, &flags)?;
        // `MemberAddResponse.member` is field 2, and `Member.ID` is field 1.
        let promote = integer_field(1, Message::decode(&added)?.message(2)?.integer(1));
        retry(|| seed.call("/etcdserverpb.Cluster/MemberPromote", promote.clone())).await?;
        Etcd::client(end, client, vec![process]).await
    }

    /// Returns the current revision, with a linearizable read.
    async fn revision(&self) -> Result<u64> {
        let response = self.etcd.call("/etcdserverpb.KV/Range", field(1, b"?")).await?;
        // The header is field 1, and `ResponseHeader.revision` is field 3.
        Ok(Message::decode(&response)?.message(1)?.integer(3))
    }
}

impl Member for EtcdMember {
    async fn start(end: &End) -> Result<Self> {
        let peers = Vec::from_iter(Role::founders().map(|role| end.address_of(role, PEER_PORT)));
        let client = end.address_of(end.role, CLIENT_PORT);
        let etcd = if end.role == Role::JOINER {
            Self::join(end, peers, client).await?
        } else {
            let process = start(end, &peers, end.role.host().into(), client, &[QUOTA])?;
            Etcd::client(end, client, vec![process]).await?
        };
        Ok(Self { etcd, url: url(end, client) })
    }

    async fn settle(&self) -> Result<()> {
        retry(|| self.revision()).await.map(drop)
    }

    async fn back_up(&self) -> Result<()> {
        let mut etcdctl = Command::new("etcdctl");
        etcdctl.args(["--endpoints", &self.url, "snapshot", "save", "backup"]);
        let output = etcdctl.stdin(Stdio::null()).output().await;
        let output = output.context("cannot run `etcdctl` from PATH")?;
        ensure!(output.status.success(), "etcdctl: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    async fn compact(&self) -> Result<()> {
        // `CompactionRequest.physical` delays the response until the old revisions are deleted.
        let request = [integer_field(1, self.revision().await?), integer_field(2, 1)].concat();
        self.etcd.call("/etcdserverpb.KV/Compact", request).await.map(drop)
    }

    async fn drop_history(&self) -> Result<()> {
        // The revision is out of range if another member has already requested its compaction.
        if let Err(error) = self.compact().await
            && error.downcast_ref().map(Status::code) != Some(Code::OutOfRange)
        {
            return Err(error);
        }
        self.etcd.call("/etcdserverpb.Maintenance/Defragment", Vec::new()).await.map(drop)
    }

    async fn put(&self, key: String, value: Bytes) -> Result<()> {
        self.etcd.put(key, value).await
    }

    async fn put_all(&self, pairs: Vec<(String, Bytes)>) -> Result<()> {
        self.etcd.put_all(pairs).await
    }

    async fn try_increment(&self) -> Result<bool> {
        // `RangeRequest.serializable` is field 7.
        let read = [field(1, COUNTER.as_bytes()), integer_field(7, 1)].concat();
        let response = self.etcd.call("/etcdserverpb.KV/Range", read).await?;
        // `RangeResponse.kvs` is field 2. In a `KeyValue`, `mod_revision` is 3 and `value` is 5.
        let entry = Message::decode(&response)?.message(2)?;
        let old = entry.bytes(5).try_into().map_or(0, u64::from_le_bytes);
        // A `Compare` with the `target` MOD, the `key`, and the expected `mod_revision`.
        let unchanged =
            [integer_field(2, 2), field(3, COUNTER.as_bytes()), integer_field(6, entry.integer(3))];
        let put = field(2, &put_request(COUNTER, &(old + 1).to_le_bytes()));
        let transaction = [field(1, &unchanged.concat()), field(2, &put)].concat();
        let response = self.etcd.call("/etcdserverpb.KV/Txn", transaction).await?;
        // `TxnResponse.succeeded` is field 2.
        Ok(Message::decode(&response)?.integer(2) == 1)
    }
}
