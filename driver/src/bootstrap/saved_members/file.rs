//! The file of saved members, with one `id@addr,addr` per line. The line of a peer that has shared no
//! group with this node starts with `peer `.
//!
//! TCP addresses have lines of their own at the end, followed by a line `name ID NAME` for each member
//! that declares one.
//!
//! If no seeds are recorded, a comment on the last line has the file's own identity, by which a copy is
//! recognized (STORE-90). A further file would cost such a directory another block.

use std::{
    collections::BTreeSet,
    io::{self, Read as _, Write as _},
    path::Path,
};

use mosaik_os::internal::fs::{self, File};
use mosaik_proto::{PeerId, internal::address::Address, limits};
use mosaik_storage::internal::{copy_detection::file_id, kept_files};

use crate::data_dir::SEEDS;

/// The maximum number of bytes read from the file.
const FILE_BYTES: u64 = 2_048 * (limits::SAVED_MEMBERS + limits::SAVED_PEERS) as u64;
const PEER_PREFIX: &str = "peer ";
const NAME_PREFIX: &str = "name ";
const COMMENT: &str = " # ";

/// A member of the network and its last known addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: PeerId,
    pub(super) addrs: BTreeSet<Address>,
    /// True if it has shared a group with this node.
    pub(super) in_group: bool,
    pub(super) name: Option<String>,
}

pub(super) fn read(path: &Path) -> io::Result<Vec<Member>> {
    Ok(parse(&text_of(File::open(path)?)?))
}

/// Returns the comment with the identity that the file had when it was written.
pub(super) fn recorded_identity(file: File) -> Option<String> {
    Some(text_of(file).ok()?.rsplit_once(COMMENT)?.1.trim().into())
}

/// Returns the text that identifies this file.
pub(super) fn identity(file: &File) -> io::Result<String> {
    let (inode, born) = file_id(file)?;
    Ok(format!("{} {}", inode.unwrap_or(0), born.unwrap_or_default().as_nanos()))
}

fn text_of(file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into())
}

pub(super) fn write(path: &Path, members: &[Member]) -> io::Result<()> {
    kept_files::replace_with(path, &|file| {
        let mut text = format(members);
        if !fs::is_present(path.with_file_name(SEEDS)) {
            text = format!("{}{COMMENT}{}\n", text.trim_end(), identity(file)?);
        }
        file.write_all(text.as_bytes())
    })
}

/// Applies two separate limits, so that passing workers never displace a voter.
pub(super) fn truncate(members: &mut Vec<Member>) {
    let mut room = [limits::SAVED_PEERS, limits::SAVED_MEMBERS].map(|limit| 0..limit);
    members.retain(|member| room[usize::from(member.in_group)].next().is_some());
}

/// Skips corrupt lines, because the file only holds hints.
fn parse(text: &str) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    for line in text.lines().filter_map(parse_line) {
        match members.iter_mut().find(|member| member.id == line.id) {
            Some(member) => member.addrs.extend(line.addrs),
            None => members.push(line),
        }
    }
    truncate(&mut members);
    for (id, name) in text.lines().filter_map(parse_name) {
        if let Some(member) = members.iter_mut().find(|member| member.id == id) {
            member.name = Some(name.into());
        }
    }
    members
}

fn parse_name(line: &str) -> Option<(PeerId, &str)> {
    let mut words = line.strip_prefix(NAME_PREFIX)?.split_whitespace();
    Some((words.next()?.parse().ok()?, words.next()?))
}

fn parse_line(line: &str) -> Option<Member> {
    let line = line.split_once(COMMENT).map_or(line, |(line, _)| line);
    let of_peer = line.strip_prefix(PEER_PREFIX);
    let (id, addrs) = of_peer.unwrap_or(line).trim().split_once('@')?;
    let addrs = addrs.split(',').map(|addr| addr.trim().parse().ok()).collect::<Option<_>>()?;
    Some(Member { id: id.parse().ok()?, addrs, in_group: of_peer.is_none(), name: None })
}

fn format(members: &[Member]) -> String {
    let mut lines = Vec::new();
    for is_tcp in [false, true] {
        for member in members {
            let addrs = member.addrs.iter().filter(|addr| addr.is_tcp() == is_tcp);
            let addrs: Vec<_> = addrs.map(Address::to_string).collect();
            if !addrs.is_empty() {
                let prefix = if member.in_group { "" } else { PEER_PREFIX };
                lines.push(format!("{prefix}{}@{}\n", member.id, addrs.join(",")));
            }
        }
    }
    for Member { id, name, .. } in members {
        // As one word, a peer's name can begin neither a line nor a comment.
        let word = name.iter().map(|name| name.replace(char::is_whitespace, "_"));
        lines.extend(word.map(|word| format!("{NAME_PREFIX}{id} {word}\n")));
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use mosaik_proto::discovery::EndpointAddr;

    use super::*;

    #[test]
    fn disc_59_the_file_has_lines_with_and_without_tcp_addresses() {
        let id = PeerId::from_bytes([1; 32]);
        let udp = "10.0.0.1:4400".parse().unwrap();
        let tcp = Address::Tcp("[::1]:443".parse().unwrap());
        let addrs = [Address::Udp(udp), tcp].into();
        let members = [Member { id, addrs, in_group: true, name: Some("db-1".into()) }];
        let text = format(&members);
        assert_eq!(parse(&format!("corrupt\n{text}{id}@\n")), members);
        assert_eq!(parse(&format!("{}{COMMENT}1 2\n", text.trim_end())), members);

        // A line without TCP addresses is the text of an `EndpointAddr`.
        let released = EndpointAddr::new(id, [udp]);
        let kept: Vec<EndpointAddr> = text.lines().filter_map(|line| line.parse().ok()).collect();
        assert_eq!(kept, std::slice::from_ref(&released));
        let upgraded = Member { id, addrs: [Address::Udp(udp)].into(), in_group: true, name: None };
        assert_eq!(parse(&format!("{released}\n")), [upgraded]);
    }
}
