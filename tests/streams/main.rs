//! Integration tests of streams over real connections.

mod accounting;
mod advertising;
mod application_faults;
#[cfg(feature = "tdx")]
mod attested;
mod backpressure;
mod channels;
mod closing;
#[cfg(feature = "tdx")]
mod collateral_renewal;
mod conditions;
mod corridors;
mod delivery;
mod drain;
mod encodings;
mod end_reasons;
mod exclusion;
mod first_items;
mod local_producers;
mod losses;
mod lossy;
mod many_streams;
mod repeatable_jobs;
mod replay;
mod short_lived;
mod shutdown;
mod sink;
mod tickets;
mod type_changes;
mod typed_items;
mod undelivered;
mod workers;
