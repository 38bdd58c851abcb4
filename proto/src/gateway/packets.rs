//! Encodes and decodes the PCP (RFC 6887) and NAT-PMP (RFC 6886) packets that map a UDP port over
//! IPv4.

use alloc::vec::Vec;
use core::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};

use bytes::{Buf as _, BufMut as _};

use super::events::{Failure, Mapping};

const PCP: u8 = 2;
const PMP: u8 = 0;
/// The opcode for mapping a port in PCP, and for mapping a UDP port in NAT-PMP.
const MAP: u8 = 1;
const ADDRESS: u8 = 0;
const RESPONSE: u8 = 0x80;
const UDP: u8 = 17;

/// The random value by which a PCP server recognises the owner of a mapping.
pub(super) type Nonce = [u8; 12];

/// The NAT-PMP request for the gateway's external address.
pub(super) const PMP_ADDRESS: [u8; 2] = [PMP, ADDRESS];

pub(super) fn pcp_map(mapping: Mapping, nonce: &Nonce) -> Vec<u8> {
    let mut packet = alloc::vec![PCP, MAP, 0, 0];
    packet.put_u32(mapping.seconds);
    packet.put_slice(&mapping.inner.ip().to_ipv6_mapped().octets());
    packet.put_slice(nonce);
    packet.put_slice(&[UDP, 0, 0, 0]);
    packet.put_u16(mapping.inner.port());
    packet.put_u16(mapping.outer.port());
    packet.put_slice(&mapping.outer.ip().to_ipv6_mapped().octets());
    packet
}

pub(super) fn pmp_map(mapping: Mapping) -> Vec<u8> {
    let mut packet = alloc::vec![PMP, MAP, 0, 0];
    packet.put_u16(mapping.inner.port());
    packet.put_u16(mapping.outer.port());
    packet.put_u32(mapping.seconds);
    packet
}

pub(super) fn read_pcp_map(
    packet: &[u8],
    inner: SocketAddrV4,
    nonce: &Nonce,
) -> Result<Mapping, Failure> {
    let seconds = body(packet, [PCP, MAP], 60)?.get_u32();
    let (echo, mut rest) = (&packet[24..36], &packet[40..]);
    if echo != nonce || packet[36] != UDP || rest.get_u16() != inner.port() {
        return Err(Failure::Unreadable);
    }
    let port = rest.get_u16();
    let ip = Ipv6Addr::from(rest.get_u128()).to_ipv4_mapped().ok_or(Failure::Unreadable)?;
    Ok(Mapping { inner, outer: SocketAddrV4::new(ip, port), seconds })
}

pub(super) fn read_pmp_address(packet: &[u8]) -> Result<Ipv4Addr, Failure> {
    let mut rest = body(packet, [PMP, ADDRESS], 12)?;
    let _epoch = rest.get_u32();
    Ok(rest.get_u32().into())
}

pub(super) fn read_pmp_map(
    packet: &[u8],
    inner: SocketAddrV4,
    outer: Ipv4Addr,
) -> Result<Mapping, Failure> {
    let mut rest = body(packet, [PMP, MAP], 16)?;
    let _epoch = rest.get_u32();
    (rest.get_u16() == inner.port()).ok_or(Failure::Unreadable)?;
    Ok(Mapping { inner, outer: SocketAddrV4::new(outer, rest.get_u16()), seconds: rest.get_u32() })
}

/// Returns the epoch of a PCP or NAT-PMP response: the seconds since the gateway last lost its state.
pub(super) fn epoch(packet: &[u8]) -> Option<u32> {
    let at = if packet.first() == Some(&PCP) { 8 } else { 4 };
    packet.get(at..at + 4).map(|mut bytes| bytes.get_u32())
}

/// Checks that a response is successful and at least `length` bytes long, and returns the bytes
/// after its result code.
fn body(packet: &[u8], [version, opcode]: [u8; 2], length: usize) -> Result<&[u8], Failure> {
    match packet.strip_prefix(&[version, RESPONSE | opcode]) {
        Some([_, 0, rest @ ..]) if packet.len() >= length => Ok(rest),
        Some([_, code @ 1..=255, ..]) => Err(Failure::Refused((*code).into())),
        _ => Err(Failure::Unreadable),
    }
}
