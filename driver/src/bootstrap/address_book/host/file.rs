//! The file that holds one node's record in the host address book: its name, format and lock.
//!
//! ```text
//! mosaik 1
//! peer <64 hexadecimal digits>
//! network <64 hexadecimal digits>          (only if the node is listed)
//! in <64 hexadecimal digits>               (the network, whether listed or not)
//! netns net:[4026531833]                   (only on systems with network namespaces)
//! inspect <64 hexadecimal digits>          (a secret; only with local inspection)
//! admits user                              (or `without-secret`; absent if the node has a secret)
//! member <64 hexadecimal digits>           (one for each secret; absent for a monitoring client)
//! addr 127.0.0.1:4433                      (up to ADDRS_MAX lines)
//! ```
//!
//! Lines with other keywords are reserved for extensions of version 1 and are ignored.

use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
    fs::{self, File, TryLockError},
    hash::{BuildHasher, RandomState},
    io::{self, Read, Write as _},
    net::SocketAddr,
    path::Path,
};

use mosaik_proto::{Digest, NetworkId, PeerId, links::Policy};
use mosaik_storage::internal::{AdvisoryLock as _, LockMode};

use super::directories::{create_private, same_file};
use crate::bootstrap::address_book::Record;

/// The maximum size of a record file in bytes. Larger files are skipped.
pub(super) const SIZE_MAX: u64 = 4096;
/// The maximum number of addresses written, which keeps a record below [`SIZE_MAX`].
const ADDRS_MAX: usize = 32;
/// The first line of a record file, which names the format version.
const VERSION: &str = "mosaik 1";
/// The suffix of a temporary file that has not been renamed yet.
const NEW: &str = ".new";
/// The number of attempts at a read or write that can race with another process.
const TRIES: usize = 5;

/// The name of a record's file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}-{:016x}{}", self.peer, self.suffix, if self.new { NEW } else { "" })]
pub(super) struct Name {
    peer: PeerId,
    suffix: u64,
    new: bool,
}

impl Name {
    /// Returns a new file name for this peer, with a random suffix.
    pub(super) fn unique(peer: PeerId) -> Self {
        // `RandomState` is the standard library's only source of randomness.
        Self { peer, suffix: RandomState::new().hash_one(std::process::id()), new: false }
    }

    /// Returns the name for the next version of a record. Not every file system of Windows can
    /// replace an open file, so each version has its own name there.
    pub(super) fn successor(&self) -> Self {
        if cfg!(windows) { Self::unique(self.peer) } else { self.clone() }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (stem, new) = text.strip_suffix(NEW).map_or((text, false), |stem| (stem, true));
        let (peer, suffix) = stem.split_once('-')?;
        let suffix = u64::from_str_radix(suffix, 16).ok()?;
        let name = Self { peer: PeerId::from_bytes(hex(peer)?), suffix, new };
        // Accept only the canonical spelling, because the path is rebuilt from the parsed name.
        (name.to_string() == text).then_some(name)
    }

    fn temporary(&self) -> Self {
        Self { new: true, ..*self }
    }
}

/// A record file that this process published. It stays open and locked while the record is live.
pub(super) struct LockedFile(File);

impl LockedFile {
    /// Returns true if `name` in `dir` still refers to this file.
    pub(super) fn is_at(&self, dir: &Path, name: &Name) -> bool {
        same_file(&self.0, &dir.join(name.to_string())).unwrap_or(false)
    }

    /// Deletes the file. If that fails, the lock is still released and a reader deletes it later.
    pub(super) fn remove(self, dir: &Path, name: &Name) {
        if self.is_at(dir, name) {
            drop(fs::remove_file(dir.join(name.to_string())));
        }
    }
}

/// The parsed contents of a record file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) record: Record,
    /// The node's network, even if the node is unlisted. `None` if the file names none.
    pub(super) network: Option<NetworkId>,
    /// The publisher's network namespace, on systems that have them.
    pub(super) netns: Option<String>,
    pub(super) details: Details,
}

/// What a record tells the tools of its user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Details {
    /// The key with which a reader may inspect the node (INS-10).
    pub(crate) inspection_key: Option<Digest>,
    pub(crate) admits: Admits,
    /// Further ids under which a listed node is found, by the nodes that it would admit (DISC-83).
    pub(crate) member_ids: Vec<NetworkId>,
}

/// The proof that a node expected when it started, so that a client without a secret can match it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Admits {
    /// That of the network's secret.
    #[default]
    WithSecret,
    /// That of the runtime directory's secret.
    User,
    /// None: the node is open, or has other credentials.
    WithoutSecret,
}

impl Admits {
    pub(crate) const fn of(policy: &Policy) -> Self {
        match policy.secrets() {
            Some(_) if policy.is_private() => Self::User,
            Some(_) => Self::WithSecret,
            None => Self::WithoutSecret,
        }
    }
}

/// The result of reading a record file.
pub(super) enum ReadOutcome {
    /// The publisher is alive, and this is its record.
    Alive(Box<Contents>),
    /// The publisher was dead, so the file was removed.
    Dead,
    /// The file is still temporary, or was replaced during every attempt to read it.
    Nothing,
}

/// Reads one file, or removes it if its publisher is dead.
pub(super) fn read(dir: &Path, name: &Name) -> io::Result<ReadOutcome> {
    let path = dir.join(name.to_string());
    for _ in 0..TRIES {
        // Opening a pipe would block.
        if !fs::symlink_metadata(&path)?.is_file() {
            break;
        }
        if let Some(seen) = examine(File::open(&path)?, &path, name)? {
            return Ok(seen);
        }
    }
    Ok(ReadOutcome::Nothing)
}

/// Reads an open file if its publisher is alive, and deletes it otherwise. Returns `None` if the
/// file was replaced after it was opened.
fn examine(mut file: File, path: &Path, name: &Name) -> io::Result<Option<ReadOutcome>> {
    match file.try_lock_advisory(LockMode::Shared) {
        Err(TryLockError::WouldBlock) if name.new => Ok(Some(ReadOutcome::Nothing)),
        Err(TryLockError::WouldBlock) => {
            let text = parse(&mut file)?;
            if text.record.peer == name.peer {
                Ok(Some(ReadOutcome::Alive(Box::new(text))))
            } else {
                Err(io::ErrorKind::InvalidData.into())
            }
        }
        Ok(()) if same_file(&file, path)? => {
            fs::remove_file(path)?;
            Ok(Some(ReadOutcome::Dead))
        }
        Ok(()) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Writes and locks a temporary file, then renames it to `name`.
pub(super) fn write(dir: &Path, name: &Name, text: &str) -> io::Result<LockedFile> {
    let path = dir.join(name.to_string());
    let new = dir.join(name.temporary().to_string());
    let mut result = Err(io::ErrorKind::ResourceBusy.into());
    for _ in 0..TRIES {
        result = create_private(&new).and_then(|mut file| {
            file.try_lock_advisory(LockMode::Exclusive)?;
            file.write_all(text.as_bytes())?;
            fs::rename(&new, &path)?;
            Ok(LockedFile(file))
        });
        match &result {
            Ok(_) => break,
            // Retry if a reader saw the file before it was locked and is deleting it as stale, or
            // if an earlier attempt left it behind.
            Err(error) => {
                drop(fs::remove_file(&new));
                let between = [
                    io::ErrorKind::WouldBlock,
                    io::ErrorKind::NotFound,
                    io::ErrorKind::AlreadyExists,
                ];
                // Windows denies access to a deleted file until its last handle is closed.
                let is_deleted = cfg!(windows) && error.kind() == io::ErrorKind::PermissionDenied;
                if !between.contains(&error.kind()) && !is_deleted {
                    break;
                }
            }
        }
    }
    result
}

/// Formats the contents of a record file.
pub(super) fn compose(Contents { record, network, netns, details }: &Contents) -> String {
    let mut text = format!("{VERSION}\npeer {}\n", record.peer);
    let mut line = |word: &str, value: &dyn fmt::Display| {
        let _ = writeln!(text, "{word} {value}");
    };
    record.network.iter().for_each(|network| line("network", network));
    network.iter().for_each(|network| line("in", network));
    netns.iter().for_each(|netns| line("netns", netns));
    details.inspection_key.iter().for_each(|key| line("inspect", key));
    match details.admits {
        Admits::WithSecret => {}
        Admits::User => line("admits", &"user"),
        Admits::WithoutSecret => line("admits", &"without-secret"),
    }
    details.member_ids.iter().for_each(|id| line("member", id));
    record.addrs.iter().take(ADDRS_MAX).for_each(|addr| line("addr", addr));
    text
}

fn parse(file: &mut File) -> io::Result<Contents> {
    let mut text = String::new();
    let size = file.take(SIZE_MAX + 1).read_to_string(&mut text)?;
    let record = (size as u64 <= SIZE_MAX).then(|| parse_text(&text));
    record.flatten().ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn parse_text(text: &str) -> Option<Contents> {
    let mut lines = text.lines();
    if lines.next()? != VERSION {
        return None;
    }
    let (mut peer, mut listed, mut network, mut netns) = (None, None, None, None);
    let mut details = Details::default();
    let mut addrs = BTreeSet::new();
    for line in lines {
        match line.split_once(' ')? {
            ("peer", value) => peer = Some(PeerId::from_bytes(hex(value)?)),
            ("network", value) => listed = Some(NetworkId::from_bytes(hex(value)?)),
            ("in", value) => network = Some(NetworkId::from_bytes(hex(value)?)),
            ("netns", value) => netns = Some(value.to_owned()),
            ("inspect", value) => details.inspection_key = hex(value).map(Digest::from_bytes),
            ("admits", "user") => details.admits = Admits::User,
            ("admits", "without-secret") => details.admits = Admits::WithoutSecret,
            ("member", value) => details.member_ids.push(NetworkId::from_bytes(hex(value)?)),
            ("addr", value) => {
                let addr: SocketAddr = value.parse().ok()?;
                // Skip addresses that cannot be dialled.
                if addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast() {
                    addrs.insert(addr);
                }
            }
            _ => (),
        }
    }
    let record = Record { peer: peer?, addrs, network: listed };
    Some(Contents { record, network: listed.or(network), netns, details })
}

/// Parses exactly 64 hexadecimal digits.
fn hex(text: &str) -> Option<[u8; 32]> {
    let id: PeerId = (text.len() == 64).then(|| text.parse().ok())??;
    Some(*id.as_bytes())
}

/// Returns the network namespace of this process, on systems that have them.
pub(super) fn netns() -> Option<String> {
    fs::read_link("/proc/self/ns/net").ok()?.into_os_string().into_string().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_round_trips() {
        let peer = PeerId::from_bytes([7; 32]);
        let addrs: BTreeSet<_> =
            ["1.2.3.4:5", "[fe80::1%3]:6"].iter().map(|addr| addr.parse().unwrap()).collect();
        let id = Some(NetworkId::from_bytes([8; 32]));
        for (listed, network) in [(None, None), (None, id), (id, id)] {
            for netns in [None, Some("net:[1]")] {
                let record = Record { peer, addrs: addrs.clone(), network: listed };
                let text = Contents {
                    record,
                    network,
                    netns: netns.map(str::to_owned),
                    details: Details {
                        inspection_key: listed,
                        admits: Admits::User,
                        member_ids: Vec::from_iter(listed),
                    },
                };
                assert_eq!(parse_text(&compose(&text)), Some(text));
            }
        }
    }

    #[test]
    fn the_longest_record_can_be_read() {
        let addr = |port| format!("[fe80{}%4294967295]:{port}", ":ffff".repeat(7)).parse().unwrap();
        let record = Record {
            peer: PeerId::from_bytes([7; 32]),
            addrs: (60_000..60_100).map(addr).collect(),
            network: Some(NetworkId::from_bytes([8; 32])),
        };
        let (network, netns) = (record.network, Some("net:[18446744073709551615]".to_owned()));
        let details = Details {
            inspection_key: network,
            admits: Admits::WithoutSecret,
            member_ids: vec![NetworkId::zero(); mosaik_proto::limits::SECRETS],
        };
        let text = compose(&Contents { record, network, netns, details });
        assert!(text.len() as u64 <= SIZE_MAX, "{}", text.len());
        assert_eq!(parse_text(&text).unwrap().record.addrs.len(), ADDRS_MAX);
    }

    #[test]
    fn malformed_records_are_rejected() {
        let peer = PeerId::from_bytes([7; 32]);
        let good =
            format!("{VERSION}\npeer {peer}\nfuture thing\naddr 0.0.0.0:1\naddr 1.1.1.1:0\n");
        assert_eq!(
            parse_text(&good).unwrap().record.addrs,
            BTreeSet::new(),
            "undialable addresses are dropped"
        );
        for bad in [
            String::new(),
            VERSION.to_owned(),
            format!("mosaik 2\npeer {peer}"),
            format!("{VERSION}\npeer short"),
            format!("{VERSION}\npeer {}", "\u{e9}".repeat(32)),
            format!("{good}addr here"),
            format!("{good}network -"),
            format!("{good}\n"),
        ] {
            assert_eq!(parse_text(&bad), None, "{bad}");
        }
    }

    #[test]
    fn only_canonical_file_names_are_accepted() {
        let name = Name::unique(PeerId::from_bytes([0xab; 32]));
        for name in [name.clone(), name.temporary()] {
            assert_eq!(Name::parse(&name.to_string()), Some(name));
        }
        assert_ne!(name, Name::unique(name.peer));
        let (peer, upper) = (name.peer.to_string(), name.peer.to_string().to_uppercase());
        for bad in [
            peer.clone(),
            format!("{peer}-12"),
            format!("{peer}-+123456789abcdef"),
            format!("{upper}-0123456789abcdef"),
            format!("{peer}-0123456789abcdef.old"),
            format!("../{peer}-0123456789abcdef"),
        ] {
            assert_eq!(Name::parse(&bad), None, "{bad}");
        }
    }

    /// The publisher replaces its file after a reader has opened it and before the reader tries the
    /// lock.
    #[cfg(unix)]
    #[test]
    fn a_replaced_file_is_not_deleted_as_stale() {
        let dir = mosaik_testkit::TempDir::new();
        let name = Name::unique(PeerId::from_bytes([7; 32]));
        let path = dir.join(name.to_string());
        let text = |network| {
            let record = Record { peer: name.peer, addrs: BTreeSet::new(), network };
            compose(&Contents { record, network, netns: None, details: Details::default() })
        };
        let first = write(&dir, &name, &text(None)).unwrap();
        let opened = File::open(&path).unwrap();
        let second = write(&dir, &name, &text(Some(NetworkId::zero()))).unwrap();
        drop(first);
        assert!(
            examine(opened, &path, &name).unwrap().is_none(),
            "a replaced file must be read again"
        );
        let alive = |seen| matches!(seen, ReadOutcome::Alive(text) if text.network.is_some());
        assert!(alive(read(&dir, &name).unwrap()));

        drop(second);
        assert!(matches!(read(&dir, &name), Ok(ReadOutcome::Dead)));
        assert!(read(&dir, &name).is_err(), "gone");
        fs::remove_dir(dir.path()).expect("no file is left");
    }
}
