//! `mosaik recover` and `mosaik yield`, the two commands that can discard acknowledged writes.

use std::process::ExitCode;

use clap::Args;
use mosaik::{
    backup,
    groups::{
        Lineage,
        control::{Client, Condition, GroupState, Operation},
    },
};

use super::{
    console::{self, Consent},
    list::state,
    select::{self, join, title},
    target::{Plan, Target},
};
use crate::{
    input,
    process::{Fallible, Outcome},
};

const WARNING: &str = "This forces a new cluster. Writes that this member does not have are lost. If the dropped \
                       voters are still running, it causes a split brain.";

#[derive(Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Yield {
    #[command(flatten)]
    target: Target,
    /// The id (lineage) of the cluster to join; needed only if this cluster is not read-only
    #[arg(long, value_name = "LINEAGE", requires = "group", value_parser = input::name)]
    to: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

impl Recover {
    pub(super) fn run(&self) -> Outcome {
        match self.target.connect()? {
            Some(client) => self.online(&client),
            None => self.offline(),
        }
    }

    fn online(&self, client: &Client) -> Outcome {
        let target = &self.target;
        let groups = self.settled(client)?;
        let (mut plan, mut steps, mut skipped) = (Plan::new(), Vec::new(), false);
        for group in groups {
            match self.step(&group) {
                Ok(step) => {
                    steps.push(format!("{}: {step}", title(&group)));
                    let operation = Operation::Recover(group.missing());
                    plan.push((group, operation));
                }
                Err(why) => {
                    errln!("{}: skipped ({}): {why}", title(&group), state(&group));
                    skipped |= !group.is_online();
                }
            }
        }
        if plan.is_empty() {
            return Err("no group to recover; nothing was changed".into());
        }
        self.consent.ask(WARNING, steps)?;
        save_and_recheck(target, client, &plan, "recover")?;
        let code = target.execute(client, &plan, "recovered")?;
        Ok(if skipped { ExitCode::FAILURE } else { code })
    }

    /// Waits for failure detection and returns the groups, which look online briefly after a crash.
    fn settled(&self, client: &Client) -> Fallible<Vec<GroupState>> {
        let online = self.target.open(client)?.into_iter().filter(GroupState::is_online);
        let probes: Plan = online.map(|group| (group, Operation::Sync)).collect();
        let results = probes.iter().zip(self.target.call(client, &probes)?);
        let stale: Vec<_> =
            results.filter_map(|((group, _), result)| result.err().map(|_| group.id)).collect();
        self.target.wait("failure detection", |group| match group.condition {
            Condition::Online | Condition::Redundant => !stale.contains(&group.id),
            condition => condition != Condition::Offline,
        })
    }

    /// What recovery does to a group, or why the group is skipped.
    fn step(&self, group: &GroupState) -> Result<String, &'static str> {
        let named = self.target.group.is_some();
        match group.condition {
            Condition::NoQuorum => Ok(forced(group, &join(group.missing()))),
            Condition::Waiting if named => Ok(format!(
                "stop waiting for other nodes, and start from index {} without their data",
                group.last
            )),
            Condition::ReadOnly if named => Ok(format!(
                "accept writes again, and make the cluster {} read-only",
                join(group.other_cluster)
            )),
            Condition::Waiting => {
                Err("other nodes may have its data; name it with --group to start without them")
            }
            Condition::ReadOnly => {
                Err("use `mosaik yield`, or name it with --group to stop the other cluster")
            }
            Condition::Online | Condition::Redundant => Err("it has a quorum"),
            Condition::Eventual => Err("it needs no quorum"),
            Condition::Offline | Condition::Closed => Err("`mosaik groups` shows the reason"),
        }
    }

    fn offline(&self) -> Outcome {
        let (target, me) = (&self.target, self.target.peer());
        target.stopped()?;
        let mut groups = target.select(console::waiting("the disk", || target.stored())?)?;
        groups.retain(|group| group.condition != Condition::Eventual);
        if groups.is_empty() {
            return Err("eventual collections need no quorum; nothing was changed".into());
        }
        let steps = groups.iter().map(|group| {
            let others = group.voters().map(|voter| voter.id).filter(|id| Some(*id) != me);
            format!("{}: {}", title(group), forced(group, &join(others)))
        });
        let text = format!("{WARNING}\nThe node is stopped, so the other voters were not checked.");
        self.consent.ask(&text, steps)?;
        let only = target.group.as_ref().map(|_| groups[0].id);
        let recovered = backup::force_new_cluster(&target.dir, only, console::progress())?;
        if let Some(kept) = recovered.kept {
            outln!("The old files are in {kept:?}.");
        }
        outln!("Recovered. Start this node, then add members with empty data directories.");
        Ok(ExitCode::SUCCESS)
    }
}

impl Yield {
    pub(super) fn run(&self) -> Outcome {
        let (target, client) = (&self.target, self.target.running()?);
        let (mut plan, mut steps, mut skipped) = (Plan::new(), Vec::new(), false);
        for group in target.open(&client)? {
            let Some(to) = self.lineage(&group)? else { continue };
            let name = title(&group);
            if let Some(leader) = group.leader.filter(|leader| Some(*leader) != target.peer()) {
                errln!("{name}: skipped: run this on the leader ({leader})");
                skipped = true;
                continue;
            }
            let (own, last) = (join(group.lineage), group.last);
            steps.push(format!(
                "{name}: discard cluster {own} with its writes up to index {last}; join cluster {to}"
            ));
            plan.push((group, Operation::Yield(to)));
        }
        if plan.is_empty() {
            return Err(
                "this node leads no read-only group; nothing was changed. Run this on the leader \
                        of the cluster to discard, with --group and --to if it is not read-only"
                    .into(),
            );
        }
        self.consent
            .ask("This discards acknowledged writes on every member of this cluster.", steps)?;
        save_and_recheck(target, &client, &plan, "yield")?;
        let code = target.execute(&client, &plan, "yielded")?;
        Ok(if skipped { ExitCode::FAILURE } else { code })
    }

    fn lineage(&self, group: &GroupState) -> Fallible<Option<Lineage>> {
        let Some(text) = &self.to else {
            return Ok(group.other_cluster.filter(|_| group.condition == Condition::ReadOnly));
        };
        // The cluster that continues does not list the other one, so a complete id is taken as it is.
        match hex::FromHex::from_hex(text) {
            Ok(bytes) => Ok(Some(Lineage(bytes))),
            Err(_) => select::id("lineage", group.other_cluster, text).map(Some),
        }
    }
}

fn forced(group: &GroupState, dropped: &str) -> String {
    format!("continue from index {}; drop voters: {dropped}", group.last)
}

/// Saves the state that a plan replaces, then checks that the plan still applies: the same request has
/// another effect on a group whose condition changed while the user was deciding.
fn save_and_recheck(target: &Target, client: &Client, plan: &Plan, command: &str) -> Fallible<()> {
    let file = target.dir.join(format!("before-{command}-{}.backup", mosaik_tickets::now().0));
    let saved = match backup::save(&target.dir, &file, console::progress()) {
        Ok(manifest) => {
            outln!("The old state is in {file:?}.");
            manifest.groups
        }
        Err(backup::Error::NoGroups { .. }) => Vec::new(),
        Err(error) => {
            return Err(format!(
                "nothing was changed, because the old state cannot be saved: {error}"
            )
            .into());
        }
    };
    let now = target.open(client)?;
    let key = |it: &GroupState| (it.id, it.lineage, it.condition == Condition::ReadOnly);
    for (group, _) in plan {
        if !now.iter().any(|other| key(other) == key(group)) {
            return Err(format!(
                "{} is in a different state now; nothing was changed",
                title(group)
            )
            .into());
        }
        if group.last > 0 && !saved.iter().any(|saved| saved.id == group.id) {
            errln!("{}: not saved: it has no storage in this directory", title(group));
        }
    }
    Ok(())
}
