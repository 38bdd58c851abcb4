//! [`Rights`], the names that a caller may read and write (JSON-50).

pub(crate) mod claims;
mod needs;

use std::{fmt, str::FromStr};

use self::needs::{Need, Right};
pub(crate) use self::needs::{is_destructive, names_of};
use crate::{
    error::{Error, ErrorKind, Result},
    operations::{Kind, Verb},
    wire::{self, Description, NAMES},
};

/// The names and prefixes in one list.
const PATTERNS: usize = 1_024;
/// The characters of an invalid item that an error quotes.
const QUOTED_CHARS: usize = 40;

/// The names that a caller may read, and those that it may write. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    read: NameSet,
    write: NameSet,
}

/// Names and prefixes, as in `mails,config*`. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameSet(Vec<String>);

/// Why a text is no [`NameSet`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0}; expected names or prefixes with commas between them, such as mails,config* or * for all"
)]
pub struct InvalidNames(String);

impl Rights {
    /// Grants reading the first set and writing the second. Neither includes the other.
    #[must_use]
    pub const fn new(read: NameSet, write: NameSet) -> Self {
        Self { read, write }
    }

    /// Grants everything.
    #[must_use]
    pub fn all() -> Self {
        Self::new(NameSet::all(), NameSet::all())
    }

    /// Decides a request. `arguments` is its JSON text.
    ///
    /// # Errors
    /// [`ErrorKind::NotPermitted`] with the right that is missing, or [`ErrorKind::Invalid`] if the
    /// arguments do not say which rights the request needs.
    pub fn check(&self, name: &str, verb: Verb, arguments: &str) -> Result<()> {
        if self.read.is_all() && self.write.is_all() {
            return Ok(());
        }
        needs::for_each(name, verb, arguments, &mut |need| {
            if self.meets(need) {
                return Ok(());
            }
            let why = format_args!("not permitted: `{verb}` needs {need}; nothing changed");
            Err(Error::new(ErrorKind::NotPermitted, why))
        })
    }

    /// Returns true if these rights have what the verb alone needs. Its arguments may need more.
    #[must_use]
    pub fn may_use(&self, name: &str, verb: Verb) -> bool {
        needs::of_verb(name, verb).all(|need| self.meets(need))
    }

    /// Keeps the names and operations of a listing that these rights permit.
    #[must_use]
    pub fn narrow(&self, mut listing: Vec<Description>) -> Vec<Description> {
        listing.retain_mut(|Description { name, kind, operations, .. }| {
            // The operations of a later version need rights that this one cannot tell.
            let is_known = *kind != Kind::Other;
            operations.retain(|it| is_known && it.parse().is_ok_and(|it| self.may_use(name, it)));
            !operations.is_empty()
        });
        listing
    }

    /// Returns true if the caller may use the name's function for reads, or those for writes.
    pub(crate) fn has(&self, name: &str, writes: bool) -> bool {
        let write = if name == NAMES { Right::WriteAny } else { Right::Write };
        self.meets(Need { right: if writes { write } else { Right::Read }, name })
    }

    fn meets(&self, Need { right, name }: Need<'_>) -> bool {
        match right {
            Right::Read => self.read.contains(name),
            Right::Write => self.write.contains(name),
            Right::Either => self.read.contains(name) || self.write.contains(name),
            Right::WriteAny => !self.write.0.is_empty(),
        }
    }
}

impl NameSet {
    /// Returns `*`.
    #[must_use]
    pub fn all() -> Self {
        Self(vec!["*".into()])
    }

    fn is_all(&self) -> bool {
        self.0.iter().any(|pattern| pattern == "*")
    }

    fn contains(&self, name: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        self.0.iter().any(matches)
    }
}

/// Parses at least one item. White space around an item is ignored.
impl FromStr for NameSet {
    type Err = InvalidNames;

    fn from_str(text: &str) -> Result<Self, InvalidNames> {
        let items = text.split(',').map(|item| item.trim_matches(is_blank));
        let patterns = items.take(PATTERNS + 1).map(pattern).collect::<Result<Vec<_>, _>>()?;
        if patterns.len() > PATTERNS {
            return Err(InvalidNames(format!("the list has more than {PATTERNS} items")));
        }
        Ok(Self(patterns))
    }
}

impl fmt::Display for NameSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(","))
    }
}

fn pattern(item: &str) -> Result<String, InvalidNames> {
    let name = item.strip_suffix('*').unwrap_or(item);
    if item == "*" || wire::is_valid_name(name) {
        return Ok(item.into());
    }
    let quoted: String = item.chars().take(QUOTED_CHARS).collect();
    Err(InvalidNames(match name {
        "" => "a name is empty".into(),
        _ if name.contains(is_blank) => format!("{quoted:?} has white space"),
        _ if name.contains(['"', '\'']) => format!("{quoted:?} has quotes"),
        _ if name.contains('*') => format!("{quoted:?} has a * before its end"),
        _ => format!("{quoted:?} is not a valid name"),
    }))
}

const fn is_blank(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}
