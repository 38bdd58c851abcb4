//! What a simulation records of a program: its log lines, and the outcomes of its writes.

use std::time::Duration;

use mosaik::groups::{CallError, CommandError, Index, NoOp, Rejection};
use mosaik_sim::{Outcome, Role};
use mosaik_testkit::alone::in_own_process;
use tracing::Level;

use crate::common::{
    log,
    simulated_nodes::{Nodes, modelled},
};

#[test]
fn log_lines_have_the_host_and_the_virtual_time() {
    if !in_own_process(module_path!(), "log_lines_have_the_host_and_the_virtual_time") {
        return;
    }
    log::record(Level::WARN);
    let mut sim = modelled(1);
    let host = sim.add_host(Role::Client, |_, builder| async move {
        let network = builder.build().await?;
        tokio::spawn(async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            tracing::warn!("from a task");
        });
        network.streams().produce::<u8>().send(1).await?;
        anyhow::Ok(())
    });
    sim.start(host);
    sim.pass(Duration::from_secs(4));
    let log = log::warnings();
    for (text, second) in [("from a task", 2), ("send is blocked", 3)] {
        let context = format!("sim{{host={host} time={second}.");
        assert!(log.lines().any(|line| line.contains(text) && line.contains(&context)), "{log}");
    }
}

#[test]
fn the_results_of_groups_convert_to_outcomes() {
    let results: [(Result<(), CommandError<NoOp>>, _); 5] = [
        (Ok(()), Outcome::Acknowledged),
        (Err(CommandError::Offline(vec![()])), Outcome::Refused),
        (Err(CommandError::Rejected(vec![()], Rejection::DiskFull)), Outcome::DiskFull),
        (Err(CommandError::Unknown(vec![()])), Outcome::Unknown),
        (Err(CommandError::Fenced(Index(1)..=Index(1))), Outcome::Unknown),
    ];
    for (result, outcome) in results {
        assert_eq!(Outcome::from(&result), outcome);
        assert_eq!(Outcome::from(&result.map_err(CallError::<_, u8>::Command)), outcome);
    }
    let unheard: Result<(), CallError<NoOp, u8>> = Err(CallError::Unheard(Index(1)));
    assert_eq!(Outcome::from(&unheard), Outcome::Unknown);
}
