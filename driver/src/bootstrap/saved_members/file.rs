//! The file of saved members, with one `id@addr,addr` per line.
//!
//! TCP addresses have lines of their own at the end. Earlier releases skip a line that has one, and
//! read only the start of the file, so they still find every UDP address.

use std::{
    collections::BTreeSet,
    io::{self, Read as _},
    path::Path,
};

use mosaik_host::internal::fs::File;
use mosaik_proto::{PeerId, internal::address::Address, limits};
use mosaik_storage::internal::kept_files;

/// The maximum number of bytes read from the file.
const FILE_BYTES: u64 = 2_048 * limits::SAVED_MEMBERS as u64;

/// A group member and its last known addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: PeerId,
    pub(super) addrs: BTreeSet<Address>,
}

pub(super) fn read(path: &Path) -> io::Result<Vec<Member>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(parse(&String::from_utf8_lossy(&bytes)))
}

pub(super) fn write(path: &Path, members: &[Member]) -> io::Result<()> {
    kept_files::replace(path, format(members).as_bytes())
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
    members.truncate(limits::SAVED_MEMBERS);
    members
}

fn parse_line(line: &str) -> Option<Member> {
    let (id, addrs) = line.trim().split_once('@')?;
    let addrs = addrs.split(',').map(|addr| addr.trim().parse().ok()).collect::<Option<_>>()?;
    Some(Member { id: id.parse().ok()?, addrs })
}

fn format(members: &[Member]) -> String {
    let mut lines = Vec::new();
    for is_tcp in [false, true] {
        for member in members {
            let addrs = member.addrs.iter().filter(|addr| addr.is_tcp() == is_tcp);
            let addrs: Vec<_> = addrs.map(Address::to_string).collect();
            if !addrs.is_empty() {
                lines.push(format!("{}@{}\n", member.id, addrs.join(",")));
            }
        }
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use mosaik_proto::discovery::EndpointAddr;

    use super::*;

    #[test]
    fn disc_59_releases_without_tcp_addresses_share_the_file() {
        let id = PeerId::from_bytes([1; 32]);
        let udp = "10.0.0.1:4400".parse().unwrap();
        let tcp = Address::Tcp("[::1]:443".parse().unwrap());
        let members = [Member { id, addrs: [Address::Udp(udp), tcp].into() }];
        let text = format(&members);
        assert_eq!(parse(&format!("corrupt\n{text}{id}@\n")), members);

        // Those releases write each line from an `EndpointAddr`, and keep the lines that parse as one.
        let released = EndpointAddr::new(id, [udp]);
        let kept: Vec<EndpointAddr> = text.lines().filter_map(|line| line.parse().ok()).collect();
        assert_eq!(kept, std::slice::from_ref(&released));
        let upgraded = Member { id, addrs: [Address::Udp(udp)].into() };
        assert_eq!(parse(&format!("{released}\n")), [upgraded]);
    }
}
