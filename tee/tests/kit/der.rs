//! A minimal DER encoder for test certificates and CRLs.

use chrono::DateTime;

pub fn tlv(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len();
    let mut out = vec![tag];
    match length {
        0..=0x7f => out.push(length as u8),
        0x80..=0xff => out.extend([0x81, length as u8]),
        _ => out.extend([0x82, (length >> 8) as u8, length as u8]),
    }
    out.extend(content);
    out
}

pub fn seq(parts: &[&[u8]]) -> Vec<u8> {
    tlv(0x30, &parts.concat())
}

pub fn int(value: u64) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    let zeros = bytes.iter().take(7).take_while(|byte| **byte == 0).count();
    let bytes = &bytes[zeros..];
    let sign: &[u8] = if bytes[0] > 0x7f { &[0] } else { &[] };
    tlv(2, &[sign, bytes].concat())
}

pub fn octets(bytes: &[u8]) -> Vec<u8> {
    tlv(4, bytes)
}

pub fn bits(bytes: &[u8]) -> Vec<u8> {
    tlv(3, &[&[0], bytes].concat())
}

pub fn boolean(value: bool) -> Vec<u8> {
    tlv(1, &[if value { 0xff } else { 0 }])
}

pub fn oid(text: &str) -> Vec<u8> {
    let mut arcs = text.split('.').map(|arc| arc.parse::<u32>().expect("a number"));
    let first = arcs.next().expect("two arcs") * 40 + arcs.next().expect("two arcs");
    let mut out = Vec::new();
    for arc in std::iter::once(first).chain(arcs) {
        let septets = (0..5).rev().map(|at| (arc >> (7 * at)) as u8 & 0x7f);
        let septets: Vec<u8> = septets.skip_while(|septet| *septet == 0).collect();
        let (last, more) = septets.split_last().unwrap_or((&0, &[]));
        out.extend(more.iter().map(|septet| septet | 0x80));
        out.push(*last);
    }
    tlv(6, &out)
}

/// Encodes an X.509 name that has only a common name.
pub fn name(common: &str) -> Vec<u8> {
    seq(&[&tlv(0x31, &seq(&[&oid("2.5.4.3"), &tlv(0x0c, common.as_bytes())]))])
}

pub fn time(seconds: u64) -> Vec<u8> {
    let time = DateTime::from_timestamp(seconds as i64, 0).expect("within the calendar");
    tlv(0x17, time.format("%y%m%d%H%M%SZ").to_string().as_bytes())
}

/// Encodes an X.509 extension.
pub fn extension(id: &str, critical: bool, content: &[u8]) -> Vec<u8> {
    let critical = if critical { boolean(true) } else { Vec::new() };
    seq(&[&oid(id), &critical, &octets(content)])
}

pub fn pem(certificates: &[&[u8]]) -> String {
    let mut out = String::new();
    for der in certificates {
        out += "-----BEGIN CERTIFICATE-----\n";
        for line in base64(der).as_bytes().chunks(64) {
            out += str::from_utf8(line).expect("ASCII");
            out += "\n";
        }
        out += "-----END CERTIFICATE-----\n";
    }
    out
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut out = String::new();
    for three in bytes.chunks(3) {
        let at = |index: usize| u32::from(three.get(index).copied().unwrap_or(0));
        let group = at(0) << 16 | at(1) << 8 | at(2);
        for digit in 0..4 {
            let value = group >> (18 - 6 * digit) & 63;
            out.push(if digit <= three.len() { DIGITS[value as usize].into() } else { '=' });
        }
    }
    out
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect()
}

pub fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}
