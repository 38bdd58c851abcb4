//! Input of commands: files, standard input, times.

use std::{
    error::Error,
    fs,
    io::{self, Read as _},
    net::SocketAddr,
    path::Path,
    str::FromStr,
    time::Duration,
};

use chrono::{DateTime, Utc};
use mosaik::Dht;
use mosaik_proto::tickets::Ticket;
use mosaik_tickets::{Jwt, KeyError, SigningKey, VerifyingKey};

/// The longest file that is read. Keys and tickets are far shorter.
const FILE_BYTES: u64 = 1 << 20;

/// The bytes of a file, or of standard input if it is called `-`.
pub(crate) fn read(file: &Path) -> Result<Vec<u8>, Box<dyn Error>> {
    let name = file.display();
    let mut bytes = Vec::new();
    let read = if file == Path::new("-") {
        io::stdin().take(FILE_BYTES + 1).read_to_end(&mut bytes)
    } else {
        fs::File::open(file).and_then(|file| file.take(FILE_BYTES + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| format!("{name}: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES {
        return Err(format!("{name}: this is larger than any key or ticket").into());
    }
    Ok(bytes)
}

/// A span of time as people write it: `90s`, `10m`, `1h`, `7d`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span(pub(crate) Duration);

impl FromStr for Span {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        const WRONG: &str = "a span of time is a number and s, m, h or d, such as 90s or 1h";
        let text = text.trim();
        let (number, unit) = text.split_at_checked(text.len().saturating_sub(1)).ok_or(WRONG)?;
        let seconds = match unit {
            "s" => 1,
            "m" => 60,
            "h" => 3_600,
            "d" => 86_400,
            _ => return Err(WRONG),
        };
        let number: u64 = number.parse().map_err(|_| WRONG)?;
        number.checked_mul(seconds).map(Duration::from_secs).map(Self).ok_or(WRONG)
    }
}

/// A moment: seconds since 1970, or a date with its time as in `2030-01-31T12:00:00Z`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment(pub(crate) DateTime<Utc>);

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let seconds = text.parse().ok().and_then(|seconds| DateTime::from_timestamp(seconds, 0));
        let date = || DateTime::parse_from_rfc3339(text).ok().map(|date| date.to_utc());
        let moment = seconds.or_else(date).map(Self);
        moment.ok_or("a moment is seconds since 1970, or a date such as 2030-01-31T12:00:00Z")
    }
}

/// A name as it was typed or saved in a file of variables, without what surrounds it.
pub(crate) fn name(text: &str) -> Result<String, &'static str> {
    let name = text.trim_start_matches('\u{feff}').trim();
    if name.is_empty() { Err("it is empty") } else { Ok(name.to_owned()) }
}

/// A JWT ticket: the text itself, or the content of the file that it names.
pub(crate) fn ticket(given: &str) -> Result<Ticket, Box<dyn Error>> {
    let file = Path::new(given);
    // A ticket has two dots and no slash, and nobody has a file of that name.
    if given == "-" || file.exists() || given.contains('/') || given.split('.').count() != 3 {
        let text = String::from_utf8(read(file)?).map_err(|_| "the ticket is no text")?;
        return Ok(Jwt::ticket(&text));
    }
    Ok(Jwt::ticket(given))
}

/// The tickets of `--ticket`. What is none is refused, because a node shows its tickets to everybody.
pub(crate) fn tickets(given: &[String]) -> Result<Vec<Ticket>, Box<dyn Error>> {
    let read = |given: &String| {
        let ticket = ticket(given)?;
        Jwt::inspect(ticket.data()).map_err(|error| format!("--ticket: {error}"))?;
        Ok(ticket)
    };
    given.iter().map(read).collect()
}

/// The key in a file that tickets are checked with. Issuers check their own tickets with the secret half.
pub(crate) fn verifying_key(
    file: &Path,
    algorithm: Option<&str>,
) -> Result<VerifyingKey, Box<dyn Error>> {
    let bytes = read(file)?;
    let key = match VerifyingKey::read(&bytes, algorithm) {
        Err(KeyError::Private) => SigningKey::read(&bytes, algorithm)
            .and_then(|key| key.verifying_key().cloned().ok_or(KeyError::Private)),
        key => key,
    };
    Ok(key.map_err(|error| format!("{}: {error}", file.display()))?)
}

/// An address to listen at; a port alone stands for all IPv4 interfaces.
pub(crate) fn listen_addr(text: &str) -> Result<SocketAddr, &'static str> {
    let text = name(text)?;
    let port = text.trim_start_matches(':').parse().map(|port| ([0; 4], port).into());
    port.or_else(|_| text.parse()).map_err(
        |_| "expected a port, or an address with its port such as 0.0.0.0:4400 or [::]:4400",
    )
}

/// The DHT of `--dht`: `public`, or some of the nodes of another one.
pub(crate) fn dht(text: &str) -> Result<Dht, &'static str> {
    let text = name(text)?;
    let has_port = |node: &str| {
        node.trim().rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
    };
    if text.eq_ignore_ascii_case("public") {
        Ok(Dht::public())
    } else if text.split(',').all(has_port) {
        Ok(Dht::at(text.split(',')))
    } else {
        Err("expected `public`, or nodes of a DHT as HOST:PORT with commas between them")
    }
}
