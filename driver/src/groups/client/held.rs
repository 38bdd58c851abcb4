//! Revises the writes that were made before this member had caught up (COL-55).
//!
//! Some commands are made from what the replica stores. Such a write is queued at once, so that it
//! keeps its order, but the core sends it only after it was made again from the current replica.

use std::sync::Arc;

use mosaik_proto::{groups::CommandInput, internal::Hold};

use super::write_options::Revised;
use crate::groups::member::LocalMember;

/// Starts the task that revises and releases the held commands in order, unless it runs.
#[cold]
pub(super) fn release_later(member: &Arc<LocalMember>) {
    if member.callers.commands.begin_hold() {
        member.background.spawn(release(Arc::clone(member)));
    }
}

async fn release(member: Arc<LocalMember>) {
    let LocalMember { published, callers, out, .. } = &*member;
    published.view.until(|view| (view.closed || view.has_caught_up()).then_some(())).await;
    let end = loop {
        let (command, revision) = match callers.commands.next_held() {
            Ok(held) => held,
            Err(end) => break end,
        };
        match (revision.0)() {
            Revised::Unchanged => {}
            Revised::Changed(data) => {
                out.report(CommandInput::Hold(Hold::Replace(command, data)));
            }
            Revised::Refused if callers.commands.abandon(command) => {}
            Revised::Refused => out.report(CommandInput::Abandoned { command }),
        }
        published.budget.proceed().await;
    };
    out.report(CommandInput::Hold(Hold::Release(end)));
}
