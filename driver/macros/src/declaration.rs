//! The grammar of `stream!`, whose options `function!` shares.
//!
//! ```text
//! stream!( attr* vis? mode? Name generics? where? = DatumType [ , id ] [ , entry ]* [,] )
//! mode  := producer | consumer
//! id    := "string literal" | expression        (anything that does not begin an entry)
//! entry := [producer | consumer] key : expression
//! ```

use proc_macro2::Span;
use syn::{
    Attribute, Expr, ExprLit, Generics, Ident, Lit, Token, Type, Visibility,
    ext::IdentExt,
    parse::{Parse, ParseStream},
};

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

/// The two sides of a stream or a function.
pub(crate) trait Sides: Copy {
    const BOTH: [Self; 2];

    /// Returns the keyword for this side, as used in the grammar and in errors.
    fn word(self) -> &'static str;

    /// Consumes the keyword of a side, but only if another identifier follows it.
    fn parse_before_word(input: ParseStream<'_>) -> syn::Result<Option<Self>> {
        let word = input.fork().parse::<Ident>().ok().filter(|_| input.peek2(Ident::peek_any));
        let side = word.and_then(|word| Self::BOTH.into_iter().find(|side| word == side.word()));
        if side.is_some() {
            input.parse::<Ident>()?;
        }
        Ok(side)
    }
}

/// A parsed `stream!`.
pub(crate) struct Declaration {
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) visibility: Visibility,
    /// The only side to generate, if one was named.
    pub(crate) mode: Option<Side>,
    pub(crate) name: Ident,
    pub(crate) generics: Generics,
    pub(crate) datum: Type,
    pub(crate) id: Option<Id>,
    pub(crate) entries: Vec<Entry>,
}

/// An explicit id in a declaration, which replaces the id derived from the types.
pub(crate) enum Id {
    /// A string literal, which is hashed to an id.
    Text(String),
    /// An expression that is `Into<StreamId>`.
    Expr(Expr),
}

/// One option of a `stream!` or `function!`, such as `producer require: expression`.
pub(crate) struct Entry<S = Side> {
    pub(crate) prefix: Option<S>,
    pub(crate) key: Ident,
    pub(crate) value: Expr,
    /// The span of the option's first token, for error messages.
    pub(crate) start: Span,
}

impl Parse for Declaration {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attributes = input.call(Attribute::parse_outer)?;
        let visibility = input.parse()?;
        let mode = Side::parse_before_word(input)?;
        let name = input.parse()?;
        let mut generics: Generics = input.parse()?;
        generics.where_clause = input.parse()?;
        input.parse::<Token![=]>()?;
        let datum = input.parse()?;
        let (id, entries) = id_and_entries(input)?;
        Ok(Self { attributes, visibility, mode, name, generics, datum, id, entries })
    }
}

/// Parses the end of a declaration: `[ , id ] [ , entry ]* [,]`.
pub(crate) fn id_and_entries<S: Sides>(
    input: ParseStream<'_>,
) -> syn::Result<(Option<Id>, Vec<Entry<S>>)> {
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
    Ok((id, entries))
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
        assert_eq!(least.name, "Ticks");
        assert!(matches!(least.visibility, Visibility::Inherited));
        assert!(least.attributes.is_empty() && least.entries.is_empty());
        assert!(least.mode.is_none() && least.id.is_none());
    }

    #[test]
    fn a_declaration_with_everything() {
        let most = parse(
            "/// Prices.\n #[must_use] pub(crate) producer Prices<'a, T: Datum, const N: usize> \
             where T: Copy = Quote<T>, names::ID, consumer require: |p| f::<u8>(p), \
             require_ticket: a, require_ticket: b, max_consumers: 3,",
        );
        assert_eq!(most.attributes.len(), 2);
        assert!(matches!(most.visibility, Visibility::Restricted(_)));
        assert_eq!(most.mode, Some(Side::Producer));
        assert_eq!(most.generics.params.len(), 3);
        assert!(most.generics.where_clause.is_some());
        assert_eq!(most.datum.to_token_stream().to_string(), "Quote < T >");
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
        assert_eq!(parse("consumer X = u8").mode, Some(Side::Consumer));
        assert_eq!(parse("pub producer X = u8").mode, Some(Side::Producer));
        let odd = parse("producer = u8, consumer, producer: 1, consumer consumer: 2");
        assert!(odd.mode.is_none());
        assert_eq!(odd.name, "producer");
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
        assert_eq!(error("X u8"), "expected `=`");
        assert_eq!(error("X = u8 \"a\""), "expected `,`");
        assert!(
            error("X = u8, require: |_| true, \"a\"")
                .contains("the id must come before all options")
        );
        assert!(error("X = u8, \"a\", \"b\"").contains("the id must come before all options"));
        assert!(error("X = u8, require:").contains("expected an expression"));
    }
}
