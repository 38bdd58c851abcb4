//! Records the seeds that the saved members belong to, so that a clone with other seeds does not dial
//! the cluster that it was copied from (STORE-90).
//!
//! The first line of the file is its own inode and birth time, which copying does not preserve. Each
//! further line is a seed. A node that has never had seeds lacks this file, so the file of its saved
//! members records its identity instead.

use std::{
    io::{self, Read as _, Write as _},
    path::Path,
    time::Duration,
};

use mosaik_os::internal::{
    Fsync,
    fs::{self, File},
};
use mosaik_proto::{discovery::EndpointAddr, internal::sorted::SortedSet};
use mosaik_storage::internal::copy_detection::{self, FileId, file_id};

use super::file::{self, identity};
use crate::{bootstrap::seed::Name, data_dir::SEEDS};

/// The maximum number of bytes read from the file.
const FILE_BYTES: u64 = 1 << 20;
/// The first line in a copy that still has the original's members. It is the identity of no file.
const COPY: &str = "copy";

/// The hosts and ports of a node's seeds. Keys are left out, because a clone has the same ones.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SeedAddresses(SortedSet<String>);

impl SeedAddresses {
    pub(crate) fn new<'a>(
        peers: impl IntoIterator<Item = &'a EndpointAddr>,
        names: &[Name],
    ) -> Self {
        let addrs = peers.into_iter().flat_map(|peer| &peer.addrs);
        let addrs = addrs.map(|addr| format!("{}:{}", addr.ip(), addr.port()));
        let names = names.iter().map(|name| format!("{}:{}", name.host, name.port));
        Self(addrs.chain(names).collect())
    }
}

/// Records the seeds beside the file `members`. If the directory is a clone, deletes that file and
/// returns true. Blocks.
pub(super) fn forget_if_cloned(members: &Path, seeds: &SeedAddresses) -> bool {
    // Without seeds, the saved members are the only way for a moved node to find its cluster.
    if seeds.0.is_empty() {
        return false;
    }
    let path = members.with_file_name(SEEDS);
    let recorded = read(&path);
    if recorded.as_ref().is_some_and(|(_, recorded)| recorded == seeds) {
        return false;
    }
    let recorded = recorded.or_else(|| Some((is_copy(members)?, SeedAddresses(SortedSet::new()))));
    let inherited = recorded.and_then(|(is_copy, recorded)| is_copy.then_some(recorded));
    let is_gone = |seed| !seeds.0.contains(seed);
    let is_clone = inherited.as_ref().is_some_and(|inherited| inherited.0.iter().all(is_gone));
    let updated = if is_clone {
        tracing::warn!(
            file = ?members,
            "the data directory is a copy and has only new seeds, so it forgets the saved \
             addresses of its members. If the original still runs, give the copy another network secret"
        );
        // In this order, so that the next start detects the clone again after a crash or an error.
        remove(members).and_then(|()| write(&path, seeds, false))
    } else {
        write(&path, seeds, inherited.is_some())
    };
    if let Err(error) = updated {
        tracing::debug!(?path, %error, "cannot record the seeds");
    }
    is_clone
}

/// Returns whether the directory is a copy, and the recorded seeds, if there are any.
fn read(path: &Path) -> Option<(bool, SeedAddresses)> {
    let file = File::open(path).ok()?;
    let found = file_id(&file).ok()?;
    let mut text = String::new();
    file.take(FILE_BYTES).read_to_string(&mut text).ok()?;
    let mut lines = text.lines();
    let is_copy = parse_identity(lines.next()?)
        .is_none_or(|recorded| copy_detection::is_copy(recorded, found));
    let seeds: SortedSet<_> = lines.map(str::to_owned).collect();
    (!seeds.is_empty()).then_some((is_copy, SeedAddresses(seeds)))
}

/// Returns whether the file of the saved members is a copy, if it records its identity.
fn is_copy(members: &Path) -> Option<bool> {
    let file = File::open(members).ok()?;
    let found = file_id(&file).ok()?;
    Some(copy_detection::is_copy(parse_identity(&file::recorded_identity(file)?)?, found))
}

fn remove(members: &Path) -> io::Result<()> {
    match fs::remove_file(members) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => members.parent().map_or(Ok(()), Fsync::directory),
    }
}

fn write(path: &Path, seeds: &SeedAddresses, is_copy: bool) -> io::Result<()> {
    fs::replace(path, &|file| {
        let first = if is_copy { COPY.to_owned() } else { identity(file)? };
        let text: String =
            [&first].into_iter().chain(&seeds.0).flat_map(|line| [line.as_str(), "\n"]).collect();
        file.write_all(text.as_bytes())?;
        // Any other record can be written again at the next start.
        if is_copy { file.sync_data() } else { Ok(()) }
    })
}

/// Reads what [`identity`] has written, where zero stands for an unknown value.
fn parse_identity(line: &str) -> Option<FileId> {
    let (inode, born) = line.split_once(' ')?;
    let known = |number: &str| number.parse().ok().map(|number| (number != 0).then_some(number));
    Some((known(inode)?, known(born)?.map(Duration::from_nanos)))
}

#[cfg(all(test, unix))]
mod tests {
    use mosaik_testkit::TempDir;

    use super::*;

    /// Starts a node that has saved members, and returns true if it forgets them.
    fn forgets(dir: &TempDir, seeds: &str) -> bool {
        let members = dir.join("peers");
        fs::write(&members, "").expect("a file");
        let seeds = SeedAddresses(seeds.split_whitespace().map(str::to_owned).collect());
        let is_clone = forget_if_cloned(&members, &seeds);
        assert_eq!(fs::is_present(&members), !is_clone);
        is_clone
    }

    #[test]
    fn store_90_only_a_copy_without_any_of_its_seeds_forgets_its_members() {
        let original = TempDir::new();
        assert!(!forgets(&original, "x"), "no seeds were recorded");
        assert!(!forgets(&original, "a b"), "not a copy");
        for earlier_starts in [&[][..], &["", "a b", "b c"]] {
            let copy = TempDir::new();
            fs::write(copy.join(SEEDS), fs::read(original.join(SEEDS)).unwrap()).unwrap();
            assert!(earlier_starts.iter().all(|seeds| !forgets(&copy, seeds)));
            assert!(forgets(&copy, "d e"));
            assert!(!forgets(&copy, "d e") && !forgets(&copy, "f"), "these members are its own");
        }
    }

    #[test]
    fn store_90_a_copy_of_a_node_without_seeds_forgets_its_members_once_it_has_seeds() {
        let dirs = [(); 2].map(|()| TempDir::new());
        let [original, copy] = dirs.each_ref().map(|dir| dir.join("peers"));
        file::write(&original, &[]).unwrap();
        fs::write(&copy, fs::read(&original).unwrap()).unwrap();
        assert!(!forget_if_cloned(&copy, &SeedAddresses(SortedSet::new())), "it has only moved");
        let seeds = SeedAddresses(["a".to_owned()].into_iter().collect());
        assert!(forget_if_cloned(&copy, &seeds) && !fs::is_present(&copy));
        assert!(!forget_if_cloned(&original, &seeds), "not a copy");
    }
}
