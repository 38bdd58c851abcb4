//! Procedures that the operator follows from a client, and attempts by peers that must not.

use std::time::Duration;

use crate::cluster::{
    action::Action,
    command::{Command, ReceiptSlot},
    deployment::Flow,
    environment::Factor,
    journal::Event,
    ledger::{Rule, Violation},
    operator::Operator,
};

/// The share of the suitable actions that use `--remote`, per million.
const REMOTE_PPM: u32 = 400_000;
/// The `--timeout` of an intruder, for which the operator waits.
const INTRUDER_TIMEOUT: Duration = Duration::from_secs(2);

/// Decides whether an action runs its commands remotely.
pub(super) fn choose_administrator(operator: &mut Operator<'_>, action: Action) -> Flow {
    let deployment = &*operator.deployment;
    let is_suitable = match action {
        Action::Deploy | Action::Backup => true,
        // A client that restarts while its only seed is being replaced finds no member.
        Action::Replace => !deployment.factors.has(Factor::OneSeed),
        _ => false,
    };
    let has_administrators = deployment.shared.lock().settings.has_administrators;
    if !is_suitable || !has_administrators || !operator.rng.chance(REMOTE_PPM) {
        return Ok(());
    }
    let clients = operator.deployment.members.clients.clone();
    operator.administrator = operator.choose(&clients);
    operator.deployment.record(Event::Note("the commands run with --remote".into()));
    operator.deployment.journal.pair_with_action("--remote".into());
    intrude(operator)
}

/// Runs a command as the outsider, or as a server, which has the secret and writes. No node may accept it.
fn intrude(operator: &mut Operator<'_>) -> Flow {
    let members = &operator.deployment.members;
    let intruders: Vec<_> = members.servers.iter().copied().chain(members.outsider).collect();
    let Some(intruder) = operator.choose(&intruders) else { return Ok(()) };
    let command = match operator.rng.below(3) {
        0 => Command::Groups(None),
        1 => Command::Backup {
            file: "/backup/stolen.backup".into(),
            timeout: INTRUDER_TIMEOUT,
            receipt: ReceiptSlot::default(),
        },
        _ => Command::RemoveMember("0000".into()),
    };
    let (_, Some(node)) = operator.run_from(intruder, None, &command, INTRUDER_TIMEOUT)? else {
        return Ok(());
    };
    let what = format!("{node} has accepted {command} from a peer that is not an administrator");
    let deployment = &mut *operator.deployment;
    deployment.raise(Violation::new(Rule::Isolation, deployment.now(), what).on(intruder))
}
