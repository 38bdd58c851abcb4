//! The methods of a caller that only the other crates of the workspace need.

use std::time::Duration;

use mosaik_proto::functions::Ranking;

use super::{Builder, Caller, TIMEOUT};
use crate::datum::Datum;

/// The internal methods of [`Caller`].
pub trait CallerExt {
    /// Raises the default timeout. One that the application has set stays.
    #[must_use]
    fn waiting_at_least(self, timeout: Duration) -> Self;
}

impl<Req: Datum, Res: Datum, E: Datum> CallerExt for Caller<Req, Res, E> {
    fn waiting_at_least(mut self, timeout: Duration) -> Self {
        self.timeout.get_or_insert_with(|| timeout.max(TIMEOUT));
        self
    }
}

/// The internal methods of [`Builder`].
pub trait CallerBuilderExt {
    /// Sets a ranking that does not panic.
    fn with_ranking(self, ranking: Ranking) -> Self;
}

impl<Req: Datum, Res: Datum, E: Datum> CallerBuilderExt for Builder<'_, Req, Res, E> {
    fn with_ranking(mut self, ranking: Ranking) -> Self {
        self.ranking = ranking;
        self
    }
}
