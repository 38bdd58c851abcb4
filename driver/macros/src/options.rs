//! Maps each option of `stream!` or `function!` to a call on the builder of a side. Those of
//! `stream!` are:
//!
//! | key | builder call | no prefix | `producer` | `consumer` |
//! |---|---|---|---|---|
//! | `require` | `require` | both | consumer | producer |
//! | `require_ticket` | `require_ticket` | both | consumer | producer |
//! | `online_when` | `online_when` | both | producer | consumer |
//! | `max_consumers` | `with_max_consumers` | producer | producer | – |
//! | `buffer_size` | `with_buffer_size` | producer | producer | – |
//! | `disconnect_lagging` | `disconnect_lagging` | producer | producer | – |
//! | `criteria` | `with_criteria` | consumer | – | consumer |
//! | `backoff` | `with_backoff` | consumer | – | consumer |
//! | `kind` | `with_kind` | producer | producer | – |
//! | `replay` | `with_replay` | consumer | – | consumer |
//!
//! The prefix of a requirement names who must satisfy it, so the other side checks it. With
//! `producer` or `consumer` in front of the stream's name, calls for the side that is not
//! generated are dropped, even if that builder has no such method. A dropped requirement is an
//! error.

use proc_macro2::TokenStream;
use quote::quote_spanned;

use crate::{
    declaration::{Declaration, Entry, Side},
    marker::Sides,
};

/// The options of one macro.
pub(crate) trait Options: Sides + 'static {
    /// The name of the macro.
    const OF: &str;
    /// Each option's key, its builder method, and the sides that it applies to.
    const KEYS: &[(&str, &str, Scope<Self>)];
}

impl Options for Side {
    const OF: &str = "stream";
    const KEYS: &[(&str, &str, Scope<Self>)] = &[
        ("require", "require", Scope::Requirement),
        ("require_ticket", "require_ticket", Scope::Requirement),
        ("online_when", "online_when", Scope::Both),
        ("max_consumers", "with_max_consumers", Scope::Only(Self::Producer)),
        ("buffer_size", "with_buffer_size", Scope::Only(Self::Producer)),
        ("disconnect_lagging", "disconnect_lagging", Scope::Only(Self::Producer)),
        ("criteria", "with_criteria", Scope::Only(Self::Consumer)),
        ("backoff", "with_backoff", Scope::Only(Self::Consumer)),
        ("kind", "with_kind", Scope::Only(Self::Producer)),
        ("replay", "with_replay", Scope::Only(Self::Consumer)),
    ];
}

/// The sides that an option applies to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope<S> {
    /// A requirement on the remote peer. The prefix names the side that must satisfy it.
    Requirement,
    /// An option of both sides.
    Both,
    /// An option of only one side.
    Only(S),
}

impl<S: Options> Entry<S> {
    /// Returns the builder method and the scope of a known key.
    fn look_up(&self) -> Option<(&'static str, Scope<S>)> {
        S::KEYS.iter().find(|(key, ..)| self.key == key).map(|&(_, method, scope)| (method, scope))
    }

    /// True if this entry makes a call on the builder of `side`.
    fn applies_to(&self, scope: Scope<S>, side: S) -> bool {
        match (scope, self.prefix) {
            (Scope::Requirement, Some(satisfier)) => satisfier != side,
            (Scope::Requirement | Scope::Both, None) => true,
            (Scope::Both | Scope::Only(_), Some(named)) => named == side,
            (Scope::Only(owner), None) => owner == side,
        }
    }
}

impl<S: Options, T> Declaration<S, T> {
    /// Generates an error for each requirement that only the side which is not generated would check.
    pub(crate) fn unchecked_requirements(&self) -> TokenStream {
        let Some(only) = self.marker.mode else { return TokenStream::new() };
        let unchecked = self.entries.iter().filter(|entry| {
            entry.prefix == Some(only) && matches!(entry.look_up(), Some((_, Scope::Requirement)))
        });
        let (name, side) = (&self.marker.name, only.word());
        let error = |Entry { key, .. }: &Entry<S>| {
            let text = format!(
                "`{side} {key}` has no effect in `{name}`, which declares only the {side}: the prefix \
                 names who must satisfy a requirement. To check the other side, remove the prefix"
            );
            syn::Error::new(key.span(), text).to_compile_error()
        };
        unchecked.map(error).collect()
    }
}

/// The calls to make on the builder of each side, and the errors in the entries.
pub(crate) struct Calls<S> {
    calls: Vec<(S, TokenStream)>,
    errors: Vec<syn::Error>,
}

impl<S: Options> Calls<S> {
    /// Assigns each entry to the builders of `sides`, in order.
    pub(crate) fn of(entries: &[Entry<S>], sides: &[S]) -> Self {
        let (mut calls, mut errors) = (Vec::new(), Vec::new());
        for entry @ Entry { key, value, start, .. } in entries {
            let Some((method, scope)) = entry.look_up() else {
                let known = Vec::from_iter(S::KEYS.iter().map(|(key, ..)| *key)).join("`, `");
                let why = format!("unknown {} config key `{key}`; known: `{known}`", S::OF);
                errors.push(syn::Error::new(key.span(), why));
                continue;
            };
            let method = syn::Ident::new(method, key.span());
            for &side in sides.iter().filter(|side| entry.applies_to(scope, **side)) {
                match scope {
                    Scope::Only(owner) if owner != side => {
                        let (owner, side) = (owner.word(), side.word());
                        let why =
                            format!("`{key}` is a {owner} option and cannot be set on the {side}");
                        errors.push(syn::Error::new(*start, why));
                    }
                    _ => calls.push((side, quote_spanned!(key.span()=> .#method(#value)))),
                }
            }
        }
        Self { calls, errors }
    }

    /// The calls to make on the builder of `side`.
    pub(crate) fn on(&self, side: S) -> Vec<&TokenStream> {
        self.calls.iter().filter(|(of, _)| *of == side).map(|(_, call)| call).collect()
    }

    /// Returns a `compile_error!` for each invalid option.
    pub(crate) fn errors(&self) -> TokenStream {
        self.errors.iter().map(syn::Error::to_compile_error).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(input: &str) -> Calls<Side> {
        let Declaration { marker, entries, .. }: Declaration = syn::parse_str(input).expect(input);
        Calls::of(&entries, &Vec::from_iter(marker.sides()))
    }

    fn text(calls: Vec<&TokenStream>) -> String {
        calls.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    fn errors(input: &str) -> Vec<String> {
        calls(input).errors.iter().map(ToString::to_string).collect()
    }

    /// Each key, its method, and the builders that it reaches with no prefix, `producer` and
    /// `consumer`.
    const TABLE: [(&str, &str, [&str; 3]); 10] = [
        ("require", "require", ["pc", "c", "p"]),
        ("require_ticket", "require_ticket", ["pc", "c", "p"]),
        ("online_when", "online_when", ["pc", "p", "c"]),
        ("max_consumers", "with_max_consumers", ["p", "p", "error"]),
        ("buffer_size", "with_buffer_size", ["p", "p", "error"]),
        ("disconnect_lagging", "disconnect_lagging", ["p", "p", "error"]),
        ("criteria", "with_criteria", ["c", "error", "c"]),
        ("backoff", "with_backoff", ["c", "error", "c"]),
        ("kind", "with_kind", ["p", "p", "error"]),
        ("replay", "with_replay", ["c", "error", "c"]),
    ];

    #[test]
    fn every_row_of_the_table() {
        for (key, method, columns) in TABLE {
            for (prefix, lands) in ["", "producer", "consumer"].into_iter().zip(columns) {
                let input = format!("X = u8, {prefix} {key}: value");
                let calls = calls(&input);
                let expected = |side| {
                    let call = format!(". {method} (value)");
                    if lands.contains(side) && lands != "error" { call } else { String::new() }
                };
                assert_eq!(text(calls.on(Side::Producer)), expected('p'), "{input}");
                assert_eq!(text(calls.on(Side::Consumer)), expected('c'), "{input}");
                assert_eq!(!calls.errors().is_empty(), lands == "error", "{input}");
            }
        }
    }

    #[test]
    fn one_sided_declarations_drop_the_other_side() {
        for (key, _, columns) in TABLE {
            for (prefix, lands) in ["", "producer", "consumer"].into_iter().zip(columns) {
                for (mode, only, other) in [
                    ("producer", Side::Producer, "consumer"),
                    ("consumer", Side::Consumer, "producer"),
                ] {
                    let input = format!("{mode} X = u8, {prefix} {key}: value");
                    let calls = calls(&input);
                    let kept = lands != "error" && lands.contains(&mode[..1]);
                    assert_eq!(calls.on(only).len(), usize::from(kept), "{input}");
                    let refused = lands == "error" && prefix != other;
                    assert_eq!(!calls.errors().is_empty(), refused, "{input}");
                }
            }
        }
    }

    #[test]
    fn keys_repeat_and_keep_their_order() {
        let calls = calls("X = u8, require: a, buffer_size: 1, consumer require: b, require: c");
        assert_eq!(
            text(calls.on(Side::Producer)),
            ". require (a) . with_buffer_size (1) . require (b) . require (c)"
        );
        assert_eq!(text(calls.on(Side::Consumer)), ". require (a) . require (c)");
    }

    #[test]
    fn every_invalid_option_is_reported() {
        let errors =
            errors("X = u8, nope: 1, consumer max_consumers: 2, type: 3, producer backoff: 4");
        assert!(errors[0].starts_with("unknown stream config key `nope`; known: `require`, "));
        assert_eq!(
            errors[1],
            "`max_consumers` is a producer option and cannot be set on the consumer"
        );
        assert!(errors[2].starts_with("unknown stream config key `type`"));
        assert_eq!(errors[3], "`backoff` is a consumer option and cannot be set on the producer");
        assert_eq!(errors.len(), 4);
    }
}
