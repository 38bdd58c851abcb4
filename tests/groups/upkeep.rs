//! What a machine wants done though nobody called.

use std::time::Duration;

use mosaik::{
    groups::{ApplyContext, Here, Instant, LogReplaySync, StateMachine, Upkeep},
    *,
};

use crate::common::{eventually, nodes, soon};

/// Counts down by itself, once in a while.
#[derive(Default)]
struct Countdown {
    left: u32,
    next: Instant,
}

const PACE: Duration = Duration::from_millis(50);

impl StateMachine for Countdown {
    /// Begins at a number, or takes the next step from one.
    type Command = Result<u32, u32>;
    type Query = ();
    type QueryResult = u32;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("countdown")
    }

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

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Self::Command> {
        let now = here.now();
        if self.left == 0 {
            return Upkeep::default();
        }
        let due = here.leads() && now >= self.next;
        if due {
            self.next = now + PACE;
        }
        let commands = due.then_some(Err(self.left)).into_iter().collect();
        Upkeep { commands, again: Some(now + PACE) }
    }
}

/// The leader acts, and when it is gone the next one does.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_acts_by_itself_whoever_leads() -> anyhow::Result<()> {
    let nodes = nodes::<3>().await;
    let groups = nodes.each_ref().map(|node| {
        node.groups()
            .with_key(GroupKey::from_secret("countdown"))
            .with_state_machine(Countdown::default())
            .join()
    });
    for group in &groups {
        soon(group.when().online()).await;
    }
    let begun = soon(groups[0].execute(Ok(10))).await?;
    let third = groups.each_ref().map(|group| group.when().committed().reaches(begun.next()));
    for third in third {
        soon(third).await;
    }
    let leader = soon(groups[0].when().leader_elected()).await;
    let leads = |node: &&Network| node.local().id() == leader;
    soon(nodes.iter().find(leads).expect("one of them").clone().shutdown()).await;
    for (_, group) in nodes.iter().zip(&groups).filter(|(node, _)| !leads(node)) {
        let end = group.when().committed().reaches(groups::Index(begun.0 + 10));
        soon(end).await;
        // A step that takes longer than `PACE` to commit is sent twice, and uses two indexes.
        eventually(|| group.read(|machine| machine.left) == 0).await;
    }
    Ok(())
}

/// Asks for a command that is too large, then for one that fits, and never names a time to ask again.
#[derive(Default)]
struct Oversized {
    applied: usize,
    attempts: usize,
}

impl StateMachine for Oversized {
    type Command = String;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("oversized")
    }

    fn apply(&mut self, _: String, _: &dyn ApplyContext) {
        self.applied += 1;
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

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
async fn col_08_a_machine_is_asked_again_after_a_failure() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let key = GroupKey::from_secret("oversized");
    let group = node.groups().with_key(key).with_state_machine(Oversized::default()).join();
    soon(group.when().online()).await;
    soon(group.execute(String::new())).await?;
    eventually(|| group.read(|machine| machine.applied) == 2).await;
    Ok(())
}
