//! Port mapping: a background task that executes the operations chosen by
//! [`mosaik_proto::internal::gateway`].
//!
//! Requests to the gateway are rare, so each one is a blocking job with its own socket.

mod default_route;
#[cfg(feature = "upnp")]
mod http;
#[cfg(feature = "upnp")]
mod upnp;

use std::{io, net::UdpSocket, pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use mosaik_proto::{
    Core as _, Outbox,
    internal::gateway::{Config, Env, Event, Mapper, Operation, PORT, Route},
    links::Policy,
    rng::Rng,
};

use super::nat_traversal::state::ReachState;
use crate::{
    runtime::DynRuntime,
    shared::env_flags::{is_switched_off, is_switched_on},
};

/// The environment variable that enables or disables port mapping.
const ENV_VAR: &str = "MOSAIK_PORT_MAPPING";
/// The maximum size of a PCP packet.
const PACKET_BYTES: usize = 1_100;
/// How long shutdown waits for the port mapping to be deleted.
const DELETE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the port mapping configuration for the application's setting, or `None` if port mapping
/// is disabled.
pub(crate) fn config(enabled: Option<bool>) -> Option<Config> {
    let enabled = enabled.or_else(|| is_switched_on(ENV_VAR).then_some(true));
    let on = enabled != Some(false) && !is_switched_off(ENV_VAR);
    on.then_some(Config { eager: enabled == Some(true), upnp: cfg!(feature = "upnp") })
}

/// Keeps a port mapped while the node needs one, and deletes the mapping at shutdown.
pub(crate) async fn run(runtime: DynRuntime, state: Arc<ReachState>, config: Config) {
    let mut mapper = Mapper::new(config, Rng::new(runtime.entropy()));
    let (mut timer, mut out) = (runtime.timer(), Outbox::new());
    loop {
        let (changed, running) = (state.status.listen(), state.is_running());
        if !running {
            // Deliveries and handovers use the mapped port until the end of the shutdown.
            state.shared.has_ended.until(|has_ended| has_ended.then_some(())).await;
        }
        let open = state.shared.policy(Policy::is_open);
        let mut next = Some(if running { Event::Admission { open } } else { Event::Shutdown });
        while let Some(event) = next.take() {
            state
                .status
                .read(|reach| mapper.handle(Env { now: runtime.mono(), reach }, event, &mut out));
            for action in out.drain() {
                match action {
                    Operation::Mapped(addr) => state.mapped(addr.map(Into::into)),
                    // Abandon the current attempt once the node starts to shut down.
                    _ if running && !state.is_running() => {}
                    action => next = state.shared.background.run_and_wait(|| execute(action)).await,
                }
            }
        }
        if !running {
            return state.mapped(None);
        }
        state.wait(changed, &mut timer, mapper.deadline()).await;
    }
}

/// Resolves when the port mapping has been deleted, or after [`DELETE_TIMEOUT`] at the latest.
pub(crate) async fn unmapped(runtime: DynRuntime, state: Arc<ReachState>) {
    if state.leased.read(|leased| *leased) {
        let timeout = runtime.sleep_until(runtime.mono() + DELETE_TIMEOUT);
        let deleted = pin!(state.leased.until(|leased| (!*leased).then_some(())));
        select(deleted, timeout).await;
    }
}

/// Executes a blocking operation and returns its result as an event for the mapper.
fn execute(action: Operation) -> Option<Event> {
    match action {
        Operation::FindRoute => Some(Event::Route(default_route::find())),
        Operation::Exchange(route, packet, timeout) => {
            Some(Event::Packet(exchange(route, &packet, timeout).ok()))
        }
        #[cfg(feature = "upnp")]
        Operation::UpnpAdd(route, mapping) => Some(Event::Upnp(upnp::add(route, mapping))),
        #[cfg(feature = "upnp")]
        Operation::UpnpDelete(route, port) => {
            if let Err(failure) = upnp::delete(route, port) {
                tracing::info!(port, "failed to delete the port mapping: {failure}");
            }
            None
        }
        _ => None,
    }
}

/// Sends a request to the gateway and waits for the response. The socket is connected, so packets
/// from other senders are dropped.
fn exchange(route: Route, packet: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((route.local, 0))?;
    socket.connect((route.gateway, PORT))?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(packet)?;
    let mut answer = [0; PACKET_BYTES];
    socket.recv(&mut answer).map(|length| answer[..length].to_vec())
}
