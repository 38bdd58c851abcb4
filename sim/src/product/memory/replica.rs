//! One interface for the readers and writers of both kinds of map.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use mosaik_collections::{Error, Map, MapReader, eventual};
use mosaik_driver::Network;
use mosaik_proto::{groups::Rejection, ids::PeerId};

use super::plan::{Kind, VALUE_BYTES};

const NAME: &str = "documents";

#[derive(Clone)]
pub(super) enum Replica {
    Raft(Map<u64, Bytes>),
    RaftReader(MapReader<u64, Bytes>),
    Eventual(eventual::Map<u64, Bytes>),
    EventualReader(eventual::MapReader<u64, Bytes>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Written {
    Acknowledged,
    MemoryFull,
    Failed(String),
}

impl Replica {
    pub(super) fn open(network: &Network, kind: Kind, writes: bool) -> Self {
        match (kind, writes) {
            (Kind::Raft, true) => Self::Raft(Map::new(network, NAME)),
            (Kind::Raft, false) => Self::RaftReader(MapReader::reader(network, NAME)),
            (Kind::Eventual, true) => Self::Eventual(eventual::Map::new(network, NAME)),
            (Kind::Eventual, false) => {
                Self::EventualReader(eventual::MapReader::reader(network, NAME))
            }
        }
    }

    pub(super) fn keys(&self) -> BTreeSet<u64> {
        match self {
            Self::Raft(map) => map.try_keys().flatten().collect(),
            Self::RaftReader(map) => map.try_keys().flatten().collect(),
            Self::Eventual(map) => map.try_keys().flatten().collect(),
            Self::EventualReader(map) => map.try_keys().flatten().collect(),
        }
    }

    pub(super) fn last_full_member(&self) -> Option<PeerId> {
        match self {
            Self::Raft(map) => map.admin().last_full_member(),
            Self::Eventual(map) => map.last_full_member(),
            _ => unreachable!("a reader does not write"),
        }
    }

    /// Waits until a writer of a Raft map may lose any member.
    pub(super) async fn redundant(self) {
        if let Self::Raft(map) = self {
            map.admin().redundant().await;
        }
    }

    pub(super) async fn insert(self, key: u64) -> Written {
        let value = Bytes::from(vec![key as u8; VALUE_BYTES as usize]);
        match self {
            Self::Raft(map) => map.insert(key, value).await.into(),
            Self::Eventual(map) => map.insert(key, value).await.into(),
            _ => unreachable!("a reader does not write"),
        }
    }

    pub(super) async fn remove(self, keys: Range<u64>) -> Written {
        match self {
            Self::Raft(map) => map.remove_many(keys).await.into(),
            Self::Eventual(map) => map.remove_many(keys).await.into(),
            _ => unreachable!("a reader does not write"),
        }
    }

    pub(super) async fn clear(self) -> Written {
        match self {
            Self::Raft(map) => map.clear().await.into(),
            Self::Eventual(map) => map.clear().await.into(),
            _ => unreachable!("a reader does not write"),
        }
    }
}

impl<T, I> From<Result<T, Error<I>>> for Written {
    fn from(result: Result<T, Error<I>>) -> Self {
        match result {
            Ok(_) => Self::Acknowledged,
            Err(Error::Refused(_, Rejection::MemoryFull)) => Self::MemoryFull,
            Err(error) => Self::Failed(error.to_string()),
        }
    }
}
