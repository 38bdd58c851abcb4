//! Parses `collection!` and generates its code.
//!
//! ```text
//! collection!( attr* vis? mode? Name generics? where? = CollectionType , id [ , key: expression ]* [,] )
//! key  := require_ticket | founders | non_voting | name
//!         | renamed_type, whose value is `Type = "FormerName"`
//! mode := reader | writer
//! id   := "string literal" | expression
//! ```

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::{
    Attribute, Expr, Generics, Ident, Token, Type, Visibility,
    ext::IdentExt,
    parse::{Parse, ParseStream},
};

use crate::{
    crate_path::CratePath,
    declaration::Id,
    expand::{online_constructor, structure},
    unique_id::id_of,
};

/// A parsed `collection!`.
pub(crate) struct Collection {
    attributes: Vec<Attribute>,
    visibility: Visibility,
    /// The only side that is public, if the declaration says `reader` or `writer`.
    mode: Option<Side>,
    name: Ident,
    generics: Generics,
    collection: Type,
    id: Id,
    /// One expression for each option, which takes [`config`] and returns the updated configuration.
    settings: Vec<TokenStream>,
}

/// The reader or the writer side of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Reader,
    Writer,
}

impl Side {
    const fn word(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
        }
    }
}

impl Parse for Collection {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attributes = input.call(Attribute::parse_outer)?;
        let visibility = input.parse()?;
        let mut name: Ident = input.parse()?;
        let mut mode = None;
        // `reader` and `writer` are modes only if another identifier follows. Otherwise they are
        // the name.
        if input.peek(Ident::peek_any) && !input.peek(Token![where]) {
            let named = [Side::Reader, Side::Writer].into_iter().find(|side| name == side.word());
            mode = Some(named.ok_or_else(|| {
                syn::Error::new(
                    name.span(),
                    "expected `reader`, `writer` or the collection's name alone",
                )
            })?);
            name = input.parse()?;
        }
        let mut generics: Generics = input.parse()?;
        generics.where_clause = input.parse()?;
        input.parse::<Token![=]>()?;
        let collection = input.parse()?;
        if input.is_empty() {
            return Err(input.error("expected `,` and the collection's id"));
        }
        input.parse::<Token![,]>()?;
        let id = input.parse()?;
        let mut settings = Vec::new();
        while !input.is_empty() {
            input.parse::<Token![,]>()?;
            if input.is_empty() {
                break;
            }
            settings.push(setting(input)?);
        }
        Ok(Self { attributes, visibility, mode, name, generics, collection, id, settings })
    }
}

/// The hygienic local that holds the `CollectionConfig`.
fn config() -> Ident {
    Ident::new("config", Span::mixed_site())
}

/// Parses `key: value`.
fn setting(input: ParseStream<'_>) -> syn::Result<TokenStream> {
    let key = input.call(Ident::parse_any)?;
    input.parse::<Token![:]>()?;
    let config = config();
    if key == "renamed_type" {
        let (renamed, _, former) =
            (input.parse::<Type>()?, input.parse::<Token![=]>()?, input.parse::<Expr>()?);
        return Ok(quote!(#config.with_renamed_type::<#renamed>(#former)));
    }
    let value = input.parse::<Expr>()?;
    match key.to_string().as_str() {
        "require_ticket" => Ok(quote!(#config.require_ticket(#value))),
        "founders" => Ok(quote!(#config.with_founders(#value))),
        "non_voting" => Ok(quote!(if #value { #config.non_voting() } else { #config })),
        "name" => Ok(quote!(#config.with_name(#value))),
        _ => {
            let known = "`require_ticket`, `founders`, `non_voting`, `name`, `renamed_type`";
            let why = format!("unknown collection config key `{key}`; known: {known}");
            Err(syn::Error::new(key.span(), why))
        }
    }
}

/// Generates the marker struct and both sides. A public side implements its trait, and the other
/// side gets crate-private functions.
pub(crate) fn expand(facade: &CratePath, declared: &Collection) -> TokenStream {
    let Collection { attributes, visibility, name, generics, mode, .. } = declared;
    let structure = structure(attributes, visibility, name, generics);
    let sides = [Side::Reader, Side::Writer].map(|side| {
        let open_to_all = mode.is_none_or(|only| only == side);
        implementation(facade, declared, side, open_to_all)
    });
    quote!(#structure #(#sides)*)
}

fn implementation(
    facade: &CratePath,
    declared: &Collection,
    side: Side,
    open: bool,
) -> TokenStream {
    let Collection { attributes, name, generics, collection, id, settings, .. } = declared;
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    let (parameters, arguments, where_clause) = generics.split_for_impl();
    let word = Ident::new(side.word(), Span::call_site());
    let (online, opens) = (format_ident!("online_{word}"), format_ident!("open_{word}"));
    let (handle, contract) = match side {
        Side::Reader => (format_ident!("Reader"), format_ident!("CollectionReader")),
        Side::Writer => (format_ident!("Writer"), format_ident!("CollectionWriter")),
    };
    let (config, store) = (config(), Ident::new("store", Span::mixed_site()));
    let resolved = match id {
        Id::Text(text) => {
            let id = facade.unique_id(id_of(text));
            quote!((#id, #facade::__private::resolve(#config, #text).1))
        }
        Id::Expr(expr) => quote!(#facade::__private::resolve(#config, #expr)),
    };
    // The locals are hygienic: expressions of the caller cannot see them.
    let network = Ident::new("network", Span::mixed_site());
    let factory = quote!(<#collection as #facade::collections::CollectionFromDef>);
    let (result, head, visibility) = if open {
        let head = quote!(#facade::collections::#contract for);
        (quote!(Self::#handle), head, TokenStream::new())
    } else {
        (quote!(#factory::#handle), TokenStream::new(), quote!(#[allow(dead_code)] pub(crate)))
    };
    let online = online_constructor(facade, &online, &quote!(Self::#word), &result);
    let handle = open.then(|| quote!(type #handle = #factory::#handle;));
    quote! {
        #(#conditions)*
        impl #parameters #head #name #arguments #where_clause {
            #handle

            #visibility fn #word(#network: &#facade::__private::NetworkHandle) -> #result {
                let #config = #facade::collections::CollectionConfig::default();
                let (#store, #config) = #resolved;
                #(let #config = #settings;)*
                #factory::#opens(#network, #store, #config)
            }

            #visibility #online
        }
    }
}

#[cfg(test)]
mod tests {
    use std::str::FromStr;

    use super::*;
    use crate::crate_path::Invocation;

    fn run(input: &str) -> String {
        let tokens = TokenStream::from_str(&format!("@::mosaik; {input}")).expect(input);
        Invocation::run(tokens, expand).to_string()
    }

    #[test]
    fn both_sides_are_traits_unless_one_is_named() {
        let traits = |input| {
            let text = run(input);
            ["CollectionReader for", "CollectionWriter for"].map(|name| text.contains(name))
        };
        assert_eq!(traits("pub Scores = Map<String, u64>, \"scores\""), [true, true]);
        assert_eq!(traits("pub reader Scores = Map<String, u64>, \"scores\""), [true, false]);
        assert_eq!(traits("writer Scores<T: Value> = Vec<T>, ID,"), [false, true]);
        assert!(run("writer = Set<u8>, \"writer\"").contains("struct writer ;"));
    }

    #[test]
    fn require_ticket_can_be_repeated() {
        let text = run("A = Set<u8>, ID, require_ticket: a(), require_ticket: b()");
        assert!(
            text.contains(". require_ticket (a ()) ; let config = config . require_ticket (b ())"),
            "{text}"
        );
    }

    #[test]
    fn invalid_input_is_rejected() {
        for (input, why) in [
            ("A = Set<u8>", "the collection's id"),
            ("A = Set<u8>, ID, batch: 3", "unknown collection config key `batch`"),
            ("producer A = Set<u8>, ID", "expected `reader`, `writer`"),
        ] {
            let text = run(input);
            assert!(text.contains("compile_error") && text.contains(why), "{text}");
        }
    }
}
