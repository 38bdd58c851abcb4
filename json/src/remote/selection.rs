//! A part of the keys of a remote map.

use std::{fmt, future::ready};

use futures::{Stream, StreamExt};
use serde::{Serialize, de::DeserializeOwned};

use super::{Entry, Event, Map, Object, event};
use crate::{client::parse, error::Result, operations::Verb};

/// Some entries of a [`Map`], to list or to watch. Created by [`Map::select`].
///
/// If the keys are tuples, each method also takes a tuple of their first elements.
///
/// # Examples
/// ```
/// # use mosaik::{futures::TryStreamExt, json::{Client, Error}};
/// # async fn example(client: Client) -> Result<(), Error> {
/// let orders = client.map::<(String, u64), String>("orders");
/// let latest = orders.select().prefix(&("acme",)).rev().limit(20).list().await?;
/// let latest: Vec<_> = latest.try_collect().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "a selection sends nothing until it is listed or watched"]
pub struct Selection<K, V>(pub(super) Map<K, V>, pub(super) Object);

impl<K, V> Map<K, V> {
    /// Selects all entries, for the methods of [`Selection`] to narrow.
    pub fn select(&self) -> Selection<K, V> {
        Selection(self.clone(), Object::default())
    }
}

impl<K: Serialize + DeserializeOwned + 'static, V: Serialize + DeserializeOwned + 'static>
    Selection<K, V>
{
    /// Keeps the keys that start with a string, or with the elements of a tuple such as `("acme",)`.
    pub fn prefix(self, prefix: &(impl Serialize + ?Sized)) -> Self {
        Self(self.0, self.1.with("prefix", prefix))
    }

    /// Keeps the keys from this one on.
    pub fn from(self, key: &(impl Serialize + ?Sized)) -> Self {
        Self(self.0, self.1.with("from", key))
    }

    /// Keeps the keys before this one.
    pub fn to(self, key: &(impl Serialize + ?Sized)) -> Self {
        Self(self.0, self.1.with("to", key))
    }

    /// Lists the same keys from the highest down. For the next page, pass the last key to [`to`](Self::to).
    pub fn rev(self) -> Self {
        Self(self.0, self.1.with("reverse", &true))
    }

    /// Lists at most this many entries.
    pub fn limit(self, entries: u64) -> Self {
        Self(self.0, self.1.with("limit", &entries))
    }

    /// Streams a snapshot of the selected entries.
    pub async fn list(
        self,
    ) -> Result<impl Stream<Item = Result<(K, V)>> + Send + Unpin + use<K, V>> {
        let lines = self.0.0.open(Verb::List, self.1).await?;
        Ok(lines.map(|line| parse(&line?).map(|Entry { key, value }| (key, value))))
    }

    /// Like [`Map::watch`]. It is refused if more than a [`prefix`](Self::prefix) was selected.
    pub async fn watch(
        self,
        since: Option<u64>,
    ) -> Result<impl Stream<Item = Result<Event<K, V>>> + Send + Unpin + use<K, V>>
    where
        K: Send,
        V: Send,
    {
        let arguments = self.1.with("reset", &since.is_none()).with_some("since", since);
        let lines = self.0.0.open(Verb::Watch, arguments).await?;
        Ok(lines.filter_map(|line| ready(line.and_then(|line| event(&line)).transpose())))
    }
}

impl<K, V> fmt::Debug for Selection<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Selection").field(&self.0).finish()
    }
}
