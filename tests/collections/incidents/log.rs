//! Incidents of durable logs.

use futures::StreamExt as _;
use mosaik::collections::{Log, LogError};

use super::site::Site;

fn append(site: &mut Site, log: &Log<String>, count: usize, bytes: usize) -> Vec<(u64, String)> {
    let entry = |number: usize| {
        let value = format!("{number:bytes$}");
        (site.cluster.wait(log.append(value.clone())).expect("committed"), value)
    };
    (0..count).map(entry).collect()
}

fn entries(site: &mut Site, log: &Log<String>) -> Vec<(u64, String)> {
    site.cluster
        .wait(log.read_after(None).take(log.len()).map(|entry| entry.expect("no gap")).collect())
}

/// Jepsen on NATS 2.12.1.
#[test]
fn entries_survive_power_loss_and_a_corrupt_minority() {
    for damaged in 0..3 {
        let (mut site, hosts) = Site::new::<3>(damaged as u64);
        let hosts = site.leader_first(hosts);
        let log = site.log(hosts[1]);
        let mut appended = append(&mut site, &log, 20, 100);
        site.cluster.wait(site.store(hosts[1]).compact()).expect("compacted");
        appended.extend(append(&mut site, &log, 20, 100));
        site.kill(&hosts);
        site.corrupt(hosts[damaged]);
        site.start(&hosts);
        for host in hosts {
            let log = site.log(host);
            assert_eq!(entries(&mut site, &log), appended, "{host}");
        }
    }
}

/// librdkafka#521.
#[test]
fn a_stalled_reader_is_told_of_its_gap_and_retains_nothing() {
    const LIMIT: u64 = 512 << 10;
    const ENTRY: usize = 32 << 10;
    let (mut site, [host]) = Site::new(1);
    let log = site.log(host);
    site.cluster.wait(log.set_max_bytes(LIMIT)).expect("committed");
    let mut appended = append(&mut site, &log, 1, ENTRY);
    let mut reader = log.read_after(None);
    assert_eq!(site.cluster.wait(reader.next()).expect("an item").expect("an entry"), appended[0]);
    // The first round begins with an empty disk, so its peak is lower than that of any later one.
    let sizes = [(); 6].map(|()| {
        let sizes = (0..10 * LIMIT as usize / ENTRY).map(|_| {
            appended.extend(append(&mut site, &log, 1, ENTRY));
            assert!(log.bytes() <= LIMIT);
            site.disk_bytes(host)
        });
        sizes.max().expect("there are entries")
    });
    assert!(sizes[2..].iter().all(|&size| size < sizes[1] + 2 * LIMIT), "{sizes:?}");
    let (trimmed, kept) = appended.split_at(appended.len() - log.len());
    let gap = site.cluster.wait(reader.next());
    let last = trimmed[trimmed.len() - 1].0;
    assert!(matches!(gap, Some(Err(LogError::Trimmed { through })) if through == last), "{gap:?}");
    for entry in kept {
        assert_eq!(site.cluster.wait(reader.next()).expect("an item").expect("an entry"), *entry);
    }
}

/// nats-server#2068.
#[test]
fn offsets_keep_rising_after_an_emptied_log_restarts_or_is_restored() {
    let (mut site, [mut host]) = Site::new(1);
    let mut end = 0;
    for restores in [false, true, false] {
        let log = site.log(host);
        // A batch takes the offsets beyond the indexes of the Raft log.
        let offsets = site.cluster.wait(log.extend(vec![String::new(); 100])).expect("committed");
        assert!(offsets.start >= end, "{offsets:?} after {end}");
        end = offsets.end;
        site.cluster.wait(log.trim(end - 1)).expect("trimmed");
        assert!(log.is_empty());
        site.cluster.wait(site.store(host).compact()).expect("compacted");
        site.kill(&[host]);
        if restores {
            host = site.restore(host);
        }
        site.start(&[host]);
    }
}
