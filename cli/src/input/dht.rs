//! The parser for DHT nodes on the command line.

use mosaik::Dht;

use super::name;

/// Parses `--dht`: `public`, or the bootstrap nodes of a private DHT.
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
        Err("expected `public`, or a comma-separated list of DHT nodes as HOST:PORT")
    }
}
