//! Backups of servers that are starting, retired or removed.

use std::time::Duration;

use crate::{
    cluster::{
        backup_check::{self, Health},
        deployment::Flow,
        journal::Event,
        operator::Operator,
    },
    net::HostId,
};

/// The share of the occasions that get an untimely backup, per million.
const UNTIMELY_PPM: u32 = 500_000;
/// The `--timeout` of such a backup, for which the procedure waits.
const UNTIMELY_TIMEOUT: Duration = Duration::from_secs(3);

/// Decides whether a scheduled backup meets a step of another procedure.
pub(super) fn is_due(operator: &mut Operator<'_>) -> bool {
    operator.deployment.has_untimely_backups && operator.rng.chance(UNTIMELY_PPM)
}

/// Tries once to back up a server in any state. That may fail, but must lack nothing silently.
pub(super) fn attempt(operator: &mut Operator<'_>, server: HostId, state: &str) -> Flow {
    let file = "/backup/untimely.backup".into();
    // Only a local command can back up a node that does not run.
    let administrator = operator.administrator;
    operator.administrator = administrator.filter(|_| operator.deployment.hosts.is_up(server));
    let output = backup_check::run(operator, server, file, UNTIMELY_TIMEOUT, Health::Unknown);
    operator.administrator = administrator;
    let result = if output?.is_ok() { "succeeds" } else { "fails" };
    operator.deployment.record(Event::Note(format!("a backup of the {state} {server} {result}")));
    Ok(())
}

/// Starts a server, and at times backs it up while it opens its directory or joins its groups.
pub(super) fn start_and_attempt(operator: &mut Operator<'_>, server: HostId) -> Flow {
    operator.start(server);
    if !is_due(operator) {
        return Ok(());
    }
    let longest_ms = operator.choose(&[5, 100, 1_000]).unwrap_or_default();
    operator.pause_up_to(Duration::from_millis(longest_ms))?;
    attempt(operator, server, "starting")
}
