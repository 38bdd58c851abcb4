//! Windows on long and on slow paths, and the memory budget, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "windows/apps.rs"]
mod apps;
mod common;
#[path = "windows/net.rs"]
mod net;

use core::time::Duration;

use apps::{Reader, Sender, group};
use bytes::Bytes;
use mosaik_proto::{
    functions::{self, CallerConfig, Form, HandlerConfig, Terms},
    groups::{GroupConfig, Input},
    ids::{CallId, CallerId, ConsumerId, ProducerId, StreamId},
    limits::{self, TAIL_BYTES, WINDOW_BYTES},
    node::Event,
    raft::{Role, Term},
    streams::{ConsumerConfig, ProducerConfig},
    wire::CloseCode,
};
use net::{MIB, Net, Path, path};

/// The part of the default budget that a driver gives to the cores.
const BUDGET: u64 = limits::MEMORY_BUDGET / 4 * 3;
/// 1 Gbit/s in bytes per second.
const GIGABIT: u64 = 125_000_000;

fn stream(number: usize) -> StreamId {
    StreamId::hash(&number.to_be_bytes())
}

impl Net {
    /// Opens a paused producer on node 0.
    fn produce(&mut self, size: u64, configure: impl FnOnce(&mut ProducerConfig)) {
        let number = self.apps[0].producers.len();
        let mut config = ProducerConfig::new(stream(number));
        configure(&mut config);
        self.apps[0].producers.push(Sender::new(size));
        self.step(0, Event::OpenProducer { producer: ProducerId(number as u64), config });
        self.edit(0, |entry| _ = entry.streams().insert(stream(number)));
    }

    /// Opens a consumer on node 1.
    fn consume(&mut self, size: u64, config: ConsumerConfig) {
        let consumer = ConsumerId(self.apps[1].consumers.len() as u64);
        self.apps[1].consumers.push(Reader::new(size));
        self.step(1, Event::OpenConsumer { consumer, config });
    }

    /// Opens streams from node 0 to node 1, and starts their producers.
    fn saturate(&mut self, streams: usize, size: u64) {
        for _ in 0..streams {
            self.consume(size, ConsumerConfig::new(stream(self.apps[0].producers.len())));
            self.produce(size, |_| {});
        }
        self.start();
    }

    fn start(&mut self) {
        self.run_ms(1_000);
        self.apps[0].producers.iter_mut().for_each(|sender| sender.paused = false);
    }

    /// Runs for `millis`, and returns by how much per second `count` rose.
    fn rate(&mut self, millis: u64, count: impl Fn(&Self) -> u64) -> u64 {
        let before = count(self);
        self.run_ms(millis);
        (count(self) - before) * 1_000 / millis
    }

    fn taken(&self) -> u64 {
        self.apps[1].consumers.iter().map(|reader| reader.taken).sum()
    }

    fn assert_no_disconnects(&self) {
        let bad = [CloseCode::STREAM_TOO_SLOW, CloseCode::PROTOCOL_VIOLATION];
        assert!(!self.closed.iter().any(|code| bad.contains(code)), "{:?}", self.closed);
        assert!(self.apps.iter().all(|apps| apps.gaps == 0), "a gap was reported");
    }

    /// Serves a function on node 0, and opens a caller of it on node 1.
    fn serve(&mut self, caller: u64, form: Form) {
        let function = stream(caller as usize);
        let config = HandlerConfig { form, max_concurrent: 100, ..HandlerConfig::new(function) };
        let serve = functions::Request::Serve(config);
        self.step(0, Event::Functions(serve));
        self.edit(0, |entry| _ = entry.functions().insert(function));
        let open = functions::Request::OpenCaller(CallerId(caller), CallerConfig::new(function));
        self.step(1, Event::Functions(open));
        self.run_ms(1_000);
    }

    fn call(&mut self, (caller, call): (u64, u64), form: Form, argument: Bytes) {
        let terms = Terms { form, ..Terms::new(Duration::from_secs(60)) };
        let (call, caller) = (CallId(call), CallerId(caller));
        self.step(1, Event::Functions(functions::Request::Call { call, caller, argument, terms }));
    }

    fn join(&mut self, node: usize, command_size: u64, configure: impl FnOnce(&mut GroupConfig)) {
        let mut config = GroupConfig::new(group(), group());
        configure(&mut config);
        self.apps[node].commands = Sender::new(command_size);
        self.edit(node, |entry| _ = entry.groups().insert(group()));
        self.step(node, Event::Group { group: group(), input: Input::Join(Box::new(config)) });
    }

    /// Forms a group of three voters that node 0 leads.
    fn form_group(&mut self, command_size: u64) {
        self.join(0, command_size, |_| {});
        self.run_ms(8_000);
        (1..3).for_each(|node| self.join(node, command_size, |_| {}));
        self.run_ms(2_000);
        let (count, data) = (1, Bytes::from_static(b"\0\0"));
        self.apps[0].commands.offered.0 = 1;
        self.step(
            0,
            Event::Group { group: group(), input: Input::Execute { first: 0, count, data } },
        );
        self.run_ms(3_000);
        assert_eq!(self.apps[0].status.as_ref().unwrap().voters.len(), 3);
    }

    fn role(&self, node: usize) -> (Role, Term) {
        self.apps[node].status.as_ref().map(|status| (status.role, status.term)).unwrap()
    }
}

#[test]
fn win_03_one_stream_fills_a_long_path() {
    for (size, rtt) in [(1_024, 20), (1_024, 80), (65_536, 80), (32, 80), (65_536, 200)] {
        let mut net = Net::new(2, path(1_000, rtt), BUDGET);
        net.saturate(1, size);
        net.run_ms(7 * rtt);
        let (rate, payload) = (net.rate(400, Net::taken), GIGABIT * size / (size + 2));
        assert!(rate > payload / 100 * 95, "{size} B at {rtt} ms: {rate} B/s");
        net.assert_no_disconnects();
    }
}

#[test]
fn win_03_the_window_covers_retransmissions() {
    for (mbit, rtt, every) in [(1_000, 80, 5_000), (1_000, 80, 1_000), (100, 40, 100)] {
        let mut net = Net::new(2, Path { loss_every: Some(every), ..path(mbit, rtt) }, BUDGET);
        net.saturate(1, 65_536);
        net.run_ms(5_000);
        let rate = net.rate(2_000, Net::taken);
        assert!(rate > GIGABIT * mbit as u64 / 10_000 * 9, "1 in {every} lost: {rate} B/s");
    }
}

#[test]
fn win_03_windows_keep_their_size_on_short_paths_and_by_request() {
    for case in ["short path", "fixed", "explicit"] {
        let mut net = Net::new(2, path(10_000, if case == "short path" { 2 } else { 80 }), BUDGET);
        let mut config = ConsumerConfig::new(stream(0));
        match case {
            "fixed" => config.fixed_window = true,
            "explicit" => config.window_items -= 1,
            _ => {}
        }
        net.consume(65_536, config);
        net.produce(65_536, |_| {});
        net.start();
        net.run_ms(300);
        net.apps[1].consumers[0].speed = 0;
        net.run_ms(500);
        assert_eq!(net.apps[1].consumers[0].queued(), WINDOW_BYTES, "{case}");
    }
}

#[test]
fn win_04_an_idle_stream_returns_its_memory_and_grows_again() {
    let mut net = Net::new(2, path(1_000, 80), BUDGET);
    net.saturate(1, 65_536);
    for _ in 0..2 {
        net.apps[0].producers[0].paused = false;
        net.run_ms(1_000);
        assert!(net.nodes.iter().all(|node| node.memory_reserved() > 30 * MIB));
        net.apps[0].producers[0].paused = true;
        net.run_ms(7_000);
        assert!(net.nodes[0].memory_reserved() <= TAIL_BYTES + MIB);
        assert_eq!(net.nodes[1].memory_reserved(), WINDOW_BYTES);
    }
    net.assert_no_disconnects();
}

#[test]
fn win_04_a_consumer_that_slows_down_is_not_disconnected() {
    let mut net = Net::new(2, path(1_000, 80), BUDGET);
    net.saturate(1, 16_384);
    net.run_ms(1_000);
    net.apps[1].consumers[0].speed = 100;
    net.run_ms(10_000);
    let rate = net.rate(10_000, |net| net.apps[0].producers[0].offered.1);
    assert!(rate > 30_000, "the producer keeps sending while the queue drains: {rate} B/s");
    net.assert_no_disconnects();
}

#[test]
fn win_05_a_hundred_stalled_consumers_stay_within_the_budget() {
    // All at once or one after the other, of one producer or of a hundred.
    for (budget, producers, stagger) in
        [(24 * MIB, 1, 0), (24 * MIB, 100, 0), (24 * MIB, 100, 200), (BUDGET, 100, 0)]
    {
        let mut net = Net::new(2, path(1_000, 20), budget);
        (0..producers).for_each(|_| net.produce(16_384, |it| it.disconnect_lagging = false));
        (0..100).for_each(|at| net.consume(16_384, ConsumerConfig::new(stream(at % producers))));
        net.run_ms(1_000);
        for at in 0..100 {
            net.apps[0].producers[at % producers].paused = false;
            net.run_ms(if stagger == 0 && at == 99 { 500 } else { stagger });
            if stagger > 0 {
                net.apps[1].consumers[at].speed = 0;
            }
        }
        net.apps[1].consumers.iter_mut().for_each(|reader| reader.speed = 0);
        net.run_ms(3_000);
        let queued: u64 = net.apps[1].consumers.iter().map(Reader::queued).sum();
        let case =
            format!("{budget} B, {producers} producers, {stagger} ms: {queued} B, {:?}", net.peak);
        assert!(queued <= net.nodes[1].memory_reserved() && net.peak[1] <= budget, "{case}");
        assert!(net.peak[0] <= budget, "{case}");
        net.apps[1].consumers.iter_mut().for_each(|reader| reader.speed = u64::MAX);
        assert!(net.rate(500, Net::taken) > GIGABIT / 2, "{case}");
        net.assert_no_disconnects();
    }
}

#[test]
fn str_16_channels_on_a_full_link_hold_less_when_memory_is_short() {
    const STREAMS: u64 = 100;
    let mut net = Net::with_budgets(&[6 * MIB, BUDGET], path(1_000, 2));
    net.saturate(STREAMS as usize, 1_024);
    net.run_ms(500);
    let each = net.unsent(0) / STREAMS;
    assert!(each <= limits::DRAIN_REPORT + u64::from(limits::BATCH_BYTES), "{each} bytes");
    assert!(net.rate(200, Net::taken) > GIGABIT / 10 * 9);
    net.assert_no_disconnects();
}

#[test]
fn win_15_single_small_items_count_with_their_bookkeeping() {
    let budget = 6 * MIB;
    let mut net = Net::new(2, path(1_000, 2), budget);
    for at in 0..20 {
        net.produce(8, |_| {});
        net.apps[0].producers[at].offer_singly();
        net.consume(8, ConsumerConfig::new(stream(at)));
    }
    net.start();
    while net.apps[0].producers.iter().any(|producer| producer.offered.0 < 4_000) {
        net.run_ms(1);
    }
    // The payload is less than a megabyte.
    assert!((budget / 2..budget * 2).contains(&net.peak[0]), "{:?}", net.peak);
    net.assert_no_disconnects();
}

#[test]
fn win_05_idle_subscriptions_yield_to_a_busy_one() {
    let mut net = Net::new(2, path(1_000, 80), BUDGET);
    net.produce(2 * MIB, |_| {});
    (0..200).for_each(|_| net.consume(2 * MIB, ConsumerConfig::new(stream(0))));
    net.run_ms(500);
    net.saturate(1, 65_536);
    net.apps[0].producers[0].paused = true;
    net.run_ms(2_000);
    assert!(net.rate(300, Net::taken) > GIGABIT / 10 * 9);
    net.apps[0].producers[0].paused = false;
    net.run_ms(4_500);
    assert!(net.apps[1].consumers.iter().all(|reader| reader.taken > 0), "large items still pass");
    net.assert_no_disconnects();
}

#[test]
fn win_06_a_lost_link_causes_no_gap() {
    for fixed_tail in [false, true] {
        let mut net = Net::new(2, path(1_000, 80), BUDGET);
        net.consume(65_536, ConsumerConfig::new(stream(0)));
        net.produce(65_536, |config| config.fixed_tail = fixed_tail);
        net.start();
        net.run_ms(1_000);
        // A host holds items back while its producer has no consumer.
        net.apps[0].producers[0].paused = true;
        net.cut();
        net.run_ms(3_000);
        assert_eq!(net.taken(), net.apps[0].producers[0].offered.1, "fixed: {fixed_tail}");
        net.assert_no_disconnects();
        net.run_ms(10_000);
        assert!(net.nodes[0].memory_reserved() <= TAIL_BYTES + MIB);
    }
}

#[test]
fn win_07_a_fast_worker_prefetches_more_on_a_long_path() {
    let mut net = Net::new(2, path(1_000, 80), BUDGET);
    let consumer_group = Some("all".into());
    let window_items = limits::WORKER_JOBS;
    net.consume(
        256,
        ConsumerConfig { window_items, consumer_group, ..ConsumerConfig::new(stream(0)) },
    );
    net.produce(256, |_| {});
    net.start();
    net.run_ms(1_500);
    let rate = net.rate(400, |net| net.apps[1].jobs);
    assert!(rate > 30_000, "{rate} jobs/s");
    net.assert_no_disconnects();
}

#[test]
fn str_08_slow_links_disconnect_nobody() {
    for (mbit, size) in [(20, 1_024), (20, MIB), (2, 65_536), (2, MIB)] {
        let mut net = Net::new(2, path(mbit, 20), BUDGET);
        net.saturate(8, size);
        net.run_ms(40_000);
        let share = mbit as u64 * 125_000 * 40 / 8;
        assert!(net.apps[1].consumers.iter().all(|reader| reader.taken + size > share / 10 * 9));
        net.assert_no_disconnects();
    }
}

#[test]
fn win_08_a_call_stream_fills_a_long_path() {
    let (mut net, form) =
        (Net::new(2, path(1_000, 80), BUDGET), Form { fed: false, streamed: true });
    net.serve(1, form);
    net.call((1, 1), form, "all".into());
    net.run_ms(1_000);
    let rate = net.rate(400, |net| net.apps[1].streamed);
    assert!(rate > GIGABIT / 10 * 9, "{rate} B/s");
    let ahead = net.apps[0].flows.values().sum::<u64>() - net.apps[1].streamed;
    assert!(
        ahead < GIGABIT / 25 + MIB,
        "{ahead} B: the sender queues little beyond what is in flight"
    );
    net.step(1, Event::Functions(functions::Request::GiveUp(CallId(1))));
    assert_eq!(net.nodes[1].memory_reserved(), 0);
}

#[test]
fn win_09_a_snapshot_transfer_fills_a_long_path() {
    let mut net = Net::new(2, path(1_000, 80), BUDGET);
    net.apps[0].snapshot.0 = 200 * MIB;
    net.join(0, MIB, |it| (it.snapshots, it.snapshot_after, it.log_tail) = (true, 1_000, 0));
    net.run_ms(8_000);
    let (count, data) = apps::batch(MIB);
    net.step(0, Event::Group { group: group(), input: Input::Execute { first: 0, count, data } });
    net.join(1, MIB, |it| it.snapshots = true);
    net.run_ms(7_000);
    let took = net.apps[1].installed.unwrap().since(net.apps[1].fetch_began.unwrap());
    assert!(took.as_millis() < 2_200, "{took:?}");
    assert_eq!(net.nodes[1].memory_reserved(), 0);
}

#[test]
fn win_10_a_small_call_does_not_wait_for_large_ones() {
    let mut net = Net::new(2, path(20, 20), BUDGET);
    net.serve(1, Form::PLAIN);
    (1..=30).for_each(|call| net.call((1, call), Form::PLAIN, vec![0; MIB as usize].into()));
    for call in 31..60 {
        let start = net.now;
        net.call((1, call), Form::PLAIN, Bytes::new());
        net.run_ms(107);
        let took = net.apps[1].answered.pop().unwrap().since(start);
        assert!(took.as_millis() < 50, "{took:?}");
    }
}

#[test]
fn win_11_commits_fill_a_long_path() {
    for writer in [0, 1] {
        let mut net = Net::new(3, path(1_000, 80), BUDGET);
        net.form_group(65_536);
        net.apps[writer].commands.paused = false;
        net.run_ms(1_000);
        let rate = net.rate(640, |net| net.apps[writer].committed) * 65_536;
        assert!(rate > GIGABIT / 10 * 9, "from node {writer}: {rate} B/s");
    }
}

#[test]
fn win_12_a_group_on_a_full_link_keeps_its_leader_and_serves_reads() {
    for (mbit, read_ms) in [(20, 500), (2, 5_000)] {
        let mut net = Net::new(3, path(mbit, 20), BUDGET);
        net.form_group(1_024);
        let roles = [0, 1, 2].map(|node| net.role(node));
        net.saturate(8, 16_384);
        net.apps[0].commands.paused = false;
        net.run_ms(20_000);
        if mbit == 20 {
            // A read needs a heartbeat round, which queues behind the appends.
            net.step(0, Event::Group { group: group(), input: Input::Read(1) });
        }
        net.run_ms(read_ms);
        assert!(mbit != 20 || net.apps[0].read_at.is_some());
        assert_eq!([0, 1, 2].map(|node| net.role(node)), roles);
        assert!(net.apps[0].committed > 1_000);
        net.assert_no_disconnects();
    }
}
