//! The ticket format that carries a TDX quote and its validity period.

use mosaik_proto::{
    NetworkId, PeerId,
    ids::TicketClass,
    tickets::{Expiration, Ticket},
    time::UnixMillis,
};

use super::{Quote, QuoteError, binding, quote::QUOTE_BYTES};

/// The class of tickets that are TDX quotes: the id of `mosaik.tee.tdx.ticket.v2`.
pub const TICKET_CLASS: TicketClass = TicketClass::from_bytes([
    0x34, 0x3b, 0x9e, 0x87, 0x52, 0xf2, 0x3d, 0xa1, 0xba, 0xc3, 0x63, 0x00, 0x7c, 0x94, 0xce, 0xf9,
    0x9e, 0xb0, 0x97, 0xbf, 0x6a, 0xb4, 0xa0, 0x81, 0x3e, 0x58, 0x63, 0xba, 0x53, 0xfb, 0x47, 0x17,
]);

/// A quote that is bound to a peer, a network, a start time and an expiry time.
///
/// The quote's report data covers all four, so the ticket cannot be used by another peer, in
/// another network or after it expires.
///
/// A quote can have up to 16 KiB. A typical ticket has about 5 KB, and a node's discovery entry has
/// room for twelve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TdxTicket {
    quote: Quote,
    from: UnixMillis,
    until: Option<UnixMillis>,
}

impl TdxTicket {
    /// Returns the report data that the quote of a ticket with these parameters must contain.
    #[doc(hidden)]
    #[must_use]
    pub fn report_data(
        peer: &PeerId,
        network: &NetworkId,
        from: UnixMillis,
        expiration: Expiration,
    ) -> [u8; 64] {
        binding::report_data(peer, network, from, expiration.unix_millis())
    }

    /// Creates a ticket from a quote that contains the [report data](Self::report_data) for these
    /// times.
    #[doc(hidden)]
    #[must_use]
    pub fn new(quote: Quote, from: UnixMillis, expiration: Expiration) -> Self {
        Self { quote, from, until: expiration.unix_millis() }
    }

    /// Parses the bytes of a ticket without verifying them.
    ///
    /// # Errors
    /// Returns [`QuoteError`] if `data` is not two timestamps followed by a quote.
    pub fn parse(data: &[u8]) -> Result<Self, QuoteError> {
        let (Validity { from, until }, bytes) = Validity::split(data)?;
        let quote = Quote::parse(bytes)?;
        if quote.as_bytes().len() != bytes.len() {
            return Err(QuoteError::Malformed("unexpected trailing bytes"));
        }
        Ok(Self { quote, from, until })
    }

    /// Returns the quote in this ticket.
    #[must_use]
    pub const fn quote(&self) -> &Quote {
        &self.quote
    }

    /// Returns the time at which the ticket becomes valid.
    #[must_use]
    pub const fn valid_from(&self) -> UnixMillis {
        self.from
    }

    /// Returns the time at which the ticket expires.
    #[must_use]
    pub fn expiration(&self) -> Expiration {
        self.until.map_or(Expiration::Never, Expiration::at)
    }

    /// True if the quote was made for this peer in this network, and for the times of the ticket.
    #[must_use]
    pub fn is_bound_to(&self, peer: &PeerId, network: &NetworkId) -> bool {
        self.quote.report_data() == binding::report_data(peer, network, self.from, self.until)
    }
}

/// The validity period, which precedes the quote in an encoded ticket.
#[derive(Clone, Copy)]
pub(super) struct Validity {
    pub(super) from: UnixMillis,
    pub(super) until: Option<UnixMillis>,
}

impl Validity {
    const BYTES: usize = 16;

    /// Splits an encoded ticket into its validity period and the bytes of its quote.
    pub(super) fn split(data: &[u8]) -> Result<(Self, &[u8]), QuoteError> {
        if data.len() > Self::BYTES + QUOTE_BYTES {
            return Err(QuoteError::TooLarge { bytes: data.len() });
        }
        let (from, rest) = data.split_first_chunk().ok_or(QuoteError::TRUNCATED)?;
        let (until, quote) = rest.split_first_chunk().ok_or(QuoteError::TRUNCATED)?;
        let until = Some(u64::from_le_bytes(*until)).filter(|until| *until != u64::MAX);
        let from = UnixMillis(u64::from_le_bytes(*from));
        Ok((Self { from, until: until.map(UnixMillis) }, quote))
    }
}

impl From<&TdxTicket> for Ticket {
    fn from(ticket: &TdxTicket) -> Self {
        let until = ticket.until.map_or(u64::MAX, |until| until.0);
        let times = [ticket.from.0.to_le_bytes(), until.to_le_bytes()].concat();
        Self::new(TICKET_CLASS, [&times, ticket.quote.as_bytes()].concat().into())
    }
}

impl TryFrom<&Ticket> for TdxTicket {
    type Error = QuoteError;

    fn try_from(ticket: &Ticket) -> Result<Self, QuoteError> {
        if ticket.class != TICKET_CLASS {
            return Err(QuoteError::Malformed("the ticket is not a TDX ticket"));
        }
        Self::parse(&ticket.data)
    }
}
