//! EVT-42: the items of a vector are removed and replaced by id, wherever they have moved.

use futures::StreamExt;
use mosaik::{
    collections::eventual::{Change, Error, Vec as List},
    *,
};
use mosaik_testkit::soon;

use super::{connect, diagnosed};
use crate::common::{isolated_nodes, nodes};

#[tokio::test]
async fn an_id_names_its_item_after_others_have_shifted_it() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let (ours, theirs) = (List::<char>::new(&a, "list"), List::<char>::new(&b, "list"));
    soon(theirs.when().reaches(soon(ours.extend("xaxbc".chars())).await?)).await;
    let ids: Vec<_> = ours.items().map(|(id, _)| id).collect();
    assert!(ids.is_sorted() && theirs.id_of(&'x').as_ref() == Some(&ids[0]));
    soon(ours.when().reaches(soon(theirs.push_front('n')).await?)).await;

    soon(ours.remove_item(&ids[2])).await?;
    soon(ours.replace_item(&ids[1], 'A')).await?;
    assert_eq!((String::from_iter(&ours), ours.item(&ids[1])), ("nxAbc".into(), Some('A')));

    // A removed item does not come back, and its id names no later item in its place.
    soon(ours.insert(3, 'y')).await?;
    let refused = soon(ours.replace_item(&ids[2], 'z')).await;
    assert!(matches!(refused, Err(Error::NotFound('z'))), "{refused:?}");
    let dot = soon(ours.remove_items(ids[2..].to_vec())).await?;
    soon(theirs.when().reaches(dot)).await;
    assert_eq!(String::from_iter(&theirs), "nxAy");
    Ok(())
}

#[tokio::test]
async fn concurrent_replacements_are_a_conflict_and_survive_a_removal() -> anyhow::Result<()> {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    let lists = [&a, &b].map(|node| List::<char>::new(node, "list"));
    connect(&a, &b).await;
    soon(lists[1].when().reaches(soon(lists[0].extend("xyz".chars())).await?)).await;
    let [x, y] = ['x', 'y'].map(|value| lists[0].id_of(&value).expect("an item"));
    a.admission().deny(b.local().id());
    diagnosed(&a, "list", |why| !why.is_connected()).await;

    drop((lists[0].replace_item(&x, '0'), lists[1].replace_item(&x, '1')));
    let dots = [soon(lists[0].remove_item(&y)).await?, soon(lists[1].replace_item(&y, 'Y')).await?];
    let mut watches = lists.each_ref().map(List::item_changes);
    a.admission().forgive(b.local().id());
    connect(&a, &b).await;
    for at in [0, 1] {
        soon(lists[at].when().reaches(dots[1 - at])).await;
        let values = lists[at].conflicts(&x);
        assert!(values == ['0', '1'] || values == ['1', '0'], "{values:?}");
        assert!(lists[at].iter().eq([values[0], 'Y', 'z']));
        let conflict = Change::Updated { key: x.clone(), from: ['0', '1'][at], to: values[0] };
        assert_eq!(soon(watches[at].next()).await, Some(conflict));
    }
    Ok(())
}
