//! WIN-14: two loops with a fixed tick, on a link whose rate is given in packets per tick.

use std::{collections::VecDeque, net::SocketAddr, thread, time::Duration};

use mosaik::{
    Bytes, Wait,
    collections::Map,
    driver::book::Books,
    embed::{Driver, Network, Threads},
};

const TICK: Duration = Duration::from_millis(16);
/// The approximate payload of a packet.
const PACKET_BYTES: usize = 1_150;
const ITEM_BYTES: usize = 1_000_000;

/// One direction of the link.
#[derive(Clone, Default)]
struct Bottleneck {
    rate: usize,
    buffer: usize,
    queue: VecDeque<Bytes>,
    delivered: usize,
    dropped: usize,
}

struct Loops {
    drivers: [Driver; 2],
    networks: [Network; 2],
    links: [Bottleneck; 2],
    tick: Duration,
    runs_per_tick: usize,
}

/// No socket has these addresses.
fn addr(side: usize) -> SocketAddr {
    ([127, 0, 0, 1], side as u16 + 1).into()
}

impl Loops {
    fn new(rate: usize, buffer: usize) -> Self {
        let drivers = [0, 1].map(|side| Driver::new(addr(side), Threads::None));
        let books = Books::isolated();
        let networks = drivers.each_ref().map(|driver| {
            let builder = driver.builder("ticks").with_books(books.clone()).with_founders(2);
            builder.build().wait().expect("a node")
        });
        let link = Bottleneck { rate, buffer, ..Bottleneck::default() };
        Self { drivers, networks, links: [link.clone(), link], tick: TICK, runs_per_tick: 1 }
    }

    fn tick(&mut self) {
        for (side, link) in self.links.iter_mut().enumerate() {
            for _ in 0..self.runs_per_tick {
                self.drivers[side].run(Duration::MAX);
            }
            while let Some(packet) = self.drivers[side].poll_transmit() {
                link.queue.push_back(packet.data);
            }
            link.dropped += link.queue.len().saturating_sub(link.buffer);
            link.queue.truncate(link.buffer);
            for packet in link.queue.drain(..link.rate.min(link.queue.len())) {
                link.delivered += 1;
                self.drivers[1 - side].receive(addr(side), &packet);
            }
        }
        thread::sleep(self.tick);
    }

    /// Runs a future in the first loop, and returns the ticks that it takes.
    fn ticks_for(&mut self, future: impl Future<Output: Send> + Send + 'static) -> usize {
        let mut task = self.drivers[0].spawn(future);
        let ticks = (1..2_000).find(|_| {
            self.tick();
            task.try_take().is_some()
        });
        ticks.expect("the future resolves")
    }

    /// Returns the ticks in which a new stream delivers this many items.
    fn stream(&mut self, items: usize) -> usize {
        let producer = self.networks[0].streams().produce::<Bytes>();
        let mut consumer = self.networks[1].streams().consume::<Bytes>();
        self.ticks_for(producer.when().subscribed());
        self.drivers[0].spawn(async move {
            for _ in 0..items {
                producer.send(item()).await.expect("sent");
            }
            producer.flush().await.expect("delivered");
        });
        self.ticks_for(async move {
            for _ in 0..items {
                consumer.next().await.expect("an item");
            }
        })
    }
}

fn item() -> Bytes {
    vec![7; ITEM_BYTES].into()
}

/// At ten packets per tick, each item would take 87 ticks.
#[test]
fn streams_calls_and_writes_use_a_wide_link() {
    let mut loops = Loops::new(1_000, 1_000);
    let streamed = loops.stream(4);

    let handler = loops.networks[1].functions().handler().with_function_id("ignore");
    let _handler = handler.serve(|_: Bytes, _| async { Ok::<_, ()>(()) }).unwrap();
    let caller =
        loops.networks[0].functions().caller::<Bytes, (), ()>().with_function_id("ignore").build();
    loops.ticks_for(caller.when().online());
    let called = loops.ticks_for(async move { caller.call(item()).await.unwrap() });

    let maps = loops.networks.each_ref().map(|network| Map::<u8, Bytes>::new(network, "map"));
    loops.ticks_for(maps[0].when().online());
    let write = maps[0].insert(0, item());
    let written = loops.ticks_for(async move { write.await.unwrap() });
    assert!(streamed < 60 && called < 30 && written < 50, "{streamed}, {called}, {written} ticks");
}

/// Games run the node before their logic to get the input, and after it to send the output.
#[test]
fn a_loop_that_runs_twice_per_tick_uses_a_wide_link() {
    let mut loops = Loops::new(1_000, 1_000);
    // The second run sometimes finds an acknowledgement, so the path is known to be short.
    loops.tick = Duration::from_millis(1);
    let peer = loops.networks[1].local().addr();
    let synced = loops.networks[0].discovery().sync_with(peer);
    loops.ticks_for(async move { synced.await.unwrap() });
    loops.tick = TICK;
    loops.runs_per_tick = 2;
    let ticks = loops.stream(4);
    assert!(ticks < 60, "{ticks} ticks");
}

#[track_caller]
fn assert_fills_without_flooding(rate: usize, buffer: usize, items: usize) {
    let mut loops = Loops::new(rate, buffer);
    let ticks = loops.stream(items);
    let least = items * ITEM_BYTES / PACKET_BYTES / rate;
    let Bottleneck { delivered, dropped, .. } = loops.links[0];
    assert!(ticks < 2 * least, "{ticks} ticks instead of {least}");
    assert!(dropped < delivered / 3, "{dropped} packets were dropped, and {delivered} delivered");
}

#[test]
fn a_narrow_link_is_filled_and_not_flooded() {
    assert_fills_without_flooding(30, 120, 2);
}

/// Linux's default receive buffer holds 92 packets.
#[test]
fn the_socket_buffer_of_another_loop_is_filled_and_not_flooded() {
    assert_fills_without_flooding(92, 92, 6);
}
