//! Concurrent values are reported to watches and to operators, and never dropped.

use futures::StreamExt;
use mosaik::{
    collections::eventual::{Cell, Change, Map, Set},
    *,
};
use mosaik_testkit::soon;

use super::connect;
use crate::common::{isolated_nodes, log};

/// EVT-40
#[tokio::test]
async fn both_writers_are_told_of_a_new_and_of_a_resolved_conflict() -> anyhow::Result<()> {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    let maps = [&a, &b].map(|node| Map::<u8, u8>::new(node, "map"));
    let cells = [&a, &b].map(|node| Cell::<u8>::new(node, "cell"));
    for at in [0, 1] {
        soon(maps[at].insert(7, at as u8)).await?;
        soon(cells[at].write(at as u8)).await?;
    }
    let mut watches = [0, 1].map(|at| (maps[at].changes(), cells[at].changes()));
    connect(&a, &b).await;
    for (at, (map, cell)) in watches.iter_mut().enumerate() {
        let (from, changes) = (at as u8, (soon(map.next()).await, soon(cell.next()).await));
        let (values, of_cell) = (maps[at].conflicts(&7), cells[at].conflicts());
        assert_eq!((values.len(), of_cell.len()), (2, 2));
        assert_eq!(changes.0, Some(Change::Updated { key: 7, from, to: values[0] }));
        assert_eq!(changes.1, Some(Change::Updated { key: (), from, to: of_cell[0] }));
    }

    let shown = maps[0].get(&7).expect("a value");
    soon(maps[0].insert(7, shown)).await?;
    // Without a conflict, writing the same value again is no change.
    soon(maps[0].extend([(7, shown), (8, 0)])).await?;
    for (at, (map, _)) in watches.iter_mut().enumerate() {
        let resolved = Change::Updated { key: 7, from: shown, to: shown };
        assert_eq!(soon(map.next()).await, Some(resolved));
        assert_eq!(soon(map.next()).await, Some(Change::Inserted { key: 8, value: 0 }));
        assert_eq!(maps[at].conflicts(&7), [shown]);
    }
    Ok(())
}

#[tokio::test]
async fn the_watch_of_a_set_ignores_concurrent_inserts_of_an_element() -> anyhow::Result<()> {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    let sets = [&a, &b].map(|node| Set::<u8>::new(node, "set"));
    soon(sets[0].insert(1)).await?;
    soon(sets[1].extend([1, 2])).await?;
    let mut changes = sets[0].changes();
    connect(&a, &b).await;
    assert_eq!(soon(changes.next()).await, Some(Change::Inserted { key: 2, value: () }));
    Ok(())
}

/// EVT-41
#[tokio::test]
async fn values_that_pile_up_are_kept_and_reported_until_a_synced_write() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let [server] = isolated_nodes(id).await;
    let reports = Map::<u8, u8>::new(&server, "piled up");
    for run in 0..17 {
        let why = server.why("piled up").await.to_string();
        assert_eq!(why.contains("16 concurrent values"), run == 16, "{why}");
        let [job] = isolated_nodes(id).await;
        let map = Map::<u8, u8>::new(&job, "piled up");
        let dot = soon(map.insert(0, run)).await?;
        connect(&job, &server).await;
        soon(reports.when().reaches(dot)).await;
        soon(job.shutdown()).await;
    }
    assert_eq!(reports.conflicts(&0).len(), 17);
    assert!(log::lines("a key has 16 concurrent values") > 0);

    soon(reports.insert(0, 99)).await?;
    assert_eq!(reports.conflicts(&0), [99]);
    assert!(!server.why("piled up").await.to_string().contains("concurrent"));
    Ok(())
}
