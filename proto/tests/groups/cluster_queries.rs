//! Queries and wait helpers for the simulated cluster.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    discovery::Abilities,
    groups::{Input, Outcome},
    raft::ReplicaId,
};
use mosaik_testkit::peers::edited;

use crate::cluster::{Cluster, Command, Host, Reply, peer};

impl Cluster {
    /// Returns the results of the operator requests made at a host.
    pub(crate) fn replies(&self, at: usize) -> &[Reply] {
        &self.hosts[at].replies
    }

    /// Returns true if a host's window has room for this many more commands.
    pub(crate) fn is_roomy(&self, at: usize, commands: u64) -> bool {
        let host = &self.hosts[at];
        host.window.commands > host.sent.len() as u64 + commands
    }

    /// Returns true if a host is running and its window has room for commands.
    pub(crate) fn is_open(&self, at: usize) -> bool {
        let host = &self.hosts[at];
        host.is_up() && !host.closed && host.window.commands > host.sent.len() as u64 + 8
    }

    /// Returns the leader with the longest log.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leaders = (0..self.hosts.len()).filter(|at| self.hosts[*at].leads());
        leaders
            .max_by_key(|at| (self.hosts[*at].status().log.index(), self.hosts[*at].status().term))
    }

    /// Returns true if a running host leads.
    pub(crate) fn has_leader(&self) -> bool {
        self.hosts.iter().any(Host::leads)
    }

    /// Returns true if every running host that may vote does, and all state machines are equal.
    pub(crate) fn is_converged(&self) -> bool {
        self.is_full() && self.is_even()
    }

    /// Runs the simulation for `time`.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until the condition holds and returns the time that took. Panics after `time`.
    #[track_caller]
    pub(crate) fn until(
        &mut self,
        what: &str,
        time: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Duration {
        let begin = self.now;
        while !holds(self) {
            assert!(self.step(begin + time), "{what}: not within {time:?}\n{}", self.describe());
        }
        self.now.since(begin)
    }

    /// Returns true if all running hosts follow the same leader in the same cluster.
    pub(crate) fn is_formed(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let lineage = self.hosts[leader].lineage();
        self.hosts
            .iter()
            .filter(|host| host.is_up() && !host.closed)
            .all(|host| host.lineage() == lineage && host.status().leader == Some(peer(leader)))
    }

    /// Returns true if every running host that may vote is a voter.
    pub(crate) fn is_full(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let voters = &self.hosts[leader].status().voters;
        let replicas: BTreeSet<Option<ReplicaId>> =
            voters.iter().map(|member| Some(member.replica)).collect();
        let wanted: BTreeSet<_> = self
            .hosts
            .iter()
            .filter(|h| h.is_up() && h.config.can_vote)
            .map(|host| host.status().replica)
            .collect();
        self.is_formed() && replicas == wanted
    }

    /// Returns true if all state machines are equal and contain every acknowledged command.
    pub(crate) fn is_settled(&self) -> bool {
        let known: BTreeSet<Command> = self
            .executed
            .iter()
            .filter(|(command, at)| self.committed(**at, **command))
            .map(|(command, _)| *command)
            .collect();
        let all = |host: &Host| {
            let has: BTreeSet<_> = host.machine.commands().iter().copied().collect();
            known.is_subset(&has)
        };
        self.is_full()
            && self.is_even()
            && self.hosts.iter().filter(|host| host.is_up() && !host.closed).all(all)
    }

    /// Returns true if all running state machines have applied the same commands.
    pub(crate) fn is_even(&self) -> bool {
        let mut all = self.hosts.iter().filter(|host| host.is_up() && !host.closed);
        let Some(first) = all.next() else { return true };
        all.all(|host| host.machine.commands() == first.machine.commands())
    }

    /// Executes a command at a host, and waits until it is committed there.
    #[track_caller]
    pub(crate) fn commit(&mut self, at: usize) -> Command {
        self.commit_within(at, Duration::from_secs(10))
    }

    /// Executes a command at a host, and waits at most `time` until it is committed there.
    #[track_caller]
    pub(crate) fn commit_within(&mut self, at: usize, time: Duration) -> Command {
        let command = self.execute(at);
        self.until("the command is committed", time, |c| c.committed(at, command));
        command
    }

    /// Waits at most `time` for the outcome of a command that was submitted at a host.
    #[track_caller]
    pub(crate) fn outcome_within(
        &mut self,
        at: usize,
        command: Command,
        time: Duration,
    ) -> Outcome {
        self.until("the command ends", time, |c| c.hosts[at].outcomes.contains_key(&command));
        self.hosts[at].outcomes[&command]
    }

    /// Removes all partitions, and waits at most `time` until the hosts have converged.
    #[track_caller]
    pub(crate) fn reunite(&mut self, time: Duration) {
        self.heal();
        self.until("one group", time + crate::PROBATION, Self::is_converged);
    }

    /// Sets whether a host may vote, now and after a restart.
    pub(crate) fn set_can_vote(&mut self, at: usize, can_vote: bool) {
        self.hosts[at].config.can_vote = can_vote;
        self.input(at, Input::CanVote(can_vote));
    }

    /// Changes the protocol features that a host advertises.
    pub(crate) fn set_abilities(&mut self, at: usize, abilities: Abilities) {
        self.hosts[at].driver.abilities = abilities;
        self.publish(at);
    }

    /// Publishes the IP addresses of a host.
    pub(crate) fn set_ips(&mut self, at: usize, ips: &[[u8; 4]]) {
        let addrs = ips.iter().map(|ip| std::net::SocketAddr::from((*ip, 4400)));
        let entry = edited(&mut self.hosts[at].entry, |draft| draft.addrs().extend(addrs));
        self.know(at, &entry);
    }

    /// Returns true if the leader lists a host as a voter.
    pub(crate) fn is_voter(&self, at: usize) -> bool {
        let voters = &self.hosts[self.leader().unwrap()].status().voters;
        voters.iter().any(|voter| Some(voter.replica) == self.hosts[at].status().replica)
    }

    /// Commits `count` commands at a host, one after the other.
    pub(crate) fn commit_many(&mut self, at: usize, count: usize) -> Vec<Command> {
        (0..count).map(|_| self.commit(at)).collect()
    }

    /// Makes a member leave the group, and waits at most `time` until it has.
    pub(crate) fn leave(&mut self, at: usize, time: Duration) {
        self.input(at, Input::Leave);
        self.until("it has left", time, |cluster| cluster.hosts[at].closed);
    }

    pub(crate) fn committed(&self, at: usize, command: Command) -> bool {
        matches!(self.hosts[at].outcomes.get(&command), Some(Outcome::Committed { .. }))
    }

    pub(crate) fn describe(&self) -> String {
        let one = |(at, host): (usize, &Host)| {
            let status = host.status.as_ref();
            format!(
                "{at} up {} links {:?} applied {} {status:?} {:?}\n",
                host.is_up(),
                self.net
                    .links_of(at)
                    .iter()
                    .filter_map(|it| self.net.peer(*it, at))
                    .collect::<Vec<_>>(),
                host.machine.commands().len(),
                host.notices,
            )
        };
        format!("{:?}\n{}", self.now, self.hosts.iter().enumerate().map(one).collect::<String>())
    }

    /// Returns true if the host that submitted this command has restarted, so it will get no
    /// outcome.
    pub(crate) fn is_forgotten(&self, command: Command) -> bool {
        !self.hosts[self.executed[&command]].sent.contains(&command)
    }
}
