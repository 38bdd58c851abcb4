//! Traits that the API list of release 0.1.5 names, and that some of its tests import. Their methods
//! are inherent now, so nothing uses them.

#![allow(missing_docs, reason = "the traits are empty")]

use crate::{
    Cell, Key, Lock, Log, Map, Queue, Set, Store, StoreTransaction, Transaction, Value, When,
};

pub trait CellExt<T> {}
impl<T: Value> CellExt<T> for Cell<T, true> {}
pub trait LockExt {}
impl<const IS_WRITER: bool> LockExt for Lock<IS_WRITER> {}
pub trait LogExt<T> {}
impl<T: Value, const IS_WRITER: bool> LogExt<T> for Log<T, IS_WRITER> {}
pub trait MapExt<K, V> {}
impl<K: Key, V: Value, const IS_WRITER: bool> MapExt<K, V> for Map<K, V, IS_WRITER> {}
pub trait QueueExt {}
impl<T: Value> QueueExt for Queue<T, true> {}
pub trait SetExt<T, const IS_WRITER: bool> {}
impl<T: Key, const IS_WRITER: bool> SetExt<T, IS_WRITER> for Set<T, IS_WRITER> {}
pub trait StoreExt {}
impl<const IS_WRITER: bool> StoreExt for Store<IS_WRITER> {}
pub trait StoreTransactionExt {}
impl StoreTransactionExt for StoreTransaction {}
pub trait TransactionExt<K> {}
impl<K: Key, V: Value> TransactionExt<K> for Transaction<K, V> {}
pub trait WhenExt {}
impl WhenExt for When {}
