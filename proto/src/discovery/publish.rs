//! Tells the application and the other cores about changes of the catalog.

use super::{Change, CommandError, News, Output, PeerEntry, context::Cx, rejection::Refused};
use crate::ids::PeerId;

/// Publishes a peer's signed record to the driver, if it is visible.
pub(super) fn entry(peer: PeerId, news: Option<News>, cx: &mut Cx<'_>) {
    let Some(entry) = cx.catalog.signed(&peer).cloned() else { return };
    let since = cx.catalog.since(&peer).unwrap_or(cx.now.mono);
    cx.out.push(Output::Publish(Change::Entry { entry, since, news }));
}

/// Publishes a peer's current visible state to the driver again.
pub(super) fn again(peer: PeerId, cx: &mut Cx<'_>) {
    if cx.catalog.signed(&peer).is_some() {
        entry(peer, None, cx);
    } else {
        cx.out.push(Output::Publish(Change::Gone { peer, departed: false }));
    }
}

/// Stores an unsigned record, and publishes it.
pub(super) fn insert_unsigned(entry: PeerEntry, cx: &mut Cx<'_>) -> Result<(), CommandError> {
    let peer = entry.id();
    match cx.catalog.insert_unsigned(entry.clone()) {
        Ok(true) => {
            cx.out.push(Output::Publish(Change::Unsigned(entry)));
            cx.out.push(Output::Changed(peer));
            Ok(())
        }
        Err(Refused::Full) => Err(CommandError::Busy),
        Ok(false) | Err(_) => Ok(()),
    }
}

/// Removes an unsigned record, and publishes that.
pub(super) fn remove_unsigned(peer: PeerId, cx: &mut Cx<'_>) {
    if cx.catalog.remove_unsigned(&peer) {
        unsigned_gone(peer, cx);
    }
}

/// Removes all unsigned records, and publishes that.
pub(super) fn clear_unsigned(cx: &mut Cx<'_>) {
    for peer in cx.catalog.clear_unsigned().into_keys() {
        unsigned_gone(peer, cx);
    }
}

fn unsigned_gone(peer: PeerId, cx: &mut Cx<'_>) {
    cx.out.push(Output::Publish(Change::UnsignedGone(peer)));
    cx.out.push(Output::Changed(peer));
}
