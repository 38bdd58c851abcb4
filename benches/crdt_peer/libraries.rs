//! One interface to the map of each library.

use automerge::{ROOT, ReadDoc as _, transaction::Transactable as _};
use mosaik_proto::{
    eventual::{Content, Delta, Loader, ReplicaId, State, Write},
    time::UnixMillis,
};
use yrs::{Map as _, ReadTxn as _, Transact as _, updates::decoder::Decode as _};

/// A replicated map from strings to integers.
pub(crate) trait Library {
    type Update;
    /// How many updates are merged one by one into a full map.
    const MERGES: usize = 5_000;

    fn new(replica: u8) -> Self;
    fn insert(&mut self, key: &str, value: i64) -> Self::Update;
    fn remove(&mut self, key: &str);
    fn merge(&mut self, update: &Self::Update);
    /// Encodes all that a replica needs to merge any later or concurrent update.
    fn snapshot(&mut self) -> Vec<u8>;
    /// Loads a snapshot and reads one key, which defeats lazy decoding.
    fn load(&mut self, snapshot: &[u8], key: &str);
}

pub(crate) struct Mosaik {
    state: State,
    replica: ReplicaId,
    writes: u64,
}

impl Mosaik {
    pub(crate) const fn content(&self) -> &Content {
        self.state.content()
    }

    fn write(&mut self, write: Write) -> Delta {
        // A hundred writes per millisecond.
        self.writes += 1;
        let wall = UnixMillis(1_800_000_000_000 + self.writes / 100);
        self.state.write(self.replica, wall, write).unwrap().1
    }
}

impl Library for Mosaik {
    type Update = Delta;

    fn new(replica: u8) -> Self {
        Self { state: State::default(), replica: ReplicaId::from_bytes([replica; 16]), writes: 0 }
    }

    fn insert(&mut self, key: &str, value: i64) -> Delta {
        self.write(Write::Insert(key.into(), value.to_le_bytes()[..].into()))
    }

    fn remove(&mut self, key: &str) {
        self.write(Write::Remove(key.into()));
    }

    fn merge(&mut self, update: &Delta) {
        self.state.merge(update).unwrap();
    }

    fn snapshot(&mut self) -> Vec<u8> {
        self.state.snapshot().collect::<Vec<_>>().concat()
    }

    fn load(&mut self, snapshot: &[u8], key: &str) {
        let mut loader = Loader::default();
        loader.feed(snapshot).unwrap();
        self.state = loader.finish().unwrap();
        assert!(self.content().get(&key.into()).is_some());
    }
}

pub(crate) struct Yrs(yrs::Doc, yrs::MapRef);

impl Library for Yrs {
    type Update = Vec<u8>;

    fn new(_: u8) -> Self {
        let doc = yrs::Doc::new();
        let map = doc.get_or_insert_map("map");
        Self(doc, map)
    }

    fn insert(&mut self, key: &str, value: i64) -> Vec<u8> {
        let mut transaction = self.0.transact_mut();
        self.1.insert(&mut transaction, key, value);
        transaction.encode_update_v1()
    }

    fn remove(&mut self, key: &str) {
        self.1.remove(&mut self.0.transact_mut(), key);
    }

    fn merge(&mut self, update: &Vec<u8>) {
        self.0.transact_mut().apply_update(yrs::Update::decode_v1(update).unwrap()).unwrap();
    }

    fn snapshot(&mut self) -> Vec<u8> {
        self.0.transact().encode_state_as_update_v2(&yrs::StateVector::default())
    }

    fn load(&mut self, snapshot: &[u8], key: &str) {
        self.0.transact_mut().apply_update(yrs::Update::decode_v2(snapshot).unwrap()).unwrap();
        assert!(self.1.get(&self.0.transact(), key).is_some());
    }
}

pub(crate) struct Loro(loro::LoroDoc, loro::LoroMap);

impl Library for Loro {
    type Update = Vec<u8>;

    fn new(_: u8) -> Self {
        let doc = loro::LoroDoc::new();
        let map = doc.get_map("map");
        Self(doc, map)
    }

    fn insert(&mut self, key: &str, value: i64) -> Vec<u8> {
        let before = self.0.oplog_vv();
        self.1.insert(key, value).unwrap();
        self.0.commit();
        self.0.export(loro::ExportMode::updates(&before)).unwrap()
    }

    fn remove(&mut self, key: &str) {
        self.1.delete(key).unwrap();
        self.0.commit();
    }

    fn merge(&mut self, update: &Vec<u8>) {
        self.0.import(update).unwrap();
    }

    fn snapshot(&mut self) -> Vec<u8> {
        self.0.export(loro::ExportMode::Snapshot).unwrap()
    }

    fn load(&mut self, snapshot: &[u8], key: &str) {
        self.0.import(snapshot).unwrap();
        assert!(self.1.get(key).is_some());
    }
}

pub(crate) struct Automerge(automerge::AutoCommit);

impl Library for Automerge {
    type Update = automerge::Change;
    const MERGES: usize = 100;

    fn new(_: u8) -> Self {
        Self(automerge::AutoCommit::new())
    }

    fn insert(&mut self, key: &str, value: i64) -> automerge::Change {
        self.0.put(ROOT, key, value).unwrap();
        self.0.get_last_local_change().unwrap()
    }

    fn remove(&mut self, key: &str) {
        self.0.delete(ROOT, key).unwrap();
        self.0.commit();
    }

    fn merge(&mut self, update: &automerge::Change) {
        self.0.apply_changes([update.clone()]).unwrap();
    }

    fn snapshot(&mut self) -> Vec<u8> {
        self.0.save()
    }

    fn load(&mut self, snapshot: &[u8], key: &str) {
        self.0 = automerge::AutoCommit::load(snapshot).unwrap();
        assert!(self.0.get(ROOT, key).unwrap().is_some());
    }
}
