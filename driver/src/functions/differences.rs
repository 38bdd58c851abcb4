//! The latest differences of types for which calls were refused (FUN-26).
//!
//! A [`Rejection`](super::Rejection) is `Copy`, so it has only the hash of its text.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::Digest;

use crate::sync::watch::lock;

const DIFFERENCES_MAX: usize = 256;

static LATEST: Mutex<VecDeque<(Digest, Arc<str>)>> = Mutex::new(VecDeque::new());

pub(super) fn remember(difference: Arc<str>) {
    let hash = Digest::hash(difference.as_bytes());
    let mut latest = lock(&LATEST);
    latest.retain(|(other, _)| *other != hash);
    latest.push_front((hash, difference));
    latest.truncate(DIFFERENCES_MAX);
}

pub(super) fn find(hash: Digest) -> Option<Arc<str>> {
    lock(&LATEST).iter().find(|(other, _)| *other == hash).map(|(_, text)| Arc::clone(text))
}
