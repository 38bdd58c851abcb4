//! The program of a UDP load balancer, which has a socket towards a backend for each flow.

use std::{
    future::poll_fn,
    io::IoSliceMut,
    net::{Ipv4Addr, SocketAddr},
    task::{Context, Poll},
    time::Duration,
};

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};
use quinn::{
    AsyncUdpSocket as _,
    udp::{RecvMeta, Transmit},
};

use super::{PORT, next_backend};
use crate::executor::{Host, socket::SimSocket, transport::SimTransport};

/// How long a flow is kept after the last packet of its client.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);

struct Balancer {
    host: Host,
    /// The process's registration in the network.
    place: SimTransport,
    front: SimSocket,
    flows: SortedMap<SocketAddr, Flow>,
    turn: usize,
    buffer: Vec<u8>,
}

struct Flow {
    socket: SimSocket,
    backend: SocketAddr,
    last_packet: Instant,
}

/// Forwards packets until the host is asked to shut down.
pub(super) async fn serve(host: Host) {
    let (_, place) = host.boot(host.peer_id()).expect("nothing else runs on this host");
    let mut balancer = Balancer {
        host: host.clone(),
        front: bind(&place, PORT).expect("nothing else runs on this host"),
        place,
        flows: SortedMap::new(),
        turn: 0,
        buffer: vec![0; usize::from(u16::MAX)],
    };
    host.spawn(poll_fn(move |cx| {
        balancer.forward_requests(cx);
        balancer.forward_responses(cx);
        Poll::Pending
    }));
    host.stopping().await;
}

impl Balancer {
    fn forward_requests(&mut self, cx: &mut Context<'_>) {
        let now = self.host.world_now();
        self.flows.retain(|_, flow| now.since(flow.last_packet) < FLOW_TIMEOUT);
        while let Some(packet) = receive(&self.front, cx, &mut self.buffer) {
            if !self.flows.contains_key(&packet.addr)
                && let Some(flow) = self.new_flow(now)
            {
                self.flows.insert(packet.addr, flow);
            }
            if let Some(flow) = self.flows.get_mut(&packet.addr) {
                flow.last_packet = now;
                send(&flow.socket, flow.backend, &self.buffer[..packet.len]);
            }
        }
    }

    fn forward_responses(&mut self, cx: &mut Context<'_>) {
        for (client, flow) in &self.flows {
            while let Some(packet) = receive(&flow.socket, cx, &mut self.buffer) {
                if packet.addr == flow.backend {
                    send(&self.front, *client, &self.buffer[..packet.len]);
                }
            }
        }
    }

    fn new_flow(&mut self, now: Instant) -> Option<Flow> {
        let host = &self.host;
        let is_up = |addr| host.kernel.with(|state| state.can_deliver(host.id, addr));
        let backend = next_backend(host, &mut self.turn, is_up)?;
        Some(Flow { socket: bind(&self.place, 0)?, backend, last_packet: now })
    }
}

fn bind(place: &SimTransport, port: u16) -> Option<SimSocket> {
    SimSocket::bind(&place.kernel, place.process, (Ipv4Addr::UNSPECIFIED, port).into(), None).ok()
}

fn receive(socket: &SimSocket, cx: &mut Context<'_>, buffer: &mut [u8]) -> Option<RecvMeta> {
    let mut meta = [RecvMeta::default()];
    socket.poll_recv(cx, &mut [IoSliceMut::new(buffer)], &mut meta).is_ready().then_some(meta[0])
}

fn send(socket: &SimSocket, destination: SocketAddr, contents: &[u8]) {
    let transmit = Transmit { destination, ecn: None, contents, segment_size: None, src_ip: None };
    socket.try_send(&transmit).expect("a simulated socket is never full");
}
