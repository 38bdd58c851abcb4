//! Tells an operator why a member is offline, or why it is online but needs attention.

use mosaik_proto::{
    groups::{Blocked, Status},
    internal::admission::Account,
    raft::Role,
};
use mosaik_storage::internal::NEARLY_FULL_BYTES;

use crate::groups::member::{LocalMember, problem::Problem};

const CHECK_VOTERS: &str =
    "start the voters that are down, and run `mosaik groups` on the others to see why";
const NO_MEMORY: &str = "this member is close to its memory limit, where writes that add data are refused; remove entries or raise the limit";
const FREE_SPACE: &str = "so it does not count as redundant; free space or remove entries";

/// Returns the reason why the member is offline.
pub(super) fn blocked(member: &LocalMember, status: &Status) -> Option<String> {
    status.blocked.as_ref().map(|blocked| match blocked {
        Blocked::NoLeader if status.role == Role::Leader => {
            format!(
                "elected leader, but no quorum has stored its log; if this lasts, {CHECK_VOTERS}"
            )
        }
        Blocked::NoQuorum { .. } if !member.settings.durable => {
            Problem::Blocked(blocked.clone()).to_string()
        }
        _ => blocked.to_string(),
    })
}

/// Returns what keeps an online member from committing writes, or from counting as redundant.
pub(super) fn warning(member: &LocalMember, status: &Status) -> Option<String> {
    let space = member.space();
    if !status.online {
        None
    } else if space.read(Account::is_postponing) {
        Some(format!("this member's disk has no room for new entries, {FREE_SPACE}"))
    } else if space.ask(Account::is_nearly_full) {
        Some(format!("this member's disk is nearly full, {FREE_SPACE}"))
    } else if space.read(Account::own_memory).is_some_and(|own| own.room.growth < NEARLY_FULL_BYTES)
    {
        Some(NO_MEMORY.into())
    } else {
        voters_warning(member, status)
    }
}

fn voters_warning(member: &LocalMember, status: &Status) -> Option<String> {
    let usable = member.published.view.read(|view| view.health.usable_voters);
    let lost = member.published.view.read(|view| view.lost_voters.count());
    let voters = status.voters.len();
    let is_waiting = status.log.index() > status.committed;
    if is_waiting && voters > 1 && usable <= voters / 2 {
        return Some(format!(
            "writes are waiting, and only {usable} of {voters} voters are healthy; {CHECK_VOTERS}"
        ));
    }
    (lost > 0).then(|| {
        format!(
            "the group has shrunk from {} to {voters} voters, because members were unreachable; start \
             or replace them. To stay at this size, restart the others one at a time",
            voters + lost
        )
    })
}
