//! What each operation needs and does: its rights (JSON-51), and whether it is destructive (JSON-56).

use std::fmt;

use crate::{
    arguments::Arguments,
    error::Result,
    operations::Verb,
    wire::{self, NAMES},
};

/// The names of a transaction that [`names_of`] lists.
const LISTED_NAMES: usize = 16;

/// A right on a name.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    pub(super) right: Right,
    pub(super) name: &'a str,
}

#[derive(Clone, Copy)]
pub(super) enum Right {
    Read,
    Write,
    Either,
    /// The right to write any name at all.
    WriteAny,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    Read,
    Write,
    /// A write that can have a condition, which reveals the value.
    Conditional,
    /// A write that returns a stored value.
    Exchange,
    /// A write that can remove any amount of data.
    Destruction,
    Transaction,
    /// A write to the name in its arguments.
    Naming,
}

/// Has no wildcard arm, so that a new verb does not compile without a decision.
const fn rule(verb: Verb) -> Rule {
    match verb {
        Verb::Get
        | Verb::Ttl
        | Verb::Stats
        | Verb::Lag
        | Verb::List
        | Verb::DeadLetters
        | Verb::Jobs
        | Verb::Read
        | Verb::Watch
        | Verb::Tail => Rule::Read,
        Verb::Push
        | Verb::Append
        | Verb::Confirm
        | Verb::Release
        | Verb::Reject
        | Verb::Extend
        | Verb::Postpone
        | Verb::Revive
        | Verb::Remove
        | Verb::Replace
        | Verb::Pause
        | Verb::Resume
        | Verb::Lock
        | Verb::Renew
        | Verb::Unlock
        | Verb::Pub
        | Verb::Call => Rule::Write,
        Verb::Put | Verb::Del | Verb::Touch => Rule::Conditional,
        Verb::Pop | Verb::Take | Verb::Add => Rule::Exchange,
        Verb::Clear | Verb::DelPrefix | Verb::Purge => Rule::Destruction,
        Verb::Txn => Rule::Transaction,
        Verb::Create | Verb::Drop => Rule::Naming,
    }
}

// A transaction is not audited as destructive, and each step needs one right. That holds for these steps.
const _: () = {
    let mut at = 0;
    while at < Verb::STEPS.len() {
        assert!(matches!(rule(Verb::STEPS[at]), Rule::Write | Rule::Conditional | Rule::Exchange));
        at += 1;
    }
};

/// Returns what every request with this verb needs.
pub(super) fn of_verb(name: &str, verb: Verb) -> impl Iterator<Item = Need<'_>> {
    let rights: &[Right] = match rule(verb) {
        Rule::Read => &[Right::Read],
        Rule::Write | Rule::Conditional | Rule::Destruction | Rule::Transaction => &[Right::Write],
        Rule::Exchange => &[Right::Write, Right::Read],
        Rule::Naming if name == NAMES => &[Right::WriteAny],
        Rule::Naming => &[Right::Write],
    };
    rights.iter().map(move |&right| Need { right, name })
}

/// Passes everything that a request needs to `demand`, and stops at its first error.
///
/// The arguments are read as the handlers read them, so that both see the same names.
pub(super) fn for_each(
    name: &str,
    verb: Verb,
    arguments: &str,
    demand: &mut dyn FnMut(Need<'_>) -> Result<()>,
) -> Result<()> {
    of_verb(name, verb).try_for_each(&mut *demand)?;
    match rule(verb) {
        Rule::Read | Rule::Write | Rule::Exchange | Rule::Destruction => Ok(()),
        // Most callers may read, and their arguments need not be parsed.
        Rule::Conditional => match demand(Need { right: Right::Read, name }) {
            Err(error) if has_condition(&Arguments::parse(arguments)?) => Err(error),
            _ => Ok(()),
        },
        Rule::Transaction => for_each_term(name, &Arguments::parse(arguments)?, demand),
        Rule::Naming => {
            let name: String = Arguments::parse(arguments)?.required("name")?;
            demand(Need { right: Right::Write, name: &name })
        }
    }
}

fn has_condition(arguments: &Arguments<'_>) -> bool {
    arguments.has("if")
        || arguments.has("if_version")
        || arguments.text("if_absent").is_some_and(|flag| flag != "false")
}

fn for_each_term(
    addressed: &str,
    arguments: &Arguments<'_>,
    demand: &mut dyn FnMut(Need<'_>) -> Result<()>,
) -> Result<()> {
    let mut demand = |term: &Arguments<'_>, right| {
        let name = term.optional::<String>("name")?;
        demand(Need { right, name: name.as_deref().unwrap_or(addressed) })
    };
    for condition in arguments.objects("if")? {
        let condition = condition?;
        // Only a lock takes a `token`, and whoever may write it can test that with `renew` too.
        demand(&condition, if condition.has("token") { Right::Either } else { Right::Read })?;
    }
    arguments.objects("then")?.try_for_each(|step| demand(&step?, Right::Write))
}

/// Returns true if a request can remove any amount of data.
pub(crate) fn is_destructive(verb: Verb, arguments: &str) -> bool {
    match rule(verb) {
        // A lower limit trims a log.
        Rule::Naming if verb == Verb::Create => {
            Arguments::parse(arguments).is_ok_and(|arguments| arguments.has("max_bytes"))
        }
        Rule::Destruction | Rule::Naming => true,
        Rule::Read | Rule::Write | Rule::Conditional | Rule::Exchange | Rule::Transaction => false,
    }
}

/// Returns the name that a request creates or drops, or else its own. With `has_terms`, the other names
/// of a transaction follow. Arguments that are not valid names are left out, because they may be data.
pub(crate) fn names_of(name: &str, verb: Verb, arguments: &str, has_terms: bool) -> String {
    let mut names = Vec::<String>::new();
    if rule(verb) == Rule::Naming || rule(verb) == Rule::Transaction && has_terms {
        _ = for_each(name, verb, arguments, &mut |need| {
            let is_new = names.len() < LISTED_NAMES && !names.iter().any(|it| it == need.name);
            if is_new && need.name != NAMES && wire::is_valid_name(need.name) {
                names.push(need.name.into());
            }
            Ok(())
        });
    }
    if names.is_empty() { name.into() } else { names.join(",") }
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if wire::is_valid_name(self.name) { self.name } else { "(an invalid name)" };
        match self.right {
            Right::Read => write!(f, "the right to read `{name}`"),
            Right::Write => write!(f, "the right to write `{name}`"),
            Right::Either => write!(f, "the right to read or write `{name}`"),
            Right::WriteAny => f.write_str("the right to write its name"),
        }
    }
}
