//! The readers of `event-logs.md`.

use mosaik::collections::{Log, Store};

use super::site::{Scenario, Site, assert_no_error, printed, printed_by};

#[rustfmt::skip]
mod reader {
    use mosaik::prelude::*;
    use std::time::Duration;

    pub(super) async fn example(network: &Network) -> anyhow::Result<()> {
        let events = Log::<String>::open(network, "events").await?;
        events.set_max_age(Duration::from_hours(7 * 24)).await?; // without a limit, the log only grows
        events.append("order 7 was placed".into()).await?;

        let mut entries = events.read_after(None); // starts at the oldest entry, then follows new ones
        while let Some(entry) = entries.next().await {
            let (offset, event) = entry?;
            println!("{offset}: {event}");
        }
        Ok(())
    }

    use mosaik::driver::Network;
}

#[test]
fn each_start_appends_an_event_and_reads_from_the_oldest() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [log, ..] = &site.open(|server| Log::<String>::new(server, "events"));
        let first = site.cluster.wait(log.append("first".into())).expect("committed");
        site.start(|network| async move { reader::example(&network).await });
        site.interrupt(site.all_have_printed(""));
        site.cluster.wait_until(|| log.len() == 3);
        let last = site.cluster.wait(log.append("last".into())).expect("committed");
        site.cluster.wait_until(|| printed(&format!("{last}: ")) == ["last"]);
        let lines = printed_by(site.instances[0], "");
        assert_eq!(lines[lines.len() - 4], format!("{first}: first"));
        assert_no_error();
    }
}

#[rustfmt::skip]
mod billing {
    use mosaik::{collections::{Condition, Error, Step}, prelude::*};
    use std::time::Duration;

    pub(super) async fn bill(shop: &Store) -> anyhow::Result<()> {
        let events = shop.log::<i64>("events").await?;
        events.set_max_age(Duration::from_hours(7 * 24)).await?; // the longest outage that billing survives
        let (cursors, revenue) = (shop.map::<String, u64>("cursors"), shop.counter("revenue"));
        shop.sync().await?;
        let (name, mut seen) = (String::from("billing"), cursors.get("billing"));
        while let Some(entry) = events.read_after(seen).next().await {
            let (offset, cents) = entry?;
            let unmoved = seen.map_or(Condition::Absent(name.clone()), |at| Condition::Is(name.clone(), at));
            let step = shop.transact().when(&cursors, unmoved).then(&cursors, Step::Insert(name.clone(), offset));
            match step.then(&revenue, cents).await {
                // Another instance may be ahead, and after an outage the condition makes a retry safe.
                Ok(_) | Err(Error::Offline(_) | Error::Unknown(_) | Error::Unheard(_)) => seen = cursors.get(&name),
                Err(Error::NetworkDown) => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[test]
fn each_event_is_billed_once_while_any_instance_runs() {
    for scenario in Scenario::with_outage() {
        let mut site = Site::new(scenario);
        let [shop, ..] = &site.stores("shop");
        let events = site.cluster.wait(shop.log::<i64>("events")).expect("created");
        let revenue = shop.counter("revenue");
        site.start(|network| async move { billing::bill(&Store::new(&network, "shop")).await });
        site.settle();
        site.cluster.wait(events.extend((0..20).map(|bit| 1 << bit))).expect("committed");
        site.interrupt(|| revenue.get() >= 7);
        let last = site.cluster.wait(events.append(1 << 20)).expect("committed");
        let cursors = shop.map::<String, u64>("cursors");
        site.cluster.wait_until(|| cursors.get("billing") == Some(last));
        assert_eq!(revenue.get(), (1 << 21) - 1);
        assert_no_error();
    }
}
