//! Random histories with cut channels, lost and restored disks and wrong clocks.

use std::time::Duration;

use mosaik_proto::{
    collections::Blob,
    eventual::{Input, Vector, Write},
    rng::Rng,
};

use super::{
    cluster::{Cluster, Disk, config},
    memory::set_room,
    oracle::Oracle,
};

mosaik_testkit::seeded_tests! {
    seeds = 3, full = 24;
    /// EVT-01 to EVT-04, EVT-10 to EVT-13, EVT-20: after every step, a replica holds what the
    /// oracle says. In the end all are equal, have every write that any had, and fall silent.
    maps_converge_in_causal_order: maps;
    /// EVT-09: all replicas of a list agree on its order, which keeps the order of each writer's view.
    lists_converge_and_keep_their_order: lists;
    /// The sum of a counter is that of all additions which survived.
    counters_add_up: counters;
}

/// Runs random faults and writes, and calls `check` for each replica that may have changed.
fn run<T>(
    seed: u64,
    model: &mut T,
    write: impl Fn(&mut T, &mut Cluster, usize),
    check: impl Fn(&T, &Cluster, usize),
) -> Cluster {
    let count = 2 + seed as usize % 4;
    let mut durable = config(true);
    durable.snapshot_after = [0, 300, 1 << 20][seed as usize % 3];
    let mut cluster = Cluster::new(seed, vec![durable; count]);
    let (mut backups, mut checked) = (vec![Disk::default()], vec![None; count]);
    for _ in 0..900 {
        let a = cluster.rng.below(count as u64) as usize;
        let b = (a + 1 + cluster.rng.below(count as u64 - 1) as usize) % count;
        let (mut disk, mut at) = (cluster.hosts[a].disk.clone(), a);
        match cluster.rng.below(1_000) {
            0..60 => write(model, &mut cluster, a),
            60..100 => cluster.link(a, b),
            100..108 => cluster.cut(a, b),
            108..125 => cluster.sync(a),
            125..130 => backups.push(Disk { tasks: disk.tasks[..disk.synced].into(), ..disk }),
            130..134 => {
                let unsynced = (disk.tasks.len() - disk.synced) as u64;
                disk.tasks.truncate(disk.synced + cluster.rng.below(unsynced + 1) as usize);
                cluster.restart(a, disk);
            }
            134..137 => {
                let backup = cluster.rng.below(backups.len() as u64) as usize;
                cluster.restart(a, backups[backup].clone());
            }
            137..140 => cluster.hosts[a].ahead = cluster.rng.below(1 << 33),
            140..142 => cluster.input(a, Input::StoreFailed),
            142..150 => cluster.input(a, Input::StoreReady),
            150..230 => {
                let time = 1 << cluster.rng.below(9);
                cluster.wait(Duration::from_millis(time));
            }
            _ => at = cluster.deliver(|_| true).unwrap_or(a),
        }
        if checked[at].as_ref() != Some(cluster.content(at)) {
            check(model, &cluster, at);
            cluster.check_watched(at);
            checked[at] = Some(cluster.content(at).clone());
        }
        assert_eq!(cluster.status(at).problem, None);
    }
    let all: Vector = (0..count).flat_map(|at| cluster.content(at).seen().iter()).collect();
    (1..count).for_each(|at| cluster.link(at - 1, at));
    cluster.settle();
    assert_eq!(cluster.content(0).seen(), &all);
    check(model, &cluster, 0);
    cluster
}

fn maps(seed: u64) {
    let key = |rng: &mut Rng| Blob::from(vec![rng.below(6) as u8]);
    // Large values make deltas of several parts, and catch-ups that are interrupted.
    let size = [40_000, 0, 150_000, 0][seed as usize % 4];
    let entry = |rng: &mut Rng| {
        let padding = vec![0; rng.below(2) as usize * size];
        (key(rng), Blob::from([&rng.bytes()[..4], &padding].concat()))
    };
    let write = |oracle: &mut Oracle, cluster: &mut Cluster, at| {
        let rng = &mut cluster.rng;
        let write = match rng.below(30) {
            0 => Write::Clear,
            1..3 => Write::RemoveMany((0..rng.below(4)).map(|_| key(rng)).collect()),
            3..9 => Write::Extend((0..rng.below(6)).map(|_| entry(rng)).collect()),
            9..16 => Write::Remove(key(rng)),
            _ => {
                let (key, value) = entry(rng);
                Write::Insert(key, value)
            }
        };
        // A replica with a limit is sent its catch-ups in another order.
        if at % 2 == 1 {
            set_room(cluster, at, 1 << 30);
        }
        let past = cluster.content(at).seen().clone();
        oracle.record(past, write.clone(), cluster.write(at, write));
    };
    run(seed, &mut Oracle::default(), write, |oracle, cluster, at| {
        oracle.check(cluster.content(at))
    });
}

fn lists(seed: u64) {
    let values = |cluster: &Cluster, at| -> Vec<Blob> {
        cluster.content(at).iter().map(|(_, value)| value.clone()).collect()
    };
    let write = |views: &mut Vec<Vec<Blob>>, cluster: &mut Cluster, at| {
        let (mut list, rng) = (values(cluster, at), &mut cluster.rng);
        // Both ends are likely, so that concurrent inserts meet.
        let index = (rng.below(list.len() as u64 + 7).saturating_sub(3) as usize).min(list.len());
        let write = if rng.chance(250_000) {
            list.drain(index..list.len().min(index + 2));
            Write::RemoveAt(index as u64..index as u64 + 2)
        } else if index < list.len() && rng.chance(200_000) {
            list[index] = rng.bytes()[..8].into();
            let (position, _) = cluster.content(at).at(index).unwrap();
            Write::Replace(position.clone(), list[index].clone())
        } else {
            let new: Vec<Blob> = (0..=rng.below(3)).map(|_| rng.bytes()[..8].into()).collect();
            list.splice(index..index, new.clone());
            Write::InsertAt(index as u64, new)
        };
        cluster.write(at, write);
        assert_eq!(values(cluster, at), list);
        views.push(list);
    };
    let mut views = Vec::new();
    let last = values(&run(seed, &mut views, write, |_, _, _| ()), 0);
    for view in views {
        assert!(view.iter().filter_map(|value| last.iter().position(|it| it == value)).is_sorted());
    }
}

fn counters(seed: u64) {
    let write = |additions: &mut Vec<_>, cluster: &mut Cluster, at| {
        // A local overflow is refused, but concurrent additions still wrap.
        let amount = cluster.rng.next_u64() as i64;
        let overflows = cluster.content(at).sum().checked_add(amount).is_none();
        let amount = if overflows { amount.wrapping_neg() } else { amount };
        additions.push((cluster.write(at, Write::Add(amount)), amount));
    };
    run(seed, &mut Vec::new(), write, |additions, cluster, at| {
        let known = additions.iter().filter(|(dot, _)| cluster.content(at).seen().contains(*dot));
        let sum = known.fold(0_i64, |sum, (_, amount)| sum.wrapping_add(*amount));
        assert_eq!(cluster.content(at).sum(), sum);
    });
}
