//! The TCP sockets of a simulated process.

use std::{
    fmt,
    future::{pending, poll_fn},
    io::{self, ErrorKind},
    net::SocketAddr,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use mosaik_driver::runtime::{
    Timer as _,
    tcp::{Connecting, Listener, SockRef, Stream, Tcp},
};

use super::{
    shared_state::{Kernel, State},
    tcp::{Backlog, Pipe, TcpFault, TcpNet},
    timer::SimTimer,
};
use crate::net::HostId;

/// The bytes that a pipe holds.
const BUFFER: usize = 1024 * 1024;
/// The maximum size of a segment. It is odd, so that records and packets are split anywhere.
const SEGMENT: usize = 30_011;
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// The TCP sockets of a host.
#[derive(Clone)]
pub(super) struct SimTcp {
    pub(super) kernel: Kernel,
    pub(super) host: HostId,
}

#[derive(Debug)]
struct SimListener {
    tcp: SimTcp,
    /// The address that was bound, and the host's address with that port.
    bound: SocketAddr,
    addr: SocketAddr,
}

struct SimStream {
    tcp: SimTcp,
    end: u64,
    timer: SimTimer,
}

impl SimTcp {
    fn stream(&self, end: u64) -> SimStream {
        SimStream { tcp: self.clone(), end, timer: SimTimer::new(&self.kernel, self.host) }
    }

    fn arm(&self, timer: &mut SimTimer, wait: Duration) {
        timer.arm(Some(self.kernel.read_clock(self.host).mono + wait));
    }
}

impl Tcp for SimTcp {
    fn listen(&self, mut bound: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.kernel.with(|state| {
            if bound.port() == 0 {
                bound.set_port(state.ephemeral_port());
            }
            let addr = SocketAddr::new(state.hosts[self.host.0].addr.ip(), bound.port());
            if state.tcp().listeners.contains_key(&addr) {
                return Err(ErrorKind::AddrInUse.into());
            }
            state.tcp().listeners.insert(addr, Backlog::default());
            Ok(Box::new(SimListener { tcp: self.clone(), bound, addr }) as _)
        })
    }

    fn connect(&self, addr: SocketAddr) -> Connecting {
        let this = self.clone();
        Box::pin(async move {
            let Some((trip, end)) = this.kernel.with(|state| state.connect(this.host, addr)) else {
                return pending().await;
            };
            let stream = end.map(|end| this.stream(end));
            let mut timer = SimTimer::new(&this.kernel, this.host);
            this.arm(&mut timer, trip);
            poll_fn(|cx| timer.poll_fired(cx)).await;
            stream.map(|it| Box::new(it) as _).ok_or_else(|| ErrorKind::ConnectionRefused.into())
        })
    }
}

impl Listener for SimListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.bound)
    }

    fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        let next = self.tcp.kernel.with(|state| {
            let backlog = state.tcp().listeners.get_mut(&self.addr)?;
            backlog.acceptor = Some(cx.waker().clone());
            backlog.waiting.pop_front()
        });
        next.map_or(Poll::Pending, |(end, from)| {
            Ok((Box::new(self.tcp.stream(end)) as _, from)).into()
        })
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        self.tcp.kernel.with(|state| {
            let backlog = state.tcp().listeners.remove(&self.addr).unwrap_or_default();
            backlog.waiting.iter().for_each(|(end, _)| state.close(*end));
        });
    }
}

impl Stream for SimStream {
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        limit: usize,
    ) -> Poll<io::Result<usize>> {
        loop {
            match ready!(self.tcp.kernel.with(|state| state.read(self.end, cx, limit)))? {
                Read::Bytes(bytes) => {
                    buffer.extend_from_slice(&bytes);
                    return Poll::Ready(Ok(bytes.len()));
                }
                Read::After(wait) => self.tcp.arm(&mut self.timer, wait),
            }
            ready!(self.timer.poll_fired(cx));
        }
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.tcp.kernel.with(|state| {
            let is_stalled = match state.tcp().pipes.get(&self.end).and_then(|pipe| pipe.fault) {
                Some(TcpFault::Reset) => {
                    return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
                }
                fault => fault == Some(TcpFault::Stall),
            };
            let Some(pipe) = state.tcp().pipes.get_mut(&(self.end ^ 1)) else {
                return if is_stalled {
                    Poll::Pending
                } else {
                    Err(ErrorKind::BrokenPipe.into()).into()
                };
            };
            let count = bytes.len().min(SEGMENT).min(BUFFER - pipe.bytes);
            if count == 0 {
                pipe.writer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            state.send_segment(self.end ^ 1, Bytes::copy_from_slice(&bytes[..count]));
            Poll::Ready(Ok(count))
        })
    }

    fn socket(&self) -> Option<SockRef<'_>> {
        None
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        self.tcp.kernel.with(|state| state.close(self.end));
    }
}

/// What an end of a connection can read.
enum Read {
    Bytes(Bytes),
    /// The next segment arrives after this time.
    After(Duration),
}

impl State {
    fn tcp(&mut self) -> &mut TcpNet {
        self.tcp.get_or_insert_default()
    }

    fn ephemeral_port(&mut self) -> u16 {
        (32_768 + self.number() % 30_000) as u16
    }

    /// Returns the round-trip time and the dialling end, which is `None` if nobody listens. Returns
    /// `None` if there will be no response.
    fn connect(&mut self, from: HostId, to: SocketAddr) -> Option<(Duration, Option<u64>)> {
        let target = HostId(self.hosts.iter().position(|host| host.addr.ip() == to.ip())?);
        let nat = |host| Some(self.packets.as_ref()?.placed.get(&host)?.as_ref()?.public);
        let (source, is_hidden) = (nat(from), nat(target).is_some());
        if is_hidden || self.net.is_cut(from, target) || self.tcp().has_firewall {
            return None;
        }
        let own = self.hosts[from.0].addr.ip();
        let source = (source.unwrap_or(own), self.ephemeral_port());
        let (trip, end) = (2 * self.net.flight(from, target), 2 * self.number());
        let Some(backlog) = self.tcp().listeners.get_mut(&to) else { return Some((trip, None)) };
        backlog.waiting.push_back((end + 1, source.into()));
        let acceptor = backlog.acceptor.take();
        self.wakes.extend(acceptor);
        let pipes = [(end, Pipe::new((target, from))), (end + 1, Pipe::new((from, target)))];
        self.tcp().pipes.extend(pipes);
        Some((trip, Some(end)))
    }

    fn send_segment(&mut self, to: u64, segment: Bytes) {
        let Some(pipe) = self.tcp.as_mut().and_then(|tcp| tcp.pipes.get_mut(&to)) else { return };
        let loss_ppm = self.net.options.loss_ppm;
        let is_lost = self.packets.as_mut().is_some_and(|packets| packets.rng.chance(loss_ppm));
        let delay = self.net.flight(pipe.path.0, pipe.path.1) + RETRANSMISSION * u32::from(is_lost);
        self.trace.bytes(&[to, segment.len() as u64].map(u64::to_le_bytes).concat());
        pipe.bytes += segment.len();
        pipe.segments.push_back((self.now + delay, segment));
        self.wakes.extend(pipe.reader.take());
    }

    fn read(&mut self, end: u64, cx: &Context<'_>, limit: usize) -> Poll<io::Result<Read>> {
        let tcp = self.tcp.get_or_insert_default();
        let pipe = tcp.pipes.get_mut(&end).filter(|pipe| pipe.fault != Some(TcpFault::Reset));
        let pipe = pipe.ok_or(ErrorKind::ConnectionReset)?;
        pipe.reader = Some(cx.waker().clone());
        let is_working = pipe.is_working();
        let Some((at, segment)) = pipe.segments.front_mut().filter(|_| is_working) else {
            return Poll::Pending;
        };
        if *at <= self.now && self.net.is_cut(pipe.path.0, pipe.path.1) {
            *at = self.now + RETRANSMISSION;
        }
        if *at > self.now {
            return Poll::Ready(Ok(Read::After(at.since(self.now))));
        }
        let mut bytes = segment.split_to(segment.len().min(limit)).to_vec();
        pipe.segments.pop_front_if(|(_, rest)| rest.is_empty() && !bytes.is_empty());
        if let Some(last) = bytes.last_mut() {
            *last ^= u8::from(pipe.fault.take().is_some());
        }
        pipe.bytes -= bytes.len();
        tcp.delivered += bytes.len() as u64;
        self.wakes.extend(pipe.writer.take());
        Poll::Ready(Ok(Read::Bytes(bytes.into())))
    }

    fn close(&mut self, end: u64) {
        let writer = self.tcp().pipes.remove(&end).and_then(|pipe| pipe.writer);
        self.wakes.extend(writer);
        self.send_segment(end ^ 1, Bytes::new());
    }
}

impl fmt::Debug for SimTcp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SimTcp").field(&self.host).finish()
    }
}
