//! Keeps a room writable when members are killed.
//!
//! Raft cannot tell a killed member from a partition. This chat prefers availability: the survivor of two
//! forces a recovery, and if both were alive, one side's messages from that time are discarded when they
//! meet again. A service that must not lose writes leaves this decision to an operator.

use std::time::Duration;

use mosaik::{
    PeerId,
    groups::{Admin, Blocked, Role, Status},
};

/// How long a voter may be unreachable before it counts as dead.
const GRACE: Duration = Duration::from_secs(3);

/// Repairs one collection, forever. A failed request is retried in the next round.
pub(crate) async fn run(admin: Admin) {
    loop {
        let before = missing(&admin.status());
        tokio::time::sleep(GRACE).await;
        let status = admin.status();
        let dead = missing(&status).into_iter().find(|peer| before.contains(peer));
        let leads = status.role == Role::Leader;
        let repair = match (&status.blocked, dead) {
            (Some(Blocked::Stopped(other)), _) if leads => admin.yield_to(*other),
            (Some(Blocked::NoQuorum { .. }), Some(peer)) if status.voters.len() == 2 => {
                admin.recover([peer])
            }
            (None, Some(peer)) if leads && status.voters.len() > 2 => admin.remove_member(peer),
            _ => continue,
        };
        if let Err(error) = repair.await {
            tracing::debug!(%admin, %error, "repair failed");
        }
    }
}

fn missing(status: &Status) -> Vec<PeerId> {
    status.voters.iter().filter(|voter| !voter.linked).map(|voter| voter.seat.peer).collect()
}
