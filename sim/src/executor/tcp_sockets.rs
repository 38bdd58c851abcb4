//! The TCP sockets of a simulated process.

use std::{
    fmt,
    future::poll_fn,
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use mosaik_driver::runtime::{
    Timer as _,
    tcp::{ConnectOptions, Connecting, Listener, SockRef, Stream, Tcp},
};

use super::{
    binding,
    packets::LOOPBACK_LATENCY,
    shared_state::{Kernel, State},
    tcp::{Backlog, Pipe, TcpFault},
    timer::SimTimer,
};
use crate::net::HostId;

/// The bytes that a pipe holds.
const BUFFER: usize = 1024 * 1024;
/// The maximum size of a segment. It is odd, so that records and packets are split anywhere.
const SEGMENT: usize = 30_011;
/// The maximum segment size on Ethernet.
const ETHERNET_MSS: u16 = 1_460;
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The delay before the first repetition of an unanswered attempt to connect. It doubles.
const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
/// The attempts after which connecting fails, as on Linux.
const SYN_ATTEMPTS: u32 = 7;

/// The TCP sockets of a host.
#[derive(Clone)]
pub(super) struct SimTcp {
    pub(super) kernel: Kernel,
    pub(super) host: HostId,
}

#[derive(Debug)]
struct SimListener {
    tcp: SimTcp,
    bound: SocketAddr,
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

    async fn sleep(&self, wait: Duration) {
        let mut timer = SimTimer::new(&self.kernel, self.host);
        self.arm(&mut timer, wait);
        poll_fn(|cx| timer.poll_fired(cx)).await;
    }

    /// Returns true if an attempt to connect to this address would succeed now.
    pub(super) fn can_connect(&self, addr: SocketAddr) -> bool {
        self.kernel.with(|state| {
            let target = state.tcp_target(self.host, addr);
            target.is_some_and(|host| {
                binding::receiver(&mut state.tcp.listeners, host, addr).is_some()
            })
        })
    }
}

impl Tcp for SimTcp {
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.kernel.with(|state| {
            let bound = state.local_addr(self.host, addr)?;
            binding::bind(&mut state.tcp.listeners, self.host, bound, Backlog::default())?;
            Ok(Box::new(SimListener { tcp: self.clone(), bound }) as _)
        })
    }

    fn connect(&self, addr: SocketAddr, options: ConnectOptions) -> Connecting {
        let this = self.clone();
        Box::pin(async move {
            if let Some(source) = options.source {
                this.kernel.with(|state| state.check_source(this.host, source.ip(), addr))?;
            }
            for attempt in 0..SYN_ATTEMPTS {
                if let Some((trip, end)) =
                    this.kernel.with(|state| state.connect(this.host, addr, options))
                {
                    let stream = end.map(|end| Box::new(this.stream(end)) as _);
                    this.sleep(trip).await;
                    return stream.ok_or_else(|| ErrorKind::ConnectionRefused.into());
                }
                this.sleep(SYN_RETRANSMISSION * (1 << attempt)).await;
            }
            Err(ErrorKind::TimedOut.into())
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
            let backlog = state.tcp.listeners.get_mut(&(self.tcp.host, self.bound))?;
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
            let backlog =
                state.tcp.listeners.remove(&(self.tcp.host, self.bound)).unwrap_or_default();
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
        self.tcp.kernel.with(|state| state.write(self.end, cx, bytes))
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
    /// Returns the host that responds to an attempt to connect, if any does.
    fn tcp_target(&self, from: HostId, to: SocketAddr) -> Option<HostId> {
        if to.ip().is_loopback() {
            return Some(from);
        }
        let target = HostId(self.hosts.iter().position(|host| host.addr.ip() == to.ip())?);
        let is_hidden = self.public_ip(target).is_some();
        let is_cut = self.net.cut_since(from, target).is_some();
        let is_filtered = self.tcp.has_firewall
            || target != from
                && self.tcp.open_ports.as_ref().is_some_and(|open| !open.contains(&to.port()));
        (!is_hidden && !is_cut && !is_filtered).then_some(target)
    }

    /// Returns the address of a host's NAT, if it was placed behind one.
    fn public_ip(&self, host: HostId) -> Option<IpAddr> {
        Some(self.packets.as_ref()?.placed.get(&host)?.as_ref()?.public)
    }

    fn tcp_latency(&mut self, (from, to): (HostId, HostId)) -> Duration {
        if from == to { LOOPBACK_LATENCY } else { self.net.flight(from, to) }
    }

    /// Fails as Linux does if a host cannot connect from this address.
    fn check_source(&self, host: HostId, source: IpAddr, to: SocketAddr) -> io::Result<()> {
        if source.is_ipv4() != to.is_ipv4() || source.is_loopback() && !to.ip().is_loopback() {
            Err(ErrorKind::InvalidInput.into())
        } else if !source.is_loopback() && source != self.hosts[host.0].addr.ip() {
            Err(ErrorKind::AddrNotAvailable.into())
        } else {
            Ok(())
        }
    }

    /// Returns the round-trip time and the dialling end, which is `None` if nobody listens. Returns
    /// `None` if there will be no response.
    fn connect(
        &mut self,
        from: HostId,
        to: SocketAddr,
        options: ConnectOptions,
    ) -> Option<(Duration, Option<u64>)> {
        let target = self.tcp_target(from, to)?;
        let ip = match to.ip().is_loopback() {
            true => options.source.unwrap_or(to).ip(),
            false => self.public_ip(from).unwrap_or_else(|| self.hosts[from.0].addr.ip()),
        };
        let source = SocketAddr::new(ip, self.ephemeral_port());
        let trip = 2 * self.tcp_latency((from, target));
        let end = 2 * self.number();
        let Some(backlog) = binding::receiver(&mut self.tcp.listeners, target, to) else {
            return Some((trip, None));
        };
        backlog.waiting.push_back((end + 1, source));
        self.wakes.extend(backlog.acceptor.take());
        let mss = options.max_segment.unwrap_or(ETHERNET_MSS);
        let pipes =
            [(end, Pipe::new((target, from), mss)), (end + 1, Pipe::new((from, target), mss))];
        self.tcp.pipes.extend(pipes);
        Some((trip, Some(end)))
    }

    fn write(&mut self, end: u64, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let own = self.tcp.pipes.get(&end).filter(|pipe| pipe.fault != Some(TcpFault::Reset));
        let own = own.ok_or(ErrorKind::ConnectionReset)?;
        let (peer, host) = own.path;
        if self.tcp.killed == Some(host) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let is_stalled = !own.is_working();
        let Some(pipe) = self.tcp.pipes.get_mut(&(end ^ 1)) else {
            if is_stalled {
                return Poll::Pending;
            }
            // Across a cut, the writer cannot learn that the other end has closed.
            let is_cut = self.net.cut_since(host, peer).is_some();
            return Poll::Ready(if is_cut {
                Ok(bytes.len())
            } else {
                Err(ErrorKind::BrokenPipe.into())
            });
        };
        let count = bytes.len().min(SEGMENT).min(BUFFER - pipe.bytes);
        if count == 0 {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        *self.tcp.sent.entry(host).or_default() += count as u64;
        self.send_segment(end ^ 1, Bytes::copy_from_slice(&bytes[..count]));
        Poll::Ready(Ok(count))
    }

    fn send_segment(&mut self, to: u64, segment: Bytes) {
        let Some(path) = self.tcp.pipes.get(&to).map(|pipe| pipe.path) else { return };
        let loss_ppm = self.net.options.loss_ppm;
        let is_lost = self.packets.as_mut().is_some_and(|packets| packets.rng.chance(loss_ppm));
        let delay = self.tcp_latency(path) + RETRANSMISSION * u32::from(is_lost);
        self.trace.bytes([to, segment.len() as u64].map(u64::to_le_bytes).as_flattened());
        let Some(pipe) = self.tcp.pipes.get_mut(&to) else { return };
        pipe.bytes += segment.len();
        let largest = segment.len().min(pipe.max_segment.into());
        let is_dropped = self.tcp.black_hole.is_some_and(|bytes| largest > bytes.into());
        pipe.is_stuck |= is_dropped && path.0 != path.1;
        if pipe.is_stuck {
            return;
        }
        pipe.segments.push_back((self.now + delay, segment));
        self.wakes.extend(pipe.reader.take());
    }

    fn read(&mut self, end: u64, cx: &Context<'_>, limit: usize) -> Poll<io::Result<Read>> {
        let tcp = &mut self.tcp;
        let pipe = tcp.pipes.get_mut(&end).filter(|pipe| pipe.fault != Some(TcpFault::Reset));
        let pipe = pipe.ok_or(ErrorKind::ConnectionReset)?;
        pipe.reader = Some(cx.waker().clone());
        let is_working = pipe.is_working();
        let Some((at, segment)) = pipe.segments.front_mut().filter(|_| is_working) else {
            return Poll::Pending;
        };
        if *at <= self.now && self.net.cut_since(pipe.path.0, pipe.path.1).is_some() {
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
        let writer = self.tcp.pipes.remove(&end).and_then(|pipe| pipe.writer);
        self.wakes.extend(writer);
        self.send_segment(end ^ 1, Bytes::new());
    }
}

impl fmt::Debug for SimTcp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SimTcp").field(&self.host).finish()
    }
}
