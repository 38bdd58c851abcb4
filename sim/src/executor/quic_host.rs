//! What the default transport sees of a simulated host.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    task::Waker,
};

use mosaik_driver::internal::{LinkHook, SimulatedHost};
use mosaik_proto::PeerId;
use quinn::AsyncUdpSocket;

use super::{
    packets::DEFAULT_PORT, quic_links::NodeLinks, shared_state::Kernel, socket::SimSocket,
    transport::SimTransport,
};
use crate::net::Process;

/// The network stack of one node that runs real QUIC.
pub(super) struct QuicHost {
    kernel: Kernel,
    process: Process,
    peer: PeerId,
    /// The process's registration in the network, until its first socket takes it.
    place: Mutex<Option<SimTransport>>,
}

impl QuicHost {
    pub(super) fn new(place: SimTransport, peer: PeerId) -> Self {
        Self {
            kernel: place.kernel.clone(),
            process: place.process,
            peer,
            place: Mutex::new(Some(place)),
        }
    }
}

impl SimulatedHost for QuicHost {
    fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let place = self.place.lock().unwrap_or_else(PoisonError::into_inner).take();
        Ok(Arc::new(SimSocket::bind(&self.kernel, self.process, addr, place)?))
    }

    fn ip(&self) -> IpAddr {
        self.kernel.with(|state| state.hosts[self.process.host.0].addr.ip())
    }

    fn default_port(&self) -> u16 {
        DEFAULT_PORT
    }

    fn has_jumbo_frames(&self) -> bool {
        self.kernel.with(|state| !state.packets().ethernet)
    }

    fn allows_bulk_over_tcp(&self) -> bool {
        self.kernel.with(|state| state.tcp.carries_bulk)
    }

    fn seed(&self) -> [u8; 32] {
        let Process { host, boot } = self.process;
        self.kernel.with(|state| state.rng.fork(&format!("quic {host} {boot}")).bytes())
    }

    fn fails_dial(&self) -> bool {
        self.kernel.with(|state| {
            let ppm = state.net.options.dial_failure_ppm;
            ppm > 0 && state.packets().rng.chance(ppm)
        })
    }

    fn link_hook(&self, waker: Waker) -> Box<dyn LinkHook> {
        let links = NodeLinks::new(self.peer, waker);
        self.kernel.with(|state| state.packets().links.insert(self.process.host, links.clone()));
        Box::new(links)
    }
}
