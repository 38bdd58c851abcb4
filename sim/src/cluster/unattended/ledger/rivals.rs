//! Judges second clusters: whether one may exist, and which one wins.
//!
//! Both are checked at once, because the operator's `yield` would later excuse the lost writes.

use super::{Ledger, Order, members::Member};
use crate::cluster::ledger::{Rule, Violation};

impl Ledger {
    pub(super) fn check_rivals(&self) -> Result<(), Violation> {
        if self.orders.iter().any(|order| matches!(order, Order::Recover(_))) {
            return Ok(());
        }
        let mut leaders = self.members.running().filter(|member| member.view.leads);
        leaders.try_for_each(|leader| {
            let broken = self.forbidden_rival(leader).or_else(|| self.wrong_loser(leader));
            broken.map_or(Ok(()), |violation| Err(violation.on(leader.host)))
        })
    }

    fn forbidden_rival(&self, Member { view, .. }: &Member) -> Option<Violation> {
        let is_unexcused = view.lineage.is_some_and(|it| self.unexcused.contains(&it));
        let known = is_unexcused.then_some("it could reach a holder, or most seeds knew of one");
        let why = self.forbids_rivals.or(known);
        let why = why.filter(|_| view.has_commands && view.lineage != self.home)?;
        let rule = if view.parent.is_some() { Rule::Durability } else { Rule::NoEmptyStart };
        let what = format!("it leads a second cluster with writes, although {why}");
        Some(Violation::new(rule, self.now, what))
    }

    fn wrong_loser(&self, Member { view, .. }: &Member) -> Option<Violation> {
        let (loser, winner) = view.lineage.zip(view.stopped_by)?;
        let is_wrong = view.lineage == self.home
            && loser.created() < winner.created()
            && view.voters.iter().all(|voter| self.members.is_durable(voter))
            && self.lineages.is_diskless(winner, &self.members);
        let what = "its durable cluster has lost a split brain to a younger one without disks";
        is_wrong.then(|| Violation::new(Rule::Durability, self.now, what))
    }
}
