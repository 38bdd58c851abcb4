//! The backup that `recover` and `yield` take of the groups that they change (STORE-95).

use std::{
    collections::BTreeSet,
    future::ready,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use mosaik_driver::{
    backup,
    groups::control::{Condition, GroupState, Operation},
    internal::{
        backup::{describe, save_groups},
        channel_dir::is_channel,
        data_dir::give_to_node,
        room,
    },
};
use mosaik_os::internal::fs;
use mosaik_proto::ids::GroupId;

use super::{
    backups::save_repairing,
    failure::Fallible,
    format::{self, title},
    session::{Plan, Session},
};

const NO_ROOM: &str = "Pass --save-to with a file on another volume";

/// Saves the groups if the volume has ample room. A recovery keeps their logs, so it needs no copy.
pub(super) async fn before_recovery(session: &Session<'_>, plan: &Plan) -> Fallible<()> {
    let Session { console, target } = *session;
    if is_channel(&target.dir) {
        return Ok(());
    }
    if room::is_ample(&target.dir, copy_bytes(&target.dir, plan)) {
        match save(session, plan, &default_file(&target.dir, "recover")).await {
            Err(error) if error.is_full() => {}
            saved => return saved.map(drop).map_err(|error| refusal(&error.to_string()).into()),
        }
    }
    console.out("The volume has no room for a copy of the old state. Its writes are all kept.");
    Ok(())
}

/// Saves the groups to `file`, or else in the data directory. Their writes may exist nowhere else.
pub(super) async fn before_yield(
    session: &Session<'_>,
    plan: &Plan,
    file: Option<&Path>,
) -> Fallible<Duplicates> {
    let dir = &session.target.dir;
    if is_channel(dir) {
        return match file {
            Some(_) => Err(refusal("the node has no data directory").into()),
            None => Ok(Duplicates::default()),
        };
    }
    // It may be a full backup, or the only copy of what an earlier `yield` has discarded.
    if let Some(file) = file.filter(|file| fs::is_present(file)) {
        return Err(refusal(&format!("{file:?} already exists. Name a new file")).into());
    }
    if file.is_none() {
        // An attempt that cannot succeed would fill the volume under the node's other groups.
        let describe = |id: GroupId| describe(id, &store(dir, id)).ok()?;
        let needed: u64 = plan.iter().filter_map(|(it, _)| Some(describe(it.id)?.bytes)).sum();
        let free = room::free(dir);
        if needed > free {
            let [needed, free] = [needed, free].map(|bytes| format::bytes(bytes as f64));
            let why = format!("it needs {needed}, and the volume has {free}. {NO_ROOM}");
            return Err(refusal(&why).into());
        }
    }
    let file = file.map_or_else(|| default_file(dir, "yield"), Path::to_owned);
    let saved = save(session, plan, &file).await.map_err(|error| {
        refusal(&if error.is_full() { format!("{error}. {NO_ROOM}") } else { error.to_string() })
    })?;
    if room::is_ample(dir, copy_bytes(dir, plan)) {
        return Ok(Duplicates::default());
    }
    // Any other group may accept writes that the copy lacks.
    let is_frozen = |group: &GroupState| {
        saved.contains(&group.id)
            && matches!(group.condition, Condition::ReadOnly | Condition::Diverged)
    };
    let plan: Plan = plan.iter().filter(|(group, _)| is_frozen(group)).cloned().collect();
    let earlier = plan.iter().flat_map(|(group, _)| room::set_aside_files(&store(dir, group.id)));
    Ok(Duplicates { earlier: earlier.collect(), plan })
}

/// A member that yields sets its files aside. These are the groups for which the safety copy has the
/// same data, and whose space is needed for that of the other cluster.
#[derive(Default)]
#[must_use]
pub(super) struct Duplicates {
    plan: Plan,
    /// The files that were set aside before.
    earlier: BTreeSet<PathBuf>,
}

impl Duplicates {
    /// Waits until the groups have joined the other cluster, and removes their old files.
    pub(super) async fn remove(self, session: &Session<'_>) {
        if self.plan.is_empty() {
            return;
        }
        let new_files = |id: GroupId| {
            let mut files = room::set_aside_files(&store(&session.target.dir, id));
            files.retain(|file| !self.earlier.contains(file));
            files
        };
        let has_joined = |now: &GroupState| {
            let joins = |(group, operation): &(GroupState, Operation)| {
                group.id == now.id && now.lineage.map(Operation::Yield).as_ref() == Some(operation)
            };
            self.plan.iter().any(joins) && !new_files(now.id).is_empty()
        };
        let is_done = |now: &GroupState| {
            self.plan.iter().all(|(group, _)| group.id != now.id) || has_joined(now)
        };
        let groups = session.wait("the other cluster", is_done).await.unwrap_or_default();
        for group in groups.iter().filter(|group| has_joined(group)) {
            if new_files(group.id).iter().try_for_each(fs::remove_file).is_ok() {
                session.console.out(&format!(
                    "{}: removed the old files to make room. The other members of the discarded \
                     cluster keep theirs as `*.damaged`; delete those if they lack room too",
                    title(group)
                ));
            }
        }
    }
}

/// Returns the groups that were saved.
async fn save(
    session: &Session<'_>,
    plan: &Plan,
    file: &Path,
) -> Result<Vec<GroupId>, backup::Error> {
    let Session { console, target } = *session;
    let ids: Vec<_> = plan.iter().map(|(group, _)| group.id).collect();
    let save = || ready(save_groups(&target.dir, Some(&ids), file, &mut console.progress()));
    let saved = match save_repairing(session, save).await {
        Ok(manifest) => {
            // The node does not need the file, but tools that copy its directory as its user do.
            if file.starts_with(&target.dir) {
                let _ = give_to_node(file, &target.dir);
            }
            console.out(&format!("The old state is in {file:?}."));
            manifest.groups
        }
        Err(backup::Error::NoGroups { .. }) => Vec::new(),
        Err(error) => return Err(error),
    };
    for (group, _) in plan {
        if group.last > 0 && !saved.iter().any(|saved| saved.id == group.id) {
            console
                .err(&format!("{}: not saved: it has no storage in this directory", title(group)));
        }
    }
    Ok(saved.iter().map(|group| group.id).collect())
}

fn copy_bytes(dir: &Path, plan: &Plan) -> u64 {
    plan.iter().map(|(group, _)| room::copy_bytes(&store(dir, group.id))).sum()
}

fn store(dir: &Path, group: GroupId) -> PathBuf {
    dir.join(group.to_string())
}

fn default_file(dir: &Path, command: &str) -> PathBuf {
    let millis = fs::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    dir.join(format!("before-{command}-{millis}.backup"))
}

fn refusal(why: &str) -> String {
    format!("nothing was changed, because the old state cannot be saved: {why}")
}
