//! Finds the name that was probably meant, where a typo explains why something does not work.

use mosaik::inspect::Cause;

use super::{
    Overview,
    network_index::Kind,
    problem::{Problem, Warning},
    topic_summary::TopicSummary,
};

/// Returns the one of `names` for which `typed` is most likely a typo. Names with other digits, such
/// as `shop` and `shop2`, differ on purpose.
pub(super) fn nearest<'a>(
    typed: &str,
    names: impl Iterator<Item = &'a String>,
) -> Option<&'a String> {
    let digits = |name: &str| String::from_iter(name.chars().filter(char::is_ascii_digit));
    let edits =
        |name: &str| strsim::damerau_levenshtein(&typed.to_lowercase(), &name.to_lowercase());
    let is_near = |name: &&String| {
        let allowed = (name.len().max(typed.len()) / 4).min(2);
        *name != typed
            && name.len().abs_diff(typed.len()) <= allowed
            && digits(name) == digits(typed)
            && edits(name) <= allowed
    };
    names.filter(is_near).min_by_key(|name| edits(name))
}

impl Overview {
    /// Returns a name that resembles `typed`, unless `typed` is in use. If `typed` exists, the other
    /// has to be in use, because nothing says which of two empty ones is meant.
    pub(crate) fn near_name(&self, typed: &str) -> Option<&String> {
        let is_unknown = !self.named_topics().any(|it| it.matches_name(typed))
            && !self.contents.iter().any(|it| it.matches_name(typed));
        let topics = self.named_topics().filter(|it| it.providers > 0);
        let topics = Vec::from_iter(topics.filter(|it| is_unknown || !it.is_unwritten()));
        let contents = self.contents.iter().filter(|it| is_unknown || !it.is_empty());
        let mut named = self.contents.iter().filter(|it| it.matches_name(typed));
        if topics.iter().any(|it| it.matches_name(typed)) || named.any(|it| !it.is_empty()) {
            return None;
        }
        nearest(typed, topics.into_iter().map(|it| &it.name).chain(contents.map(|it| &it.name)))
    }

    /// Returns the advice that replaces that of a problem, if a similar name explains it.
    pub(super) fn advice_for_typo(&self, problem: &Problem) -> Option<String> {
        if problem.warning == Some(Warning::NoWorker) {
            let own = self.contents.iter().find(|it| it.has(problem))?;
            let idle = self.contents.iter().filter(|it| {
                let has_workers = it.jobs.as_ref().is_some_and(|jobs| jobs.workers > 0);
                it.network == own.network && has_workers && it.is_empty()
            });
            let unserved = self
                .calls
                .iter()
                .filter(|it| it.network == own.network && it.providers == 0 && it.users > 0);
            let awaited =
                Vec::from_iter(unserved.filter_map(|it| it.awaited_queue()).map(String::from));
            let near = nearest(&own.name, idle.map(|it| &it.name).chain(&awaited))?;
            return Some(format!(
                "`{near}` has an idle worker; if one of the two names is a typo, correct it. Otherwise start a worker for this queue."
            ));
        }
        if !matches!(problem.cause, Cause::Nobody | Cause::Blocked) || problem.content.is_some() {
            return None;
        }
        let is_unused =
            |it: &&TopicSummary| it.providers == 0 && it.group.is_none() || it.is_unwritten();
        let own = self.named_topics().find(|it| it.has(problem)).filter(is_unused)?;
        // A program that uses both names means two things by them.
        let is_meant = |it: &&TopicSummary| {
            (it.kind, &it.network) == (own.kind, &own.network)
                && it.providers > 0
                && !it.is_unwritten()
                && !own.live().all(|part| it.live().any(|other| other.id == part.id))
        };
        let names = self.topics(own.kind).iter().filter(is_meant).map(|it| &it.name);
        let near = nearest(&own.name, names)?;
        let otherwise = match own.kind {
            Kind::Group | Kind::Collection => {
                "Nothing was written under this name. If it is intended, start its other members."
            }
            Kind::Stream | Kind::Function => &problem.advice,
        };
        Some(format!("Did you mean `{near}`? If so, correct the name in the program. {otherwise}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_name_has_the_same_digits() {
        let names = ["hooks", "jobs", "shop", "shard-1"].map(String::from);
        let near = |typed| nearest(typed, names.iter()).map(String::as_str);
        assert_eq!(["hoks", "job", "Shop"].map(near), ["hooks", "jobs", "shop"].map(Some));
        assert_eq!(["shop2", "shard-2", "blog", "jobs"].map(near), [None; 4]);
    }
}
