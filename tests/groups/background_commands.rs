//! Tests `StateMachine::upkeep`, through which a state machine proposes commands on its own.

use std::time::Duration;

use mosaik::{
    groups::{ApplyContext, Here, Instant, StateMachine, Upkeep},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{
    counter::{join_with, machine, online_group},
    nodes,
};

/// A state machine that counts down by proposing its own commands.
#[derive(Default)]
struct Countdown {
    left: u32,
    next: Instant,
}

const STEP_INTERVAL: Duration = Duration::from_millis(50);

impl StateMachine for Countdown {
    /// `Ok(n)` starts the countdown at `n`, and `Err(n)` takes the next step from `n`.
    type Command = Result<u32, u32>;
    type QueryResult = u32;
    machine!(LogReplaySync, "countdown");

    fn apply(&mut self, command: Result<u32, u32>, _: &dyn ApplyContext) {
        match command {
            Ok(begin) => self.left = begin,
            Err(from) if from == self.left => self.left -= 1,
            Err(_) => {}
        }
    }

    fn query(&self, (): ()) -> u32 {
        self.left
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Self::Command> {
        let now = here.now();
        if self.left == 0 {
            return Upkeep::default();
        }
        let due = here.leads() && now >= self.next;
        if due {
            self.next = now + STEP_INTERVAL;
        }
        let commands = due.then_some(Err(self.left)).into_iter().collect();
        Upkeep { commands, again: Some(now + STEP_INTERVAL) }
    }
}

/// The leader runs `upkeep`, and the next leader takes over when it fails.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_acts_by_itself_whoever_leads() -> anyhow::Result<()> {
    let (nodes, groups) = online_group::<Countdown, 3>().await;
    let begun = soon(groups[0].execute(Ok(10))).await?;
    let stepped = |group: &Group<_>| group.when().committed().reaches(begun.next());
    for step in groups.iter().map(stepped).collect::<Vec<_>>() {
        soon(step).await;
    }
    let leader = soon(groups[0].when().leader_elected()).await;
    let leads = |node: &&Network| node.local().id() == leader;
    soon(nodes.iter().find(leads).expect("a member leads").clone().shutdown()).await;
    for (_, group) in nodes.iter().zip(&groups).filter(|(node, _)| !leads(node)) {
        let end = group.when().committed().reaches(groups::Index(begun.0 + 10));
        soon(end).await;
        // A step that takes longer than `STEP_INTERVAL` to commit is sent twice, and uses two indexes.
        eventually(|| group.read(|machine| machine.left) == 0).await;
    }
    Ok(())
}

/// A state machine whose `upkeep` proposes an oversized command and then a valid one, without ever
/// scheduling a retry.
#[derive(Default)]
struct Oversized {
    applied: usize,
    attempts: usize,
}

impl StateMachine for Oversized {
    type Command = String;
    type QueryResult = ();
    machine!(LogReplaySync, "oversized");

    fn apply(&mut self, _: String, _: &dyn ApplyContext) {
        self.applied += 1;
    }

    fn query(&self, (): ()) {}

    fn upkeep(&mut self, _: &Here<'_>) -> Upkeep<String> {
        self.attempts += 1;
        let commands = match self.attempts {
            1 => vec!["x".repeat(proto::limits::COMMAND_BYTES)],
            2 => panic!("deliberate"),
            3 => vec![String::new()],
            _ => Vec::new(),
        };
        Upkeep { commands, again: None }
    }
}

#[tokio::test]
async fn col_08_upkeep_runs_again_after_a_failure() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let key = GroupKey::from_secret("oversized");
    let group = join_with(&node, key, Oversized::default());
    soon(group.when().online()).await;
    soon(group.execute(String::new())).await?;
    eventually(|| group.read(|machine| machine.applied) == 2).await;
    Ok(())
}
