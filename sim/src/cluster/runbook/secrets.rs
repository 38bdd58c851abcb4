//! The rotation of the network's secret (`docs/operations/security.md#rotate-the-secret`).

use std::time::Duration;

use super::{Pace, deploy};
use crate::cluster::{deployment::Flow, operator::Operator, settings::secret};

/// The time for which a removed secret is still accepted, and a margin.
const GRACE: Duration = Duration::from_secs(7);

pub(super) fn rotate(operator: &mut Operator<'_>) -> Flow {
    let Some(old) = operator.deployment.shared.lock().settings.secrets.first().copied() else {
        return Ok(());
    };
    let outsider = operator.deployment.members.outsider;
    operator.stop(outsider.as_slice())?;
    let by_deployment = operator.rng.chance(400_000);
    for secrets in [vec![old, old + 1], vec![old + 1]] {
        operator.deployment.shared.lock().settings.secrets.clone_from(&secrets);
        if by_deployment {
            deploy(operator, Pace::Redundancy)?
        } else {
            reload(operator, &secrets)?
        }
    }
    // From now on the outsider has the old secret.
    if let Some(outsider) = outsider {
        let deployment = &mut *operator.deployment;
        let calm = deployment.faults.calm_at().max(deployment.now());
        deployment.hosts.start_at(outsider, calm + GRACE);
    }
    Ok(())
}

fn reload(operator: &mut Operator<'_>, secrets: &[u32]) -> Flow {
    for host in operator.deployment.members.all() {
        operator.wait_until_up(host)?;
        if let Some(network) = operator.deployment.hosts.network(host) {
            // This fails only if the node is stopping. Its successor has the new settings.
            let _ = network.admission().set_secrets(secrets.iter().copied().map(secret));
        }
        operator.pause_up_to(Duration::from_secs(1))?;
    }
    Ok(())
}
