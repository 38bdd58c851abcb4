//! The grammar of `stream!`, which `function!` shares except for its types.
//!
//! ```text
//! stream!( attr* vis? mode? Name generics? where? = DatumType [ , id ] [ , entry ]* [,] )
//! mode  := producer | consumer
//! id    := "string literal" | expression        (anything that does not begin an entry)
//! entry := [producer | consumer] key : expression
//! ```

use proc_macro2::Span;
use syn::{
    Expr, ExprLit, Ident, Lit, Token, Type,
    ext::IdentExt,
    parse::{Parse, ParseStream},
};

use crate::marker::{Marker, Sides};

/// One end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Producer,
    Consumer,
}

impl Sides for Side {
    const BOTH: [Self; 2] = [Self::Producer, Self::Consumer];

    fn word(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::Consumer => "consumer",
        }
    }
}

/// A parsed `stream!` or `function!`.
pub(crate) struct Declaration<S = Side, T = Type> {
    pub(crate) marker: Marker<S>,
    pub(crate) types: T,
    pub(crate) id: Option<Id>,
    pub(crate) entries: Vec<Entry<S>>,
}

/// An explicit id in a declaration, which replaces the id derived from the types.
pub(crate) enum Id {
    /// A string literal, which is hashed to an id.
    Text(String),
    /// An expression that is `Into<StreamId>`.
    Expr(Expr),
}

/// One option of a `stream!` or `function!`, such as `producer require: expression`.
pub(crate) struct Entry<S> {
    pub(crate) prefix: Option<S>,
    pub(crate) key: Ident,
    pub(crate) value: Expr,
    /// The span of the option's first token, for error messages.
    pub(crate) start: Span,
}

impl<S: Sides, T: Parse> Parse for Declaration<S, T> {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let marker = input.parse()?;
        let types = input.parse()?;
        let (mut id, mut entries) = (None, Vec::new());
        while !input.is_empty() {
            input.parse::<Token![,]>()?;
            if input.is_empty() {
                break;
            }
            if Entry::<S>::begins(input)? {
                entries.push(input.parse()?);
            } else if id.is_none() && entries.is_empty() {
                id = Some(input.parse()?);
            } else {
                let why = "expected `key: expression`; the id must come before all options";
                return Err(input.error(why));
            }
        }
        Ok(Self { marker, types, id, entries })
    }
}

impl Parse for Id {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let expr = input.parse()?;
        Ok(text_of(&expr).map_or_else(|| Self::Expr(expr), Self::Text))
    }
}

/// The text of a string literal, seen through parentheses and the invisible groups that
/// `macro_rules!` puts around its fragments.
fn text_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Group(group) => text_of(&group.expr),
        Expr::Paren(paren) => text_of(&paren.expr),
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

impl<S: Sides> Entry<S> {
    /// Whether the next tokens are `key :` or `side key :`.
    fn begins(input: ParseStream<'_>) -> syn::Result<bool> {
        let ahead = input.fork();
        S::parse_before_word(&ahead)?;
        Ok(ahead.peek(Ident::peek_any) && ahead.peek2(Token![:]) && !ahead.peek2(Token![::]))
    }
}

impl<S: Sides> Parse for Entry<S> {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let start = input.span();
        let prefix = S::parse_before_word(input)?;
        let key = input.call(Ident::parse_any)?;
        input.parse::<Token![:]>()?;
        Ok(Self { prefix, key, value: input.parse()?, start })
    }
}

#[cfg(test)]
mod tests {
    use quote::ToTokens;
    use syn::Visibility;

    use super::*;

    fn parse(input: &str) -> Declaration {
        syn::parse_str(input).unwrap_or_else(|error| panic!("{input}: {error}"))
    }

    fn error(input: &str) -> String {
        syn::parse_str::<Declaration>(input).err().expect(input).to_string()
    }

    fn keys(declaration: &Declaration) -> Vec<(Option<Side>, String)> {
        declaration.entries.iter().map(|entry| (entry.prefix, entry.key.to_string())).collect()
    }

    #[test]
    fn a_minimal_declaration() {
        let least = parse("Ticks = u64");
        assert_eq!(least.marker.name, "Ticks");
        assert!(matches!(least.marker.visibility, Visibility::Inherited));
        assert!(least.marker.attributes.is_empty() && least.entries.is_empty());
        assert!(least.marker.mode.is_none() && least.id.is_none());
    }

    #[test]
    fn a_declaration_with_everything() {
        let most = parse(
            "/// Prices.\n #[must_use] pub(crate) producer Prices<'a, T: Datum, const N: usize> \
             where T: Copy = Quote<T>, names::ID, consumer require: |p| f::<u8>(p), \
             require_ticket: a, require_ticket: b, max_consumers: 3,",
        );
        assert_eq!(most.marker.attributes.len(), 2);
        assert!(matches!(most.marker.visibility, Visibility::Restricted(_)));
        assert_eq!(most.marker.mode, Some(Side::Producer));
        assert_eq!(most.marker.generics.params.len(), 3);
        assert!(most.marker.generics.where_clause.is_some());
        assert_eq!(most.types.to_token_stream().to_string(), "Quote < T >");
        assert!(matches!(most.id, Some(Id::Expr(_))));
        let expected = [
            (Some(Side::Consumer), "require"),
            (None, "require_ticket"),
            (None, "require_ticket"),
            (None, "max_consumers"),
        ];
        assert_eq!(keys(&most), expected.map(|(side, key)| (side, key.to_owned())));
    }

    #[test]
    fn mode_keywords_are_not_reserved() {
        assert_eq!(parse("consumer X = u8").marker.mode, Some(Side::Consumer));
        assert_eq!(parse("pub producer X = u8").marker.mode, Some(Side::Producer));
        let odd = parse("producer = u8, consumer, producer: 1, consumer consumer: 2");
        assert!(odd.marker.mode.is_none());
        assert_eq!(odd.marker.name, "producer");
        assert!(matches!(odd.id, Some(Id::Expr(Expr::Path(_)))));
        assert_eq!(
            keys(&odd),
            [(None, "producer".to_owned()), (Some(Side::Consumer), "consumer".to_owned())]
        );
    }

    #[test]
    fn ids() {
        for input in ["X = u8, \"a\"", "X = u8, (\"a\"),", "X<T>= T, r\"a\", require: |_| true"] {
            assert!(matches!(parse(input).id, Some(Id::Text(text)) if text == "a"), "{input}");
        }
        for input in ["ID", "a::ID", "id(\"a\")", "\"a\".into()", "Key { a: 1 }", "{ ID }", "7"] {
            assert!(matches!(parse(&format!("X = u8, {input}")).id, Some(Id::Expr(_))), "{input}");
        }
    }

    #[test]
    fn invalid_input_is_rejected() {
        assert_eq!(error("producer pub X = u8"), "expected identifier, found keyword `pub`");
        assert_eq!(error("X u8"), "expected `producer`, `consumer` or the name alone before `=`");
        assert_eq!(error("X: u8"), "expected `=`");
        assert_eq!(error("X = u8 \"a\""), "expected `,`");
        assert!(
            error("X = u8, require: |_| true, \"a\"")
                .contains("the id must come before all options")
        );
        assert!(error("X = u8, \"a\", \"b\"").contains("the id must come before all options"));
        assert!(error("X = u8, require:").contains("expected an expression"));
    }
}
