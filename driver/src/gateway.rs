//! Port mapping: a task beside the loop that carries out what [`mosaik_proto::gateway`] decides.
//!
//! A gateway is asked a few times an hour at most, so each question is blocking work on a socket of its own.

#[cfg(feature = "upnp")]
mod http;
mod route;
#[cfg(feature = "upnp")]
mod upnp;

use std::{future::poll_fn, io, net::UdpSocket, pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use mosaik_proto::{
    Core as _, Outbox,
    gateway::{Config, Env, Event, Mapper, Operation, PORT, Route},
    rng::Rng,
};

use crate::{
    reach::cell::ReachCell,
    runtime::{Runtime, Timer as _},
    switch::is_switched_off,
};

/// The longest packet of PCP.
const PACKET_BYTES: usize = 1_100;
/// Time that the end of a node waits for its mapping to be deleted.
const DELETION: Duration = Duration::from_secs(3);

/// The settings for what the program said of port mapping. `None` if there is to be none.
pub(crate) fn config(wish: Option<bool>) -> Option<Config> {
    let on = wish != Some(false) && !is_switched_off("MOSAIK_PORT_MAPPING");
    on.then_some(Config { eager: wish == Some(true), upnp: cfg!(feature = "upnp") })
}

/// Keeps a port mapped while the node needs one, and deletes it when the node ends.
pub(crate) async fn run<R: Runtime>(runtime: Arc<R>, cell: Arc<ReachCell>, config: Config) {
    let mut mapper = Mapper::new(config, Rng::new(runtime.entropy()));
    let (mut timer, mut out) = (runtime.timer(), Outbox::new());
    loop {
        let (changed, running) = (cell.status.listen(), cell.is_running());
        let mut next = Some(if running { Event::Changed } else { Event::Shutdown });
        while let Some(event) = next.take() {
            cell.status
                .read(|reach| mapper.handle(Env { now: runtime.mono(), reach }, event, &mut out));
            for action in out.drain() {
                match action {
                    Operation::Mapped(addr) => cell.mapped(addr.map(Into::into)),
                    // A round does not go on behind the node's end.
                    _ if running && !cell.is_running() => {}
                    action => next = cell.shared.background.ask(|| ask(action)).await,
                }
            }
        }
        if !running {
            return cell.mapped(None);
        }
        cell.wait(changed, &mut timer, mapper.deadline()).await;
    }
}

/// Resolves when a node that ends has no mapping any more, or its gateway had its time.
pub(crate) async fn unmapped<R: Runtime>(runtime: Arc<R>, cell: Arc<ReachCell>) {
    if cell.leased.read(|leased| *leased) {
        let mut timer = runtime.timer();
        timer.arm(Some(runtime.mono() + DELETION));
        let deleted = pin!(cell.leased.until(|leased| (!*leased).then_some(())));
        select(deleted, poll_fn(|cx| timer.poll_fired(cx))).await;
    }
}

/// Asks the system or the gateway, and returns the answer for the core. Blocks.
fn ask(action: Operation) -> Option<Event> {
    match action {
        Operation::FindRoute => Some(Event::Route(route::find())),
        Operation::Exchange(route, packet, patience) => {
            Some(Event::Packet(exchange(route, &packet, patience).ok()))
        }
        #[cfg(feature = "upnp")]
        Operation::UpnpAdd(route, mapping) => Some(Event::Upnp(upnp::add(route, mapping))),
        #[cfg(feature = "upnp")]
        Operation::UpnpDelete(route, port) => {
            if let Err(failure) = upnp::delete(route, port) {
                tracing::info!(port, "a port mapping stays at the gateway: {failure}");
            }
            None
        }
        _ => None,
    }
}

/// The socket is connected, so the system drops answers of anybody else.
fn exchange(route: Route, packet: &[u8], patience: Duration) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((route.local, 0))?;
    socket.connect((route.gateway, PORT))?;
    socket.set_read_timeout(Some(patience))?;
    socket.send(packet)?;
    let mut answer = [0; PACKET_BYTES];
    socket.recv(&mut answer).map(|length| answer[..length].to_vec())
}
