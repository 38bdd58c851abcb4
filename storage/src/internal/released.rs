//! Traits that the API list of release 0.1.5 names, and that some of its tests import. Their methods
//! are inherent now, so nothing uses them.

#![allow(missing_docs, reason = "the traits are empty")]

pub trait LogReaderExt {}
impl LogReaderExt for crate::LogReader {}
pub trait StoreThreadExt {}
impl StoreThreadExt for crate::StoreThread {}
pub trait WalExt {}
impl WalExt for crate::Wal {}
