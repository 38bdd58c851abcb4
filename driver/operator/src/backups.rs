//! `mosaik backup` and `mosaik restore`.

mod coverage;

use std::{
    collections::BTreeSet,
    future::ready,
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use chrono::{DateTime, Utc};
use mosaik_driver::{
    backup::{self, GroupInfo, Manifest, RestoreOptions, Restored},
    groups::control::{FailureReason, Operation},
    internal::{
        backup::{Saving, Writer, check_restore},
        data_dir::RestoreMark,
    },
};
use mosaik_proto::Short;

use self::coverage::Coverage;
use super::{
    console::{Console, ask},
    failure::{Failure, Fallible, Problems},
    format::{self, title},
    output::{self, Pipe},
    select,
    session::Session,
    target::{self, Target},
};

/// Saves a running or stopped member to `file`. A running member first has `timeout` to confirm with
/// a quorum that it is up to date. A backup that may lack acknowledged writes is saved too, and ends
/// with [`Failure::Problems`] unless `allow_stale` is set. It then goes to `FILE.stale` if `file` exists.
pub async fn backup(
    console: &dyn Console,
    dir: &Path,
    file: &Path,
    allow_stale: bool,
    timeout: Duration,
) -> Result<Manifest, Failure> {
    let target = &Target { dir: dir.to_owned(), group: None, timeout };
    let session = &Session { console, target };
    let coverage = &Coverage::confirm(session).await;
    let save = || ready(save_to_file(console, dir, file, coverage, allow_stale));
    let (manifest, name) = save_repairing(session, save).await?;
    let problems = report(console, coverage, &manifest, allow_stale);
    output::announce(console, &manifest, Some(&name));
    problems.into_result().map(|()| manifest)
}

/// Like [`backup()`], to standard output. After [`Failure::Aborted`], `pipe` may have an incomplete backup.
pub async fn backup_to_pipe(
    console: &dyn Console,
    dir: &Path,
    pipe: &mut (dyn Write + Send),
    allow_stale: bool,
    timeout: Duration,
) -> Result<Manifest, Failure> {
    let target = &Target { dir: dir.to_owned(), group: None, timeout };
    let mut pipe = Pipe::new(pipe);
    let save = || ready(save_to_pipe(console, dir, &mut pipe));
    let (manifest, problems) = take(&Session { console, target }, allow_stale, save).await?;
    output::announce(console, &manifest, None);
    problems.into_result().map(|()| manifest)
}

/// The file exists only while the callback for progress does, and is not created after a stop.
fn save_to_file(
    console: &dyn Console,
    dir: &Path,
    file: &Path,
    coverage: &Coverage,
    allow_stale: bool,
) -> Result<(Manifest, PathBuf), backup::Error> {
    let stopped = || backup::Error::Io { path: file.into(), error: ErrorKind::Interrupted.into() };
    let proceed = || if console.is_stopped() { Err(stopped()) } else { Ok(()) };
    let mut progress = console.progress();
    let mut saving = Saving::begin(dir)?;
    proceed()?;
    let mut writer = Writer::create(file)?;
    while let Some(part) = saving.next_part()? {
        progress(saving.progress());
        writer.write(&part)?;
        proceed()?;
    }
    let manifest = saving.into_manifest();
    let name = writer.finish(fails_as_stale(coverage, &manifest, allow_stale))?;
    Ok((manifest, name))
}

fn save_to_pipe(
    console: &dyn Console,
    dir: &Path,
    pipe: &mut Pipe<'_>,
) -> Result<Manifest, backup::Error> {
    pipe.begin()?;
    let mut progress = console.progress();
    let mut saving = Saving::begin(dir)?;
    while let Some(part) = saving.next_part()? {
        progress(saving.progress());
        pipe.write(&part)?;
    }
    pipe.finish()?;
    Ok(saving.into_manifest())
}

/// Takes a backup, and prints its groups. `save` makes one pass over the directory.
pub(super) async fn take<F: Future<Output = Result<Manifest, backup::Error>>>(
    session: &Session<'_>,
    allow_stale: bool,
    save: impl FnMut() -> F,
) -> Fallible<(Manifest, Problems)> {
    let coverage = Coverage::confirm(session).await;
    let manifest = save_repairing(session, save).await?;
    let problems = report(session.console, &coverage, &manifest, allow_stale);
    Ok((manifest, problems))
}

fn report(
    console: &dyn Console,
    coverage: &Coverage,
    manifest: &Manifest,
    allow_stale: bool,
) -> Problems {
    const STALE: &str = "error: the backup is saved, but may lack acknowledged writes. Repeat it on a \
        running member that has its groups open and a quorum, or pass --allow-stale to accept it. \
        Without that option, it is saved as FILE.stale if FILE exists";
    coverage.report(console, manifest);
    let mut problems = Problems::default();
    if fails_as_stale(coverage, manifest, allow_stale) {
        problems.report(console, STALE.into());
    }
    problems
}

fn fails_as_stale(coverage: &Coverage, manifest: &Manifest, allow_stale: bool) -> bool {
    coverage.may_lack_writes(manifest) && !allow_stale
}

/// STORE-84: saves the directory, and starts over after a running node has repaired a corrupt store.
pub(super) async fn save_repairing<T, F: Future<Output = Result<T, backup::Error>>>(
    session: &Session<'_>,
    mut save: impl FnMut() -> F,
) -> Result<T, backup::Error> {
    let console = session.console;
    let mut repaired = BTreeSet::new();
    loop {
        let error = match save().await {
            Ok(saved) => return Ok(saved),
            Err(error) => error,
        };
        let Some(group) = error.damaged_group().filter(|group| repaired.insert(*group)) else {
            return Err(error);
        };
        let Ok(Some(node)) = session.connect() else { return Err(error) };
        let _waiting = console.waiting("the repair");
        let response = node.call(vec![(group, Operation::Repair)]).await;
        let results = response.map(|it| it.results).map_err(|why| why.to_string().into());
        match results.and_then(Result::<(), FailureReason>::from_iter) {
            Ok(()) => console.err(&format!(
                "The node has repaired the corrupt files of group {group}; check the disk."
            )),
            Err(why) => {
                let advice = if why == FailureReason::NotOpen {
                    format!(
                        "Have the program open it here and on its other members, which refill it, or give \
                         this copy up with `mosaik forget DIR --group {}`. Then repeat the command",
                        Short(&group)
                    )
                } else {
                    "Repeat the command once its log reports a repair".into()
                };
                console.err(&format!(
                    "The node has not repaired group {group}: {}. {advice}.",
                    format::clean(&why.to_string())
                ));
                return Err(error);
            }
        }
    }
}

/// Verifies a backup and lists its contents. With a `dir`, also checks that it can be restored there.
pub fn check_backup(
    console: &dyn Console,
    file: &Path,
    dir: Option<&Path>,
    options: &RestoreOptions,
) -> Result<Manifest, Failure> {
    let manifest = backup::verify(file, console.progress())?;
    let (options, groups) = select_groups(&manifest, options)?;
    if let Some(dir) = dir {
        check_restore(&manifest, dir, &options)?;
    }
    for group in groups {
        console.out(&describe(group));
    }
    console.out(&format!("The backup of {} is intact.", created(&manifest)));
    Ok(manifest)
}

/// Restores a backup, or one group of it, in `dir`, as the first member of a new cluster.
pub async fn restore(
    console: &dyn Console,
    file: &Path,
    dir: &Path,
    options: &RestoreOptions,
) -> Result<Restored, Failure> {
    let _mark = RestoreMark::new(dir);
    let manifest = backup::verify(file, console.progress())?;
    let (options, groups) = &select_groups(&manifest, options)?;
    check_restore(&manifest, dir, options)?;
    let created = created(&manifest);
    let replaced =
        if options.replaces() { " The groups in that directory are moved aside." } else { "" };
    let eventual = match (groups.iter().any(|group| group.eventual), options.reinserts()) {
        (false, _) => "",
        (true, false) => {
            " Members that have seen entries of eventual collections removed will remove them \
             again; --reinsert prevents that."
        }
        (true, true) => {
            " The entries of eventual collections become new writes, which undoes their later \
             removal on all members."
        }
    };
    let text = if options.group().is_some() {
        let raft =
            " It will not have later writes. No node may write to it until it is online here.";
        format!(
            "This restores one group in {dir:?} from the backup of {created}, and keeps the others.{}",
            if eventual.is_empty() { raft } else { eventual }
        )
    } else {
        format!(
            "This creates a new cluster in {dir:?} from the backup of {created}. It will not have later \
             writes. Stop all members of the old cluster first.{replaced}{eventual}"
        )
    };
    let steps: Vec<_> = groups.iter().map(describe).collect();
    ask(console, &text, &steps).await?;
    let restored = backup::restore(file, dir, options, console.progress()).map_err(|error| {
        let needed = format::bytes(groups.iter().map(|group| group.bytes).sum::<u64>() as f64);
        let advice = format!(
            "The restore needs at least {needed} beside the files that the directory has. Move those that it \
             replaces, and any `replaced-*` and `before-*`, to another volume, or enlarge this one"
        );
        Failure::advising_if_full(&error, &advice)
    })?;
    if let Some(kept) = &restored.kept {
        console.out(&format!("The old files are in {kept:?}."));
    }
    console.out(&format!("Restored as {}.", restored.peer));
    Ok(restored)
}

/// Returns the groups to restore, and options that name a single one by its id.
fn select_groups<'a>(
    manifest: &'a Manifest,
    options: &RestoreOptions,
) -> Fallible<(RestoreOptions, &'a [GroupInfo])> {
    const ADVICE: &str = "A collection of a store is restored only with the whole store";
    let Some(text) = options.group() else { return Ok((options.clone(), &manifest.groups)) };
    let saved: Vec<_> = manifest.groups.iter().map(target::closed).collect();
    let group =
        select::group(&saved, text).map_err(|why| format!("in the backup, {why}. {ADVICE}"))?;
    let options = options.clone().with_group(group.id.to_string());
    let groups = options.chosen(manifest)?.map(std::slice::from_ref).unwrap_or_default();
    Ok((options, groups))
}

fn created(manifest: &Manifest) -> DateTime<Utc> {
    DateTime::from_timestamp((manifest.created.0 / 1_000).cast_signed(), 0).unwrap_or_default()
}

/// Returns one line about a group in a backup.
fn describe(group: &GroupInfo) -> String {
    let name = title(&target::closed(group));
    let size = format::bytes(group.bytes as f64);
    if group.eventual {
        format!("{name}: {size}, eventual: merges with the other members after a restore")
    } else {
        format!("{name}: {size}, up to index {}", group.last.0)
    }
}
