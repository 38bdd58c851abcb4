//! The content of a priority queue on one member: keys by their priorities.

use std::{any::type_name, marker::PhantomData};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{
        Blob, Ranking, RestoreError,
        ranking::{Came, Command, Ranked},
    },
    ids::UniqueId,
};

use super::{Content, Held, Kind, SessionNumber};
use crate::{
    Key, OrderedKey, Value,
    key::{ByKey, key_of, signature, type_id, value_of},
};

/// The content of a queue on one member: all in order, and by key.
#[derive(Debug)]
pub(crate) struct Ranks<P, K, V, const CAP: u64> {
    pub(crate) ranking: Ranking,
    pub(crate) by_key: ByKey<K, (Blob, Blob)>,
    types: PhantomData<fn() -> (P, V)>,
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> Content for Ranks<P, K, V, CAP> {
    type Command = Command;
    type Answer = Came;
    type At = Blob;
    type Key = K;
    type Raw = (Blob, Blob);
    type Value = (P, V);

    const KIND: Kind = Kind::Ranks;

    fn signature() -> UniqueId {
        let capacity = UniqueId::from_u64(CAP);
        let types = [type_id::<P>(), type_id::<K>(), type_id::<V>(), capacity];
        signature("mosaik.collections.priority-queue", &types)
    }

    fn type_name() -> String {
        format!("PriorityQueue<{}, {}, {}>", type_name::<P>(), type_name::<K>(), type_name::<V>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self { ranking: Ranking::new(CAP), by_key: ByKey::default(), types: PhantomData }
    }

    fn apply(
        &mut self,
        command: Command,
        _: Index,
        mut told: impl FnMut(Held<Self>),
    ) -> Option<Came> {
        let by_key = &mut self.by_key;
        let came = self.ranking.apply(command, |change| {
            if let Some(key) = key_of(&change.at) {
                match &change.after {
                    Some(after) => by_key.insert(key, after.clone()),
                    None => by_key.remove(&key),
                };
            }
            told(change);
        });
        (came != Came::Out).then_some(came)
    }

    fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + 'static {
        let ranking = self.ranking.clone();
        move |into| ranking.write(into)
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, RestoreError> {
        let ranking = Ranking::new(CAP).read(bytes)?;
        let by_key = ranking
            .iter()
            .filter_map(|(_, key)| Some((key_of(key)?, ranking.get(key)?.clone())))
            .collect();
        Ok(Self { ranking, by_key, types: PhantomData })
    }

    fn digest(&self) -> u64 {
        self.ranking.digest()
    }

    fn all(&self) -> impl Iterator<Item = (K, (P, V))> + Send + use<P, K, V, CAP> {
        let all = self.ranking.clone().into_pages(false).flatten();
        all.filter_map(|ranked| decoded(&ranked))
            .map(|(priority, key, value)| (key, (priority, value)))
    }

    fn key(at: &Blob) -> Option<K> {
        key_of(at)
    }

    fn value((priority, value): &(Blob, Blob)) -> Option<(P, V)> {
        Some((key_of(priority)?, value_of(value)?))
    }

    fn size((priority, value): &(Blob, Blob)) -> usize {
        priority.len() + value.len()
    }
}

/// One key with its priority and its value, decoded.
pub(crate) fn decoded<P: OrderedKey, K: Key, V: Value>(ranked: &Ranked) -> Option<(P, K, V)> {
    Some((key_of(&ranked.priority)?, key_of(&ranked.key)?, value_of(&ranked.value)?))
}
