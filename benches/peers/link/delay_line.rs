//! A thread that forwards packets between two TUN devices through a [`Bottleneck`] per direction.
//! It replaces `tc netem`, which not every kernel has.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{self, Read as _, Write as _},
    mem,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    ptr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use super::{
    bottleneck::{Bottleneck, Shape},
    check,
};

/// The pause between two passes of a busy link. Waking for every packet would take CPU time from
/// the systems under test.
const TICK: Duration = Duration::from_micros(50);
/// The longest wait before the thread checks whether it should stop.
const IDLE: Duration = Duration::from_millis(20);
/// The most packets read from one device before due packets are delivered.
const BATCH: usize = 256;

/// A running delay line, which stops on drop.
pub(super) struct DelayLine {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl DelayLine {
    pub(super) fn start(devices: [File; 2], shape: Shape) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        Self { stop, thread: Some(thread::spawn(move || forward(&devices, shape, &stopped))) }
    }
}

impl Drop for DelayLine {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

/// Creates a non-blocking TUN device in the network namespace of the calling thread.
pub(super) fn open_tun(name: &str) -> io::Result<File> {
    let mut options = File::options();
    let tun = options.read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
    // SAFETY: all zeros is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { mem::zeroed() };
    request.ifr_name.iter_mut().zip(name.bytes()).for_each(|(to, byte)| *to = byte as libc::c_char);
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: `TUNSETIFF` takes a pointer to an `ifreq`, which outlives the call.
    check(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    Ok(tun)
}

fn forward(devices: &[File; 2], shape: Shape, stop: &AtomicBool) {
    let seeds = RandomState::new();
    let mut directions = [0, 1].map(|n| Bottleneck::new(shape, Instant::now(), seeds.hash_one(n)));
    let mut buffer = [0; 2048];
    while !stop.load(Relaxed) {
        let mut most = 0;
        for (from, direction) in directions.iter_mut().enumerate() {
            let (now, mut moved) = (Instant::now(), 0);
            while moved < BATCH
                && let Ok(length) = (&devices[from]).read(&mut buffer)
            {
                direction.push(now, &buffer[..length]);
                moved += 1;
            }
            direction.deliver(Instant::now(), |packet| {
                // Writing fails only while the device is down, which loses the packet.
                let _ = (&devices[1 - from]).write(packet);
                moved += 1;
            });
            most = most.max(moved);
        }
        match most {
            0 => wait(devices, directions.iter().filter_map(Bottleneck::deadline).min()),
            1..BATCH => thread::sleep(TICK),
            _ => {}
        }
    }
}

/// Waits until a device has a packet, or until `deadline`.
fn wait(devices: &[File; 2], deadline: Option<Instant>) {
    let time = deadline.map_or(IDLE, |at| at.saturating_duration_since(Instant::now()).min(IDLE));
    let timeout = libc::timespec { tv_sec: 0, tv_nsec: time.subsec_nanos().into() };
    let mut polled = devices.each_ref().map(|device| libc::pollfd {
        fd: device.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    });
    // SAFETY: the array has two elements, and it and the timeout outlive the call.
    unsafe { libc::ppoll(polled.as_mut_ptr(), 2, &raw const timeout, ptr::null()) };
}
