//! A minimal blocking HTTP client for UPnP, with a deadline and a response size limit.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddrV4, TcpStream},
    time::Instant,
};

use httparse::{EMPTY_HEADER, Response, Status};
use mosaik_proto::internal::gateway::Failure;

/// The maximum size of a response. Device descriptions are a few kilobytes.
const RESPONSE_BYTES: usize = 256 * 1024;
const HEADERS: usize = 64;

/// Sends a request and returns the response's status and body. `head` holds the request line and
/// any extra headers. Blocks until `by` at most.
pub(super) fn request(
    to: SocketAddrV4,
    head: &str,
    body: &str,
    by: Instant,
) -> Result<(u16, String), Failure> {
    let left = || by.saturating_duration_since(Instant::now());
    let silent = |_| Failure::Silent;
    let mut stream = TcpStream::connect_timeout(&to.into(), left()).map_err(silent)?;
    let request = format!(
        "{head}\r\nHost: {to}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream
        .set_write_timeout(Some(left()))
        .and_then(|()| stream.write_all(request.as_bytes()))
        .map_err(silent)?;
    let (mut bytes, mut chunk) = (Vec::new(), [0; 4_096]);
    loop {
        let read = stream
            .set_read_timeout(Some(left()))
            .and_then(|()| stream.read(&mut chunk))
            .map_err(silent)?;
        bytes.extend_from_slice(&chunk[..read]);
        match complete(&bytes, read == 0) {
            Some(response) => return Ok(response),
            None if read == 0 || bytes.len() > RESPONSE_BYTES => return Err(Failure::Unreadable),
            None => {}
        }
    }
}

/// Returns the value of a response header.
pub(super) fn header<'a>(response: &'a [u8], name: &str) -> Option<&'a str> {
    let mut headers = [EMPTY_HEADER; HEADERS];
    Response::new(&mut headers).parse(response).ok()?;
    str::from_utf8(headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?.value).ok()
}

/// Returns the status and body if the response is complete. Some gateways ignore `Connection:
/// close`, so the end of the connection cannot be relied on.
fn complete(bytes: &[u8], closed: bool) -> Option<(u16, String)> {
    let mut headers = [EMPTY_HEADER; HEADERS];
    let mut response = Response::new(&mut headers);
    let Ok(Status::Complete(head)) = response.parse(bytes) else { return None };
    let rest = &bytes[head..];
    let body = match (header(bytes, "transfer-encoding"), header(bytes, "content-length")) {
        (Some(_), _) => unchunk(rest)?,
        (None, Some(length)) => rest.get(..length.parse().ok()?)?.to_vec(),
        (None, None) => closed.then(|| rest.to_vec())?,
    };
    Some((response.code?, String::from_utf8_lossy(&body).into_owned()))
}

fn unchunk(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let Ok(Status::Complete((at, size))) = httparse::parse_chunk_size(rest) else {
            return None;
        };
        if size == 0 {
            return Some(body);
        }
        let (chunk, behind) = rest[at..].split_at_checked(size.try_into().ok()?)?;
        body.extend_from_slice(chunk);
        rest = behind.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_ends_by_length_by_chunks_or_with_the_connection() {
        let framings = [
            ("CONTENT-LENGTH: 3\r\n\r\nabc", false),
            ("Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n", false),
            ("\r\nabc", true),
        ];
        for (rest, closed) in framings {
            let whole = format!("HTTP/1.1 200 OK\r\n{rest}").into_bytes();
            assert_eq!(complete(&whole, closed), Some((200, "abc".into())));
            assert!((0..whole.len()).all(|cut| complete(&whole[..cut], false).is_none()));
        }
    }
}
