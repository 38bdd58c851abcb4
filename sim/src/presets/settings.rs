//! The settings that the presets share.

use std::ops::Range;

use mosaik_proto::{discovery::EndpointAddr, rng::Rng};

use crate::{
    executor::{Host, Options},
    net::{self, HostId},
};

/// The log size that triggers a snapshot and the size retained, in bytes. Both are small so that
/// lagging members must fetch snapshots.
pub(super) const LOG: (u64, u64) = (2_048, 512);

/// Draws a local or a wide-area network.
pub(super) fn draw_options(rng: &mut Rng, trace: bool) -> Options {
    Options { net: net::Options::random(rng, 300_000), trace, ..Options::default() }
}

/// Returns these hosts as seeds. A bootstrap needs a majority of them.
pub(super) fn seeds(host: &Host, numbers: Range<usize>) -> Vec<EndpointAddr> {
    numbers.map(|number| host.endpoint_of(HostId(number))).collect()
}

/// Like [`seeds`], without the host itself.
pub(super) fn other_seeds(host: &Host, numbers: Range<usize>) -> Vec<EndpointAddr> {
    let mut seeds = seeds(host, numbers);
    seeds.retain(|seed| seed.id != host.peer_id());
    seeds
}
