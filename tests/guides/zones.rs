//! The corridor of `zones.md`.

use std::{collections::BTreeSet, iter};

use futures::StreamExt as _;
use mosaik::tickets::Zone;

use super::site::{Scenario, Site, WORK, assert_no_error, sleep};
use crate::common::{Pass, simulated_nodes::Nodes};

#[rustfmt::skip]
#[allow(unused, reason = "the page only shows how to open the ends")]
mod clinic {
    use mosaik::{prelude::*, streams::{Corridor, CorridorError}, tickets::Zone};

    pub(super) fn records(zone: &Zone) -> Result<Corridor, CorridorError> {
        Corridor::named(zone, "records", ["raw", "redacted", "trimmed"])
    }

    pub(super) async fn redact(network: &Network, zone: &Zone) -> anyhow::Result<()> {
        let (mut raw, redacted) = network.streams().corridor_stage::<String, String>(&records(zone)?, "redacted")?;
        while let Some(text) = raw.next().await {
            redacted.send(text.replace(char::is_numeric, "*")).await?;
        }
        Ok(())
    }

    pub(super) fn ends(network: &Network, zone: &Zone) -> anyhow::Result<()> {
        let raw = network.streams().corridor_source::<String>(&records(zone)?).build()?;
        let trimmed = network.streams().corridor_sink::<String>(&records(zone)?).build();
        Ok(())
    }

    use mosaik::driver::Network;
}

fn zone() -> Zone {
    Zone::new("clinic", Pass::new("clinic"))
}

#[test]
fn each_record_is_redacted_and_only_a_crash_repeats_any() -> anyhow::Result<()> {
    const RECORDS: usize = 400;
    for scenario in Scenario::with_outage() {
        let mut site = Site::with_quic(scenario);
        Pass::new("clinic").grant(&site.servers);
        let records = clinic::records(&zone())?;
        let [first, second, third] = site.servers.each_ref().map(|server| server.streams());
        let source = first.corridor_source::<String>(&records).build()?;
        let (input, output) = second.corridor_stage::<String, String>(&records, "trimmed")?;
        let mut sink = third.corridor_sink::<String>(&records).build();
        let trimmed = input.then(|text| async move {
            sleep(WORK / 40).await;
            Ok(text)
        });
        let _trimmer = site.cluster.spawn(trimmed.forward(output));
        site.start(|network| async move {
            Pass::new("clinic").grant([&network]);
            clinic::redact(&network, &zone()).await
        });
        site.settle();
        for length in 0..RECORDS {
            site.cluster.wait(source.send("7".repeat(length)))?;
        }
        site.interrupt(|| sink.producers().any(|it| it.lag().items >= 20));
        site.cluster.wait(source.flush())?;

        let received = Vec::from_iter(iter::from_fn(|| sink.try_recv().ok()));
        if scenario.is_graceful() {
            assert_eq!((received.len(), sink.missed()), (RECORDS, 0));
        }
        assert!(received.len() <= RECORDS + 256);
        assert_eq!(BTreeSet::from_iter(received), (0..RECORDS).map(|it| "*".repeat(it)).collect());
        assert_no_error();
    }
    Ok(())
}
