//! The baseline of `mosaik bench`: one TCP connection without encryption or framing.
//!
//! The client first sends 8 bytes: the number of milliseconds for which the server should count
//! bytes, or 0 for echo mode. After that time the server responds with the rate that it measured.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream, ToSocketAddrs},
    thread,
    time::{Duration, Instant},
};

use super::{MAX_DURATION, PING_BYTES, RESPONSE_TIMEOUT};

/// The buffer size of each read and write in the throughput test.
const CHUNK: usize = 128 * 1_024;

/// Serves clients one at a time, forever.
pub(super) fn serve(listener: &TcpListener) {
    for client in listener.incoming().flatten() {
        // Errors are expected: the client ends every measurement by closing the connection.
        let _ = prepared(client).and_then(answer);
    }
}

fn answer(mut client: TcpStream) -> io::Result<()> {
    let time = Duration::from_millis(read_number(&client)?).min(MAX_DURATION);
    let (begun, mut buffer) = (Instant::now(), vec![0; CHUNK]);
    let mut counted = (!time.is_zero()).then_some(0);
    while begun.elapsed() < MAX_DURATION + RESPONSE_TIMEOUT {
        let read @ 1.. = client.read(&mut buffer)? else { break };
        if time.is_zero() {
            client.write_all(&buffer[..read])?;
        }
        counted = counted.map(|bytes| bytes + read as u64);
        if let Some(bytes) = counted.take_if(|_| begun.elapsed() >= time) {
            let rate = bytes as f64 / begun.elapsed().as_secs_f64();
            client.write_all(&(rate as u64).to_be_bytes())?;
        }
    }
    Ok(())
}

/// Sends sequential echo requests for `time` and returns the latency of each.
pub(super) fn round_trips(host: &str, time: Duration) -> io::Result<Vec<Duration>> {
    let mut server = connect(host, Duration::ZERO)?;
    let (begun, mut times, mut ping) = (Instant::now(), Vec::new(), [0; PING_BYTES]);
    while begun.elapsed() < time {
        let asked = Instant::now();
        server.write_all(&ping)?;
        server.read_exact(&mut ping)?;
        times.push(asked.elapsed());
    }
    Ok(times)
}

/// Measures the bytes per second that the server receives.
pub(super) fn bulk(host: &str, time: Duration) -> io::Result<f64> {
    let (server, chunk) = (connect(host, time)?, vec![0; CHUNK]);
    server.set_read_timeout(Some(time + RESPONSE_TIMEOUT))?;
    thread::scope(|scope| {
        scope.spawn(|| while (&server).write_all(&chunk).is_ok() {});
        let rate = read_number(&server);
        server.shutdown(Shutdown::Both)?;
        Ok(rate? as f64)
    })
}

fn connect(host: &str, count_for: Duration) -> io::Result<TcpStream> {
    let nowhere = Err(io::ErrorKind::AddrNotAvailable.into());
    let attempt = |before: io::Result<_>, addr| {
        before.or_else(|_| TcpStream::connect_timeout(&addr, RESPONSE_TIMEOUT))
    };
    let mut server = prepared(host.to_socket_addrs()?.fold(nowhere, attempt)?)?;
    server.write_all(&(count_for.as_millis() as u64).to_be_bytes())?;
    Ok(server)
}

fn prepared(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(stream)
}

fn read_number(mut stream: &TcpStream) -> io::Result<u64> {
    let mut number = [0; 8];
    stream.read_exact(&mut number)?;
    Ok(u64::from_be_bytes(number))
}
