//! A bottleneck link with a tail-drop queue, and senders that always have data.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::time::Duration;

use crate::{
    congestion::{
        Ack, Controller,
        cubic::{self, Cubic},
    },
    rng::Rng,
    time::Instant,
};

const MTU: u64 = 1_500;
/// The simulation's time step, in which senders handle acknowledgements as one batch.
const STEP: Duration = Duration::from_micros(250);

/// The congestion control of a flow.
enum Sender {
    Adaptive(Box<Controller>),
    /// Standard CUBIC, which takes every loss for congestion.
    Cubic {
        window: u64,
        curve: Cubic,
        reduced_at: Option<Instant>,
    },
}

struct Packet {
    sent: Instant,
    /// When the sender learns of its delivery or loss.
    feedback: Instant,
    lost: bool,
}

pub(super) struct Flow {
    sender: Sender,
    in_flight: VecDeque<Packet>,
    rtt: Duration,
    /// Bytes that pacing allows the flow to send.
    tokens: u64,
    delivered: u64,
}

pub(super) struct Link {
    now: Instant,
    pub(super) mbit: u64,
    pub(super) rtt: Duration,
    /// Random losses per million packets.
    pub(super) loss: u32,
    /// The longest that a packet waits in the queue; later ones are dropped.
    pub(super) buffer: Duration,
    /// The longest time for which a host does not run. Each host is paused for about a fifth of
    /// the time.
    pub(super) pause: Duration,
    /// When the sending and the receiving host resume.
    resumes: [Instant; 2],
    busy_until: Instant,
    flows: Vec<Flow>,
    rng: Rng,
}

/// The result of [`Link::run`].
#[derive(Debug)]
pub(super) struct Outcome {
    /// Each flow's share of the link's capacity.
    pub(super) shares: Vec<f64>,
    /// The 99th percentile of the round-trip time, relative to the idle one.
    pub(super) delay: f64,
    /// The share of packets that the queue dropped.
    pub(super) dropped: f64,
}

impl Link {
    /// Creates a link whose queue holds one round trip.
    pub(super) fn new(mbit: u64, rtt_ms: u64, loss: u32) -> Self {
        let (now, rtt) = (Instant::ZERO, Duration::from_millis(rtt_ms));
        let (flows, rng) = (Vec::new(), Rng::new([7; 32]));
        let (pause, resumes) = (Duration::ZERO, [now; 2]);
        Self { now, mbit, rtt, loss, buffer: rtt, pause, resumes, busy_until: now, flows, rng }
    }

    pub(super) fn with_seed(self, seed: u8) -> Self {
        Self { rng: Rng::new([seed; 32]), ..self }
    }

    pub(super) fn add_adaptive(&mut self) {
        self.add(Sender::Adaptive(Box::new(Controller::new(self.now, MTU as u16))));
    }

    pub(super) fn add_cubic(&mut self) {
        self.add(Sender::Cubic { window: 10 * MTU, curve: Cubic::default(), reduced_at: None });
    }

    pub(super) fn remove_last(&mut self) {
        self.flows.pop();
    }

    fn add(&mut self, sender: Sender) {
        let in_flight = VecDeque::new();
        self.flows.push(Flow { sender, in_flight, rtt: self.rtt, tokens: 0, delivered: 0 });
    }

    pub(super) fn run(&mut self, seconds: f64) -> Outcome {
        let end = self.now + Duration::from_secs_f64(seconds);
        let (mut delays, mut sent, mut dropped) = (Vec::new(), 0, 0);
        let mut flows = core::mem::take(&mut self.flows);
        while self.now < end {
            self.now = self.now + STEP;
            delays.push(self.busy_until.since(self.now));
            let [sender_runs, receiver_runs] = [0, 1].map(|host| self.runs(host));
            if !sender_runs {
                continue;
            }
            let first = self.rng.below(flows.len() as u64) as usize;
            let (back, front) = flows.split_at_mut(first);
            for flow in front.iter_mut().chain(back) {
                if receiver_runs {
                    flow.take_feedback(self.now);
                }
                flow.pace();
                while flow.may_send() {
                    sent += 1;
                    dropped += u32::from(self.transmit(flow));
                }
            }
        }
        let capacity = self.mbit as f64 * 125_000.0 * seconds;
        let share = |flow: &mut Flow| core::mem::take(&mut flow.delivered) as f64 / capacity;
        let shares = flows.iter_mut().map(share).collect();
        self.flows = flows;
        delays.sort_unstable();
        let delay = 1.0 + delays[delays.len() * 99 / 100].as_secs_f64() / self.rtt.as_secs_f64();
        Outcome { shares, delay, dropped: f64::from(dropped) / f64::from(sent) }
    }

    /// Returns true if `host` runs in this step. Most pauses are short.
    fn runs(&mut self, host: usize) -> bool {
        let steps = (self.pause.as_micros() / STEP.as_micros()) as u64;
        if steps > 0 && self.now >= self.resumes[host] && self.rng.below(steps) == 0 {
            let longest = self.rng.below(steps) + 1;
            self.resumes[host] = self.now + STEP * self.rng.below(longest) as u32;
        }
        self.now >= self.resumes[host]
    }

    /// Sends one packet. Returns true if the queue dropped it.
    fn transmit(&mut self, flow: &mut Flow) -> bool {
        let full = self.busy_until.since(self.now) > self.buffer;
        let lost = full || self.rng.chance(self.loss);
        self.busy_until = self.busy_until.max(self.now);
        if !lost {
            self.busy_until = self.busy_until + Duration::from_nanos(MTU * 8_000 / self.mbit);
        }
        let feedback = self.busy_until + self.rtt;
        flow.in_flight.push_back(Packet { sent: self.now, feedback, lost });
        full
    }
}

impl Flow {
    fn window(&self) -> u64 {
        match &self.sender {
            Sender::Adaptive(controller) => controller.window(),
            Sender::Cubic { window, .. } => *window,
        }
    }

    fn may_send(&mut self) -> bool {
        let allowed =
            self.tokens >= MTU && (self.in_flight.len() as u64 + 1) * MTU <= self.window();
        self.tokens -= if allowed { MTU } else { 0 };
        allowed
    }

    fn take_feedback(&mut self, now: Instant) {
        let (mut acked, mut lost) = (None, None);
        while let Some(packet) = self.in_flight.pop_front_if(|packet| packet.feedback <= now) {
            let total = if packet.lost { &mut lost } else { &mut acked };
            let (oldest, _, bytes) = total.unwrap_or((packet.sent, packet.sent, 0));
            *total = Some((oldest, packet.sent, bytes + MTU));
        }
        if let Some((oldest, newest, bytes)) = acked {
            self.delivered += bytes;
            self.rtt = (self.rtt * 7 + now.since(newest)) / 8;
            let in_flight = self.in_flight.len() as u64 * MTU;
            self.on_ack(now, Ack { oldest, newest, bytes, in_flight });
        }
        if let Some((_, sent, bytes)) = lost {
            self.on_loss(now, sent, bytes);
        }
    }

    /// Paces as quinn does: 1.25 windows per round trip, in bursts of up to 2 ms.
    fn pace(&mut self) {
        let step = self.window() * 5 / 4 * STEP.as_micros() as u64 / self.rtt.as_micros() as u64;
        self.tokens = (self.tokens + step).min((step * 8).max(10 * MTU));
    }

    fn on_ack(&mut self, now: Instant, ack: Ack) {
        let bytes = ack.bytes;
        match &mut self.sender {
            Sender::Adaptive(controller) => controller.on_ack(now, ack),
            Sender::Cubic { window, reduced_at: None, .. } => *window += bytes,
            Sender::Cubic { window, curve, .. } => {
                *window += curve.growth(now, *window, bytes, MTU)
            }
        }
    }

    fn on_loss(&mut self, now: Instant, sent: Instant, bytes: u64) {
        match &mut self.sender {
            Sender::Adaptive(controller) => controller.on_loss(now, sent, bytes),
            Sender::Cubic { window, curve, reduced_at } if Some(sent) > *reduced_at => {
                let reduced = cubic::reduced(*window).max(2 * MTU);
                *curve = Cubic::after_loss(now, *window, reduced, MTU);
                (*window, *reduced_at) = (reduced, Some(now));
            }
            Sender::Cubic { .. } => {}
        }
    }
}
