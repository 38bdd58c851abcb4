//! Simulates a TDX machine with a recorded quote.

use std::{error::Error, fs, path::Path};

use mosaik::{
    discovery::PeerEntry,
    prelude::*,
    proto::time::UnixMillis,
    tdx::{Attestation, Collateral, Policy, Quote, Verifier},
    tickets::{Expiration, InvalidTicket, Ticket, TicketClass, TicketValidator},
};

/// A recorded quote and a verifier set to its time. Unlike a real ticket, the quote is not bound to
/// a peer, so anyone who has the file can present it.
pub(crate) struct Recorded {
    quote: Vec<u8>,
    verifier: Verifier,
    time: UnixMillis,
    found: Attestation,
}

const CLASS: TicketClass = id!("attested-map.recorded");

impl Recorded {
    /// Finds the first quote in a directory that verifies against collateral in the same directory.
    pub(crate) fn find(folder: &Path) -> Result<Self, Box<dyn Error>> {
        let (mut quotes, mut collaterals) = (Vec::new(), Vec::new());
        let mut files: Vec<_> = fs::read_dir(folder)?.collect::<Result<_, _>>()?;
        files.sort_by_key(fs::DirEntry::path);
        for file in files.iter().filter(|file| file.path().is_file()) {
            let bytes = fs::read(file.path())?;
            if let Ok(quote) = Quote::parse(&bytes) {
                quotes.push((file.path(), quote));
            } else if let Ok(text) = str::from_utf8(&bytes) {
                collaterals.extend(Collateral::parse(text));
            }
        }
        for (path, quote) in &quotes {
            for collateral in &collaterals {
                let time = collateral.valid_from();
                let verifier = Verifier::new(Policy::default(), collateral.clone().into());
                let quote = quote.as_bytes().to_vec();
                if let Ok(found) = verifier.verify(&quote, time) {
                    println!(
                        "NO TDX MACHINE: simulating one with the quote in {}.",
                        path.display()
                    );
                    if let Expiration::At(date) = Expiration::at(time) {
                        println!("Intel's signatures on it were valid on {date}.");
                    }
                    println!("A recorded quote proves nothing about the node that presents it.");
                    return Ok(Self { quote, verifier, time, found });
                }
            }
        }
        Err(format!("{}: found no quote with matching collateral", folder.display()).into())
    }

    pub(crate) fn ticket(&self) -> Ticket {
        Ticket::new(CLASS, self.quote.clone().into())
    }
}

impl TicketValidator for Recorded {
    fn class(&self) -> TicketClass {
        CLASS
    }

    fn signature(&self) -> UniqueId {
        CLASS.derive(self.found.measurements().mrtd().as_bytes())
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let found = self.verifier.verify(ticket, self.time).map_err(|_| InvalidTicket)?;
        let same = found.measurements() == self.found.measurements();
        if same { Ok(Expiration::Never) } else { Err(InvalidTicket) }
    }
}
