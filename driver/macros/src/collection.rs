//! Parses `collection!` and generates its code.
//!
//! ```text
//! collection!( attr* vis? mode? Name generics? where? = CollectionType , id [ , key: expression ]* [,] )
//! key  := require_ticket | founders | non_voting | name
//!         | renamed_type, whose value is `Type = "FormerName"`
//! mode := reader | writer
//! id   := "string literal" | expression
//! ```

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{
    Expr, Ident, Token, Type,
    ext::IdentExt,
    parse::{Parse, ParseStream},
};

use crate::{
    crate_path::CratePath,
    declaration::Id,
    marker::{Marker, Sides, local, online_constructor},
    unique_id::id_of,
};

/// A parsed `collection!`.
pub(crate) struct Collection {
    /// Its mode is the only side that is public.
    marker: Marker<Side>,
    collection: Type,
    id: Id,
    /// One expression for each option, which takes the local `config` and returns the updated configuration.
    settings: Vec<TokenStream>,
}

/// The reader or the writer side of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Reader,
    Writer,
}

impl Sides for Side {
    const BOTH: [Self; 2] = [Self::Reader, Self::Writer];

    fn word(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
        }
    }
}

impl Parse for Collection {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let marker = input.parse()?;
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
        Ok(Self { marker, collection, id, settings })
    }
}

/// Parses `key: value`.
fn setting(input: ParseStream<'_>) -> syn::Result<TokenStream> {
    let key = input.call(Ident::parse_any)?;
    input.parse::<Token![:]>()?;
    let config = local("config");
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
    let structure = declared.marker.structure();
    let sides = Side::BOTH.map(|side| implementation(facade, declared, side));
    quote!(#structure #(#sides)*)
}

fn implementation(facade: &CratePath, declared: &Collection, side: Side) -> TokenStream {
    let Collection { marker, collection, id, settings } = declared;
    let open = marker.sides().any(|public| public == side);
    let word = format_ident!("{}", side.word());
    let (online, opens) = (format_ident!("online_{word}"), format_ident!("open_{word}"));
    let (handle, contract) = match side {
        Side::Reader => (format_ident!("Reader"), format_ident!("CollectionReader")),
        Side::Writer => (format_ident!("Writer"), format_ident!("CollectionWriter")),
    };
    let [config, store, network] = ["config", "store", "network"].map(local);
    let resolved = match id {
        Id::Text(text) => {
            let id = facade.unique_id(id_of(text));
            quote!((#id, #facade::__private::resolve(#config, #text).1))
        }
        Id::Expr(expr) => quote!(#facade::__private::resolve(#config, #expr)),
    };
    let factory = quote!(<#collection as #facade::collections::CollectionFromDef>);
    let (result, head, visibility) = if open {
        let head = quote!(#facade::collections::#contract for);
        (quote!(Self::#handle), head, TokenStream::new())
    } else {
        (quote!(#factory::#handle), TokenStream::new(), quote!(#[allow(dead_code)] pub(crate)))
    };
    let online = online_constructor(facade, &online, &quote!(Self::#word), &result);
    let handle = open.then(|| quote!(type #handle = #factory::#handle;));
    let header = marker.impl_header(&head);
    quote! {
        #header {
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
