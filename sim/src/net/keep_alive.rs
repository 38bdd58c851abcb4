//! Keep-alives. Those of healthy links are only counted. An end that receives nothing runs the
//! transport's schedule.

use std::time::Duration;

use mosaik_proto::{
    ids::LinkId,
    links::{DownReason, KeepAlive, KeepAliveAction, KeepAliveTimer},
    node::Event,
    time::Instant,
};

use super::{
    End, HostId, LinkKey, Net, Packet,
    link::Link,
    path::{ACK_COST, PACKET_COST},
};

/// The share of each end in a ping and its acknowledgement. The ends take turns.
const PING_COST: u64 = (PACKET_COST + ACK_COST) / 2;

impl Net {
    /// Returns all bytes that a host has sent until `now`, including keep-alives.
    pub(crate) fn wire_bytes(&self, now: Instant, host: HostId) -> u64 {
        let open: u32 =
            self.by_link_of(host).map(|(key, _)| self.pings(now, &self.links[&key])).sum();
        let host = &self.hosts[host.0];
        host.traffic.wire + (host.pings + u64::from(open)) * PING_COST
    }

    pub(crate) fn set_keep_alive(
        &mut self,
        now: Instant,
        host: HostId,
        id: LinkId,
        mode: KeepAlive,
    ) {
        let Some(&(key, end)) = self.by_link.get(&(host, id)) else { return };
        self.count_pings(now, key);
        let Some(this) = self.links.get_mut(&key).map(|link| &mut link.ends[end]) else { return };
        this.keep_alive = mode;
        this.timer.iter_mut().for_each(|timer| timer.set_mode(mode));
        self.arm_keep_alive(now, key, end);
    }

    /// Records that an end sends data, which makes pings unnecessary for a while.
    pub(super) fn note_activity(&mut self, now: Instant, key: LinkKey, end: End) {
        self.count_pings(now, key);
        let Some(link) = self.links.get_mut(&key) else { return };
        match &mut link.ends[end].timer {
            Some(timer) => timer.on_written(now),
            None => link.active = now,
        }
        self.arm_keep_alive(now, key, end);
    }

    /// Charges both ends for the pings since the link was last active.
    pub(super) fn count_pings(&mut self, now: Instant, key: LinkKey) {
        let Some(link) = self.links.get(&key) else { return };
        let (pings, interval) = (self.pings(now, link), self.ping_interval(link));
        let Some(link) = self.links.get_mut(&key) else { return };
        link.active = link.active + interval * pings;
        link.ends.iter().for_each(|end| self.hosts[end.process.host.0].pings += u64::from(pings));
    }

    /// Starts the schedule of an end that has stopped receiving packets.
    pub(super) fn start_keep_alive(&mut self, now: Instant, key: LinkKey, end: End) {
        let Some(link) = self.links.get_mut(&key) else { return };
        let mut timer = KeepAliveTimer::new(link.active);
        timer.set_mode(link.ends[end].keep_alive);
        link.ends[end].timer = Some(timer);
        self.arm_keep_alive(now, key, end);
    }

    /// Ends the schedule of an end that receives packets again.
    pub(super) fn stop_keep_alive(&mut self, now: Instant, key: LinkKey, end: End) {
        let Some(link) = self.links.get_mut(&key) else { return };
        link.active = now;
        if link.ends[end].timer.take().is_some_and(|mut timer| timer.on_received(now)) {
            self.report_silence(key, end, false);
        }
    }

    pub(super) fn poll_keep_alive(&mut self, now: Instant, key: LinkKey, end: End) {
        let Some(link) = self.links.get_mut(&key) else { return };
        match link.ends[end].timer.as_mut().and_then(|timer| timer.poll(now, link.rtt)) {
            None => return,
            Some(KeepAliveAction::Ping) => {}
            Some(KeepAliveAction::Silent) => self.report_silence(key, end, true),
            Some(KeepAliveAction::TimedOut) => {
                return self.lose_end(now, key, end, DownReason::Timeout);
            }
        }
        self.arm_keep_alive(now, key, end);
    }

    /// Draws the losses of the pings that a healthy link sent in `period`. One that was late for
    /// long enough is reported as silence, or ends the link.
    pub(super) fn lose_pings(&mut self, now: Instant, key: LinkKey, period: Duration) {
        let Some(link) = self.links.get(&key).filter(|_| self.options.loss_ppm > 0) else { return };
        let (modes, rtt, (a, b)) =
            (link.ends.each_ref().map(|it| it.keep_alive), link.rtt, link.hosts());
        if modes == [KeepAlive::Default; 2] || link.ends.iter().any(|end| end.deaf.is_some()) {
            return;
        }
        for ping in 0..period.as_millis().div_ceil(self.ping_interval(link).as_millis()) {
            let end = (ping % 2) as End;
            let mut timer = KeepAliveTimer::new(now);
            timer.set_mode(modes[end]);
            let answered = timer.deadline(rtt) + self.round_trip_delay(a, b);
            while timer.deadline(rtt) < answered {
                match timer.poll(timer.deadline(rtt), rtt) {
                    Some(KeepAliveAction::Silent) => self.report_silence(key, end, true),
                    Some(KeepAliveAction::TimedOut) => {
                        return self.lose_end(now, key, end, DownReason::Timeout);
                    }
                    Some(KeepAliveAction::Ping) | None => {}
                }
            }
            if timer.on_received(answered) {
                self.report_silence(key, end, false);
            }
        }
    }

    fn arm_keep_alive(&mut self, now: Instant, link: LinkKey, end: End) {
        let Some(state) = self.links.get(&link) else { return };
        if let Some((timer, token)) = state.ends[end].timer.zip(state.ends[end].deaf) {
            self.at(timer.deadline(state.rtt).max(now), Packet::Idle { link, end, token });
        }
    }

    fn report_silence(&mut self, key: LinkKey, end: End, silent: bool) {
        let Some(this) = self.links.get(&key).map(|link| &link.ends[end]) else { return };
        self.tell(this.process, Event::LinkSilent { link: this.id, silent });
    }

    /// Returns the pings of a link that have not been charged yet.
    fn pings(&self, now: Instant, link: &Link) -> u32 {
        let healthy = link.is_up() && link.ends.iter().all(|end| end.deaf.is_none());
        let pings = now.since(link.active).as_nanos() / self.ping_interval(link).as_nanos().max(1);
        if healthy { pings as u32 } else { 0 }
    }

    fn ping_interval(&self, link: &Link) -> Duration {
        let [a, b] = link.ends.each_ref().map(|end| match end.keep_alive {
            KeepAlive::Default => self.options.keep_alive,
            mode => mode.interval(),
        });
        a.min(b)
    }
}
