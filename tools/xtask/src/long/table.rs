//! Shows the last result of each part, and what is left for the current commit.

use super::{
    Part,
    checkout::Checkout,
    record::{self, Entry, Outcome, Record, WHOLE},
};

pub(super) fn table(parts: &[Part], record: &Record, checkout: &Checkout) -> String {
    let mut text = row(["part", "last result", "commit", "age", ""]);
    let mut left = Vec::new();
    for &Part { name, .. } in parts {
        text += &match record.last(name, WHOLE) {
            Some(last) => {
                let is_dirty = last.outcome == Outcome::Passed && last.sources.is_none();
                let result = if is_dirty { "dirty".into() } else { last.outcome.to_string() };
                row([name, &result, &last.commit, &age(last), &notes(last, record, checkout)])
            }
            None => row([name, "never ran", "", "", ""]),
        };
        if !record.has_passed(name, WHOLE, checkout) {
            left.push(name);
        }
    }
    text + &if checkout.sources.is_none() {
        "No result counts for this tree, because it is not a clean checkout of a commit.".into()
    } else if left.is_empty() {
        format!("Every part has passed on {}.", checkout.commit)
    } else {
        format!("Left for {}: {}", checkout.commit, left.join(" "))
    }
}

fn row([part, result, commit, age, notes]: [&str; 5]) -> String {
    format!("{part:<14} {result:<12} {commit:<10} {age:>7}  {notes}").trim_end().to_owned() + "\n"
}

fn age(entry: &Entry) -> String {
    match record::now().saturating_sub(entry.time) / 60 {
        minutes @ ..120 => format!("{minutes} min"),
        minutes @ ..2880 => format!("{} h", minutes / 60),
        minutes => format!("{} d", minutes / 1440),
    }
}

fn notes(last: &Entry, record: &Record, checkout: &Checkout) -> String {
    let with = |outcome| record.verdicts(&last.part).filter(move |it| it.outcome == outcome);
    let mut notes = Vec::new();
    if last.sources.is_none() {
        notes.push("the tree differed from the commit".to_owned());
    }
    if last.outcome == Outcome::Unconfirmed {
        notes.push("counts only with MOSAIK_REQUIRE_ALL=1".to_owned());
    }
    let steps = with(Outcome::Passed).filter(|it| it.step != WHOLE && it.is_on(checkout)).count();
    if steps > 0 {
        notes.push(format!("steps done: {steps}"));
    }
    // A pass on another seed does not fix a bug.
    if let Some(failure) = with(Outcome::Failed).find(|it| it.is_on(checkout)) {
        notes.push(format!("failed with --seed {}", failure.first_seed));
    }
    if let Some(verdict) = record.verdicts(&last.part).find(|it| it.step == WHOLE)
        && last.verdict().is_none()
    {
        notes.push(format!("{} on {} {} ago", verdict.outcome, verdict.commit, age(verdict)));
    }
    notes.join("; ")
}
