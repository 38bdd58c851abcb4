//! Generates and verifies Intel TDX quotes, and uses them as tickets.
//!
//! - [`Verifier`] checks that a quote was signed by an Intel processor, that the platform satisfies
//!   a [`Policy`], and that the host cannot read the virtual machine (the *trust domain*, TD).
//! - [`Collaterals`] stores the data that Intel publishes about its platforms, which verification
//!   needs.
//! - [`MeasurementsCriteria`] selects the accepted software images.
//! - [`Tdx`] is the ticket validator that combines these three.
//! - [`TdxTicket`] is a quote bound to a peer, a network and a validity period.
//!
//! Event logs are not parsed; only the final register values are compared. SGX and AMD SEV-SNP
//! quotes are rejected. To support them, implement [`QuoteProvider`] and `TicketValidator`. Azure is
//! not supported either, because only its vTPM measures the guest and attests the guest's data.

mod attestation;
mod azure;
mod binding;
mod collateral;
mod collateral_signatures;
mod collateral_store;
mod configfs;
mod criteria;
mod error;
mod expiry_monitor;
mod identity;
mod measurement;
mod measurements;
mod pcs_responses;
mod policy;
mod provider;
mod quote;
mod ticket;
mod validator;
mod verifier;
mod yaml;

pub use self::{
    attestation::Attestation,
    collateral::{Collateral, CollateralError},
    collateral_store::Collaterals,
    configfs::ConfigFs,
    criteria::MeasurementsCriteria,
    error::QuoteError,
    measurement::{IntoMeasurement, Measurement, ParseMeasurementError},
    measurements::Measurements,
    policy::{Policy, TcbStatus},
    provider::{ProviderError, QuoteProvider, local},
    quote::Quote,
    ticket::{TICKET_CLASS, TdxTicket},
    validator::Tdx,
    verifier::Verifier,
};
