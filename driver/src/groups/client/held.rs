//! Revises the writes that were made before this member had caught up (COL-55).
//!
//! Some commands are made from what the replica stores. Such a write is queued at once, so that it
//! keeps its order, but the core sends it only after it was made again from the current replica.

use std::sync::Arc;

use mosaik_proto::{
    discovery::Abilities,
    groups::{AdminInput, Blocked, CommandInput, OperatorError},
    internal::Hold,
    limits,
};

use super::write_options::{Gate, Revised};
use crate::groups::member::{LocalMember, view::View};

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
    let mut checked: Option<(Abilities, Gate)> = None;
    let end = loop {
        let (command, revision) = match callers.commands.next_held() {
            Ok(held) => held,
            Err(end) => break end,
        };
        let mut revised = (revision.0)(Gate::Unchecked);
        if let Revised::Needs(abilities) = revised {
            // A pipeline of such commands shares one check.
            let gate = match checked {
                Some((known, gate)) if known == abilities => gate,
                _ => check_gate(&member, abilities).await,
            };
            checked = Some((abilities, gate));
            revised = (revision.0)(gate);
        }
        match revised {
            Revised::Unchanged => {}
            Revised::Changed(data) => {
                out.report(CommandInput::Hold(Hold::Replace(command, data)));
            }
            Revised::Refused | Revised::Needs(_) if callers.commands.abandon(command) => {}
            Revised::Refused | Revised::Needs(_) => out.report(CommandInput::Abandoned { command }),
        }
        published.budget.proceed().await;
    };
    out.report(CommandInput::Hold(Hold::Release(end)));
}

/// QUE-21: checks that all voters and connected members are known to have the abilities.
async fn check_gate(member: &LocalMember, abilities: Abilities) -> Gate {
    // A founder that has yet to connect may lack them, and no command commits without it.
    let lacks_founders = |view: &View| {
        view.founders_wait.is_some() || view.status.blocked == Some(Blocked::Founders)
    };
    member.published.view.until(|view| (view.closed || !lacks_founders(view)).then_some(())).await;
    loop {
        match member.request(|request| AdminInput::CheckAbilities { request, abilities }).await {
            Ok(_) => return Gate::Open,
            // A node that has just started may not have met every voter that runs.
            Err(OperatorError::VersionUnknown(_))
                if member.now() < member.opened_at + limits::MEMBER_AWAY =>
            {
                member.background.sleep(limits::MEMBER_AWAY / 30).await;
            }
            Err(_) => return Gate::Closed,
        }
    }
}
