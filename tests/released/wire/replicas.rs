//! Eventual collections and entry versions shared by members of different versions.

use mosaik::{
    collections::{Map, Version, eventual},
    groups::Index,
    *,
};

use crate::{Failure, MEMBERS, services::until};

/// The replicas of one member. Every member writes to each.
pub struct Replicas {
    number: u8,
    versioned: Map<u8, u64>,
    /// The version that each member's write to `versioned` returned, by round and member.
    versions: eventual::Map<(u64, u8), u64>,
    /// Holds each member's latest round only, so that removals travel too.
    latest: eventual::Set<(u64, u8)>,
    list: eventual::Vec<u64>,
    count: eventual::Counter,
}

impl Replicas {
    pub fn open(network: &Network, number: u8) -> Self {
        Self {
            number,
            versioned: Map::new(network, "versioned"),
            versions: eventual::Map::new(network, "versions"),
            latest: eventual::Set::new(network, "latest"),
            list: eventual::Vec::new(network, "list"),
            count: eventual::Counter::new(network, "count"),
        }
    }

    /// Writes once, and waits for the writes of all members in all rounds.
    pub async fn round(&self, round: u64) -> Result<(), Failure> {
        let Self { number, versioned, versions, latest, list, count } = self;
        versioned.when().online().await;
        versioned.enable_versions().await?;
        versioned.sync().await?;
        let old = versioned.get_versioned(number)?.map(|entry| entry.version);
        assert!(versioned.compare_exchange_version(*number, old, Some(round)).await?.matched());
        let new = versioned.get_versioned(number)?.ok_or("the entry is missing")?;
        versions.insert((round, *number), new.version.0.0).await?;
        latest.remove_many((0..round).map(|earlier| (earlier, *number))).await?;
        latest.insert((round, *number)).await?;
        list.push_back(round).await?;
        count.add(1).await?;

        let rounds = || (0..=round).flat_map(|round| [round; MEMBERS as usize]);
        until(|| list.iter().eq(rounds()) && count.get() == rounds().count() as i64).await;
        until(|| latest.iter().eq((0..MEMBERS).map(|member| (round, member)))).await;
        until(|| versions.len() == rounds().count()).await;
        versioned.sync().await?;
        for member in 0..MEMBERS {
            let written = versions.get(&(round, member)).map(|version| Version(Index(version)));
            assert_eq!(versioned.get_versioned(&member)?.map(|entry| entry.version), written);
        }
        Ok(())
    }
}
