//! Rebuilds a collection from its change feed.

use std::{
    future::pending,
    sync::{Mutex, PoisonError},
};

use futures_util::StreamExt;
use mosaik_proto::{internal::sorted::sort, rng::Rng};

use super::{
    changes::Told,
    history::Event,
    member::Member,
    operations::Entry,
    workload::{Site, wait_if_slow},
};

/// The last version and contents that a follower reached. It survives the follower's restarts.
pub type Bookmark = Mutex<Option<(u64, Vec<Entry>)>>;

/// Maintains a copy of a collection from its change feed and reports each version. It regularly
/// resubscribes from its last version, and must then get each change once, or a full reset. In a
/// store, it follows the map `part`.
pub async fn follow<const IS_WRITER: bool>(
    member: &Member<IS_WRITER>,
    site: &impl Site,
    mut rng: Rng,
    part: Option<i64>,
    bookmark: &Bookmark,
) {
    loop {
        let kept = bookmark.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (mut version, mut copy) = kept.unwrap_or_else(|| member.look());
        copy.retain(|entry| part.is_none_or(|part| entry.1.rem_euclid(2) == part));
        let mut changes = member.told_since(version, part.unwrap_or(0));
        for _ in 0..=rng.below(30) {
            wait_if_slow(site).await;
            let Some(told) = changes.next().await else { return pending().await };
            let (next, over) = match take(&mut copy, version, told) {
                Ok(taken) => taken,
                Err(what) => {
                    site.tell(Event::Wrong(format!("after version {version}, {what}")));
                    return pending().await;
                }
            };
            version = next;
            if !over.is_empty() {
                site.tell(Event::Over { version, keys: over, now: site.now() });
            }
            let entries = copy.clone();
            site.tell(match part {
                Some(part) => Event::SawPart { version, part, entries },
                None => Event::Saw { version, entries },
            });
            *bookmark.lock().unwrap_or_else(PoisonError::into_inner) =
                Some((version, copy.clone()));
        }
    }
}

/// Applies the changes of one version to `copy`. Returns the version and the expired keys.
fn take(copy: &mut Vec<Entry>, behind: u64, told: Vec<Told>) -> Result<(u64, Vec<i64>), String> {
    let (mut version, mut over) = (behind, Vec::new());
    for told in told {
        if told.version < behind || told.version == behind && told.whole.is_none() {
            return Err(format!("{told:?} was delivered twice"));
        }
        version = told.version;
        if let Some(whole) = told.whole {
            *copy = whole;
            continue;
        }
        if told.ended {
            over.extend(told.before.map(|entry| entry.1));
        }
        let place = match told.place {
            Some(place) => Some(place),
            None => told.before.and_then(|before| copy.iter().position(|it| *it == before)),
        };
        let found = place.and_then(|place| copy.get(place).copied());
        match (told.before, told.after, place) {
            (None, Some(after), Some(place)) if place <= copy.len() => copy.insert(place, after),
            (None, Some(after), None) => copy.push(after),
            (Some(_), Some(after), Some(place)) if found == told.before => copy[place] = after,
            (Some(_), None, Some(place)) if found == told.before => drop(copy.remove(place)),
            _ => return Err(format!("{told:?} does not fit {copy:?}")),
        }
        if told.place.is_none() {
            sort(copy);
        }
    }
    Ok((version, over))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(version: u64, before: Option<i64>, after: Option<i64>) -> Told {
        let entry = |value: i64| (0, 1, value);
        let (before, after) = (before.map(entry), after.map(entry));
        Told { version, whole: None, place: None, before, after, ended: false }
    }

    #[test]
    fn changes_that_are_missing_or_come_again_are_noticed() {
        let mut copy = Vec::new();
        assert_eq!(take(&mut copy, 0, vec![told(1, None, Some(5))]), Ok((1, Vec::new())));
        assert!(take(&mut copy, 1, vec![told(1, None, Some(5))]).is_err(), "again");
        assert!(take(&mut copy, 1, vec![told(3, Some(6), Some(7))]).is_err(), "one is missing");
        assert_eq!(take(&mut copy, 1, vec![told(2, Some(5), Some(7))]), Ok((2, Vec::new())));
        assert_eq!(copy, [(0, 1, 7)]);
    }
}
