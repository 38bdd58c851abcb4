//! Compares the acknowledged orders with every replica, and with the trades that the subscriber got.
//!
//! A failover can deliver an order or a trade twice, and `exchange.rs` drops the second copy by its
//! number. *Repeated* means that a copy took effect nevertheless.

use std::{collections::BTreeSet, fmt};

use orderbook::book::{Book, Fill, Order, Side};
use serde::{Deserialize, Serialize};

/// The result of the comparison. Where the replicas differ, the worst one counts.
#[derive(Debug, PartialEq)]
pub(crate) struct Verdict {
    pub(crate) acknowledged: usize,
    /// Acknowledged orders that a replica lacks, and trades that the subscriber did not get.
    pub(crate) lost: usize,
    /// Orders that took effect twice, and trades that the subscriber returned twice.
    pub(crate) repeated: usize,
    /// True if all replicas are equal, and no node has an order or a trade that it should not have.
    pub(crate) is_consistent: bool,
}

impl Verdict {
    /// Every order must be for one unit, and none may be in flight.
    pub(crate) fn new(acknowledged: &[Order], replicas: &[Replica], received: &[Fill]) -> Self {
        let ids: BTreeSet<_> =
            acknowledged.iter().map(|it| (it.trader.clone(), it.number)).collect();
        let numbers: BTreeSet<_> = received.iter().map(|fill| fill.number).collect();
        let (mut lost, mut repeated) = (0, 0);
        for replica in replicas {
            let mut missing = ids.difference(&replica.placed).count();
            let mut surplus = received.len() - numbers.len();
            // The ids are a set, so only the book can show that an order had two effects, or none.
            for side in [Side::Buy, Side::Sell] {
                let is_placed =
                    |it: &&Order| replica.placed.contains(&(it.trader.clone(), it.number));
                let orders =
                    acknowledged.iter().filter(|it| it.side == side).filter(is_placed).count();
                missing += orders.saturating_sub(replica.units(side));
                surplus += replica.units(side).saturating_sub(orders);
            }
            missing += replica.fills.iter().filter(|fill| !numbers.contains(&fill.number)).count();
            lost = lost.max(missing);
            repeated = repeated.max(surplus);
        }
        let is_consistent = replicas.first().is_some_and(|first| {
            replicas.iter().all(|replica| replica == first)
                && first.placed.is_subset(&ids)
                && received.iter().all(|fill| first.fills.contains(fill))
        });
        Self { acknowledged: acknowledged.len(), lost, repeated, is_consistent }
    }

    pub(crate) fn passes(&self) -> bool {
        self.acknowledged > 0 && self.lost == 0 && self.repeated == 0 && self.is_consistent
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, lost, repeated, is_consistent } = self;
        write!(f, "{acknowledged} orders acknowledged, {lost} lost, {repeated} repeated")?;
        if *is_consistent { Ok(()) } else { write!(f, ", and the nodes disagree") }
    }
}

/// What one matcher holds.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Replica {
    /// The trader and number of each order.
    pub(crate) placed: BTreeSet<(String, u64)>,
    pub(crate) fills: Vec<Fill>,
    /// The price and quantity of the orders that wait for a match.
    bids: Vec<(u64, u64)>,
    asks: Vec<(u64, u64)>,
}

impl Replica {
    pub(crate) fn new(placed: &BTreeSet<(String, u64)>, book: &Book) -> Self {
        let depth = book.depth();
        Self {
            placed: placed.clone(),
            fills: book.fills.clone(),
            bids: depth.bids,
            asks: depth.asks,
        }
    }

    /// The units of one side that have entered the book: each was traded, or still waits.
    fn units(&self, side: Side) -> usize {
        let waiting = if side == Side::Buy { &self.bids } else { &self.asks };
        let traded = self.fills.iter().map(|fill| fill.quantity);
        traded.chain(waiting.iter().map(|(_, quantity)| *quantity)).sum::<u64>() as usize
    }
}
