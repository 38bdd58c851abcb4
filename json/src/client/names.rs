//! Creates and drops names.

use std::time::Duration;

use serde::Deserialize;

use super::{Client, parse};
use crate::{
    convert::Object,
    error::{Error, ErrorKind, Reason, Result},
    operations::{Kind, Verb},
    wire::NAMES,
};

impl Client {
    /// Creates a name on `mosaik serve`, or on another `Api` [with a store](crate::Api::with_store).
    /// Returns false if it exists already with this kind.
    ///
    /// The kind is `Map`, `Queue`, `Log`, `Lock`, or `Stream` for a topic. Keys are strings, and
    /// values are any JSON. Once this resolves, the name works through every member.
    ///
    /// # Cancel safety
    /// If the future is dropped, the name may still be created.
    ///
    /// # Errors
    /// [`ErrorKind::Conflict`] if the name has another kind, [`ErrorKind::Full`] beyond
    /// 256 names, and those of [`request`](Self::request). It is always safe to repeat.
    pub async fn create(&self, kind: Kind, name: &str) -> Result<bool> {
        self.create_with(Object::of("name", name).with("kind", &kind)).await
    }

    /// [Creates](Self::create) a log that removes its oldest entries beyond `max_bytes`, instead of
    /// 256 MiB. If the log exists, this changes its limit.
    ///
    /// # Errors
    /// As for `create`.
    pub async fn create_log(&self, name: &str, max_bytes: u64) -> Result<bool> {
        self.create_log_with(name, Some(max_bytes), None).await
    }

    /// Like [`create_log`](Self::create_log), with a limit by size, by age, or both. A limit that is
    /// `None` stays as it is. See `Log::set_max_age`.
    ///
    /// # Errors
    /// As for `create`. After [`ErrorKind::UnknownOutcome`], the log may exist without these limits.
    pub async fn create_log_with(
        &self,
        name: &str,
        max_bytes: Option<u64>,
        max_age: Option<Duration>,
    ) -> Result<bool> {
        let arguments = Object::of("name", name).with("kind", &Kind::Log);
        let max_age_ms = max_age.map(|age| age.as_nanos().div_ceil(1_000_000).min(u64::MAX.into()));
        let limits =
            arguments.with_some("max_bytes", max_bytes).with_some("max_age_ms", max_age_ms);
        self.create_with(limits).await
    }

    /// Removes a name that was [created](Self::create), **with all its data**.
    ///
    /// # Cancel safety
    /// If the future is dropped, the name may still be removed.
    ///
    /// # Errors
    /// [`ErrorKind::NotFound`] if no such name was created, and those of [`request`](Self::request).
    pub async fn drop_name(&self, name: &str) -> Result<()> {
        self.change_names(Verb::Drop, Object::of("name", name)).await.map(drop)
    }

    async fn create_with(&self, arguments: Object) -> Result<bool> {
        #[derive(Deserialize)]
        struct Response {
            created: bool,
        }
        let line = self.change_names(Verb::Create, arguments).await?;
        Ok(parse::<Response>(&line)?.created)
    }

    async fn change_names(&self, verb: Verb, arguments: Object) -> Result<String> {
        let result = self.send(NAMES, verb, &arguments.finish()?).await;
        result.map_err(|error| match error.kind() {
            ErrorKind::UnknownName => Error::new(
                ErrorKind::UnknownName,
                "no node can create or drop names, as `mosaik serve` does; nothing changed",
            ),
            _ if error.has(Reason::MissingRight) || error.has(Reason::MembersUnnamed) => error,
            ErrorKind::NotPermitted => {
                error.with_hint("Only its `creators` may create and drop names")
            }
            _ => error,
        })
    }
}
