//! Parses `function!` and generates its code.
//!
//! ```text
//! function!( attr* vis? mode? Name generics? where? = Req -> Ret [ , id ] [ , entry ]* [,] )
//! mode  := handler | caller
//! Ret   := Res | Result<Res, Err>
//! entry := [handler | caller] key : expression
//! ```
//!
//! | key | builder call | no prefix | `handler` | `caller` |
//! |---|---|---|---|---|
//! | `require` | `require` | both | caller | handler |
//! | `require_ticket` | `require_ticket` | both | caller | handler |
//! | `timeout` | `with_call_timeout` | caller | – | caller |
//! | `online_when` | `online_when` | caller | – | caller |
//! | `own` | `with_own` | caller | – | caller |
//! | `idempotent` | `with_idempotent` | caller | – | caller |
//! | `keyed_timeout` | `with_keyed_timeout` | handler | handler | – |
//! | `max_concurrent` | `with_max_concurrent` | handler | handler | – |
//!
//! The prefix of a requirement names who must satisfy it, so the other side checks it.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::{
    Attribute, GenericArgument, Generics, Ident, PathArguments, Token, Type, Visibility,
    parse::{Parse, ParseStream},
    parse_quote,
};

use crate::{
    crate_path::CratePath,
    declaration::{Entry, Id, Sides, id_and_entries},
    expand::{online_constructor, structure},
    ignored,
};

/// The handler or the caller side of an RPC function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Handler,
    Caller,
}

impl Sides for Side {
    const BOTH: [Self; 2] = [Self::Handler, Self::Caller];

    fn word(self) -> &'static str {
        match self {
            Self::Handler => "handler",
            Self::Caller => "caller",
        }
    }
}

/// Each option's key, its builder method, and the side that it applies to (`None` for both).
const KEYS: [(&str, &str, Option<Side>); 8] = [
    ("require", "require", None),
    ("require_ticket", "require_ticket", None),
    ("timeout", "with_call_timeout", Some(Side::Caller)),
    ("online_when", "online_when", Some(Side::Caller)),
    ("max_concurrent", "with_max_concurrent", Some(Side::Handler)),
    ("own", "with_own", Some(Side::Caller)),
    ("keyed_timeout", "with_keyed_timeout", Some(Side::Handler)),
    ("idempotent", "with_idempotent", Some(Side::Caller)),
];

/// The starts of error types, and of aliases of `Result`, that can never be decoded.
const UNSENDABLE: [&str; 7] = [
    "anyhow::Result<",
    "anyhow::Error",
    "eyre::Result<",
    "eyre::Report",
    "std::io::Result<",
    "std::io::Error",
    "Box<dynstd::error::Error",
];

/// A parsed `function!`.
pub(crate) struct Function {
    attributes: Vec<Attribute>,
    visibility: Visibility,
    /// The only side to generate, if one was named.
    mode: Option<Side>,
    name: Ident,
    generics: Generics,
    request: Type,
    result: Type,
    error: Type,
    id: Option<Id>,
    calls: Vec<Call>,
    /// An error that is reported beside the generated code.
    mistake: Option<syn::Error>,
}

/// What one option does to the builder of one side.
struct Call {
    side: Side,
    tokens: TokenStream,
    /// The option's key, if it is a requirement that only this side checks.
    sole_check: Option<Ident>,
}

impl Parse for Function {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attributes = input.call(Attribute::parse_outer)?;
        let visibility = input.parse()?;
        let mode = Side::parse_before_word(input)?;
        let name = input.parse()?;
        let mut generics: Generics = input.parse()?;
        generics.where_clause = input.parse()?;
        input.parse::<Token![=]>()?;
        let request = input.parse()?;
        input.parse::<Token![->]>()?;
        let written = input.parse()?;
        let unsendable = unsendable(&written);
        let (result, error) = match &unsendable {
            // The rest of the program is checked as if the advice had been taken.
            Some((result, _)) => (result.clone(), parse_quote!(::std::string::String)),
            None => returned(written),
        };
        let mistake = unsendable.map(|(_, mistake)| mistake);
        let (id, entries) = id_and_entries(input)?;
        let calls = entries.into_iter().map(calls_of).collect::<syn::Result<Vec<_>>>()?;
        let calls = calls.into_iter().flatten().collect();
        Ok(Self {
            attributes,
            visibility,
            mode,
            name,
            generics,
            request,
            result,
            error,
            id,
            calls,
            mistake,
        })
    }
}

/// Splits a return type into its success and error types. The error is `()` unless it is a
/// `Result`.
fn returned(written: Type) -> (Type, Type) {
    if let Type::Path(path) = &written
        && path.qself.is_none()
        && let Some(segment) = path.path.segments.first()
        && path.path.segments.len() == 1
        && segment.ident == "Result"
        && let PathArguments::AngleBracketed(arguments) = &segment.arguments
        && let [GenericArgument::Type(result), GenericArgument::Type(error)] =
            &arguments.args.iter().cloned().collect::<Vec<_>>()[..]
    {
        return (result.clone(), error.clone());
    }
    (written, parse_quote!(()))
}

/// Recognizes the common error types that have no encoding, and returns the success type with one
/// error. Without it, the compiler would report each use of the type in the generated code.
fn unsendable(written: &Type) -> Option<(Type, syn::Error)> {
    let Type::Path(path) = written else { return None };
    let last = path.path.segments.last().filter(|segment| segment.ident == "Result")?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    let (result, named) = match Vec::from_iter(&arguments.args)[..] {
        [GenericArgument::Type(result)] => (result, quote!(#written)),
        [GenericArgument::Type(result), GenericArgument::Type(error)] => (result, quote!(#error)),
        _ => return None,
    };
    let named = named.to_string().replace(' ', "");
    let is_known = |start: &&str| named.trim_start_matches("::").starts_with(start);
    UNSENDABLE.iter().any(is_known).then(|| {
        let why = "this error type cannot be sent to the caller. Declare `Result<T, String>`, and \
                   convert errors with `.map_err(|error| error.to_string())`; or use an error type \
                   that derives `Serialize` and `Deserialize`";
        (result.clone(), syn::Error::new_spanned(written, why))
    })
}

/// Returns the builder call of an option for each side that it affects.
fn calls_of(Entry { prefix, key, value, start }: Entry<Side>) -> syn::Result<Vec<Call>> {
    let Some((name, method, owner)) = KEYS.into_iter().find(|(name, ..)| key == name) else {
        let known = KEYS.map(|(name, ..)| name).join("`, `");
        let why = format!("unknown function config key `{key}`; known: `{known}`");
        return Err(syn::Error::new(key.span(), why));
    };
    let sides: Vec<Side> = match (owner, prefix) {
        (Some(owner), Some(named)) if owner != named => {
            let (owner, named) = (owner.word(), named.word());
            let why = format!("`{name}` is a {owner} option and cannot be set on the {named}");
            return Err(syn::Error::new(start, why));
        }
        (Some(owner), _) => vec![owner],
        (None, Some(satisfier)) => {
            Side::BOTH.into_iter().filter(|side| *side != satisfier).collect()
        }
        (None, None) => Side::BOTH.into(),
    };
    let method = Ident::new(method, key.span());
    let call = quote_spanned!(key.span()=> .#method(#value));
    let sole_check = (owner.is_none() && prefix.is_some()).then_some(key);
    let on = |side| Call { side, tokens: call.clone(), sole_check: sole_check.clone() };
    Ok(sides.into_iter().map(on).collect())
}

/// Generates the marker struct of a `function!` and a trait impl for each side.
pub(crate) fn expand(facade: &CratePath, declared: &Function) -> TokenStream {
    let Function { attributes, visibility, name, generics, mode, .. } = declared;
    let structure = structure(attributes, visibility, name, generics);
    let sides = Side::BOTH.into_iter().filter(|side| mode.is_none_or(|only| only == *side));
    let sides = sides.map(|side| match side {
        Side::Handler => handler(facade, declared),
        Side::Caller => caller(facade, declared),
    });
    let mistake = declared.mistake.as_ref().map(syn::Error::to_compile_error);
    quote!(#mistake #structure #(#sides)*)
}

/// Generates the `FunctionDef` expression, including the function's id.
fn definition(facade: &CratePath, declared: &Function) -> TokenStream {
    let Function { request, result, error, id, .. } = declared;
    let id = match id {
        Some(Id::Text(text)) => quote!(#facade::__private::declare(#text)),
        Some(Id::Expr(expr)) => quote!(#facade::__private::declare(#expr)),
        None => quote! {
            #facade::__private::id_of_types(&[
                ::core::any::type_name::<Self>(),
                ::core::any::type_name::<#request>(),
                ::core::any::type_name::<#result>(),
            ])
        },
    };
    quote!(#facade::functions::FunctionDef::<#request, #result, #error>::with_function_id(#id))
}

/// Generates an error for each requirement that only the side which is not generated would check.
fn unchecked(declared: &Function) -> TokenStream {
    let Some(only) = declared.mode else { return TokenStream::new() };
    let dropped = declared.calls.iter().filter(|call| call.side != only);
    dropped
        .filter_map(|call| call.sole_check.as_ref())
        .map(|key| ignored::error(&declared.name, only.word(), key))
        .collect()
}

fn handler(facade: &CratePath, declared: &Function) -> TokenStream {
    let Function { attributes, name, generics, request, result, error, .. } = declared;
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    let (parameters, arguments, where_clause) = generics.split_for_impl();
    let calls = declared.calls.iter().filter(|call| call.side == Side::Handler);
    let calls = calls.map(|call| &call.tokens);
    let errors = unchecked(declared);
    // The locals are hygienic: expressions of the caller cannot see them.
    let network = Ident::new("network", Span::mixed_site());
    let definition = definition(facade, declared);
    quote! {
        #(#conditions)*
        impl #parameters #facade::functions::FunctionHandler for #name #arguments #where_clause {
            type Req = #request;
            type Res = #result;
            type Err = #error;

            fn handler_builder(
                #network: &#facade::__private::NetworkHandle,
            ) -> #facade::functions::handler::Builder<'_, #request, #result, #error> {
                #errors
                #network.functions().handler_of(#definition) #(#calls)*
            }
        }
    }
}

fn caller(facade: &CratePath, declared: &Function) -> TokenStream {
    let Function { attributes, name, generics, request, result, error, .. } = declared;
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    let (parameters, arguments, where_clause) = generics.split_for_impl();
    let calls = declared.calls.iter().filter(|call| call.side == Side::Caller);
    let calls = calls.map(|call| &call.tokens);
    let errors = unchecked(declared);
    let network = Ident::new("network", Span::mixed_site());
    let opens = quote!(<Self as #facade::functions::FunctionCaller>::caller);
    let online =
        online_constructor(facade, &parse_quote!(online_caller), &opens, &quote!(Self::Caller));
    let definition = definition(facade, declared);
    quote! {
        #(#conditions)*
        impl #parameters #facade::functions::FunctionCaller for #name #arguments #where_clause {
            type Caller = #facade::functions::Caller<#request, #result, #error>;

            fn caller(#network: &#facade::__private::NetworkHandle) -> Self::Caller {
                #errors
                #network.functions().caller_of(#definition) #(#calls)* .build()
            }

            #online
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
    fn both_sides_or_one() {
        let sides = |input| {
            let text = run(input);
            ["FunctionHandler for", "FunctionCaller for"].map(|name| text.contains(name))
        };
        assert_eq!(sides("pub Double = u64 -> u64"), [true, true]);
        assert_eq!(sides("pub handler Double = u64 -> u64, \"double\""), [true, false]);
        assert_eq!(sides("caller Double<T: Datum> = T -> Result<T, String>, ID,"), [false, true]);
    }

    #[test]
    fn only_a_plain_result_has_an_error() {
        let types = |input: &str| {
            let (result, error) = returned(syn::parse_str(input).expect(input));
            [quote!(#result).to_string(), quote!(#error).to_string()]
        };
        assert_eq!(types("u64"), ["u64", "()"]);
        assert_eq!(types("Result<u64, String>"), ["u64", "String"]);
        assert_eq!(types("io::Result<u64>"), ["io :: Result < u64 >", "()"]);
        assert_eq!(types("Result<u64>"), ["Result < u64 >", "()"]);
    }

    #[test]
    fn every_key_configures_the_right_builder() {
        for (key, method, [plain, handler, caller]) in [
            ("require", "require", ["hc", "c", "h"]),
            ("require_ticket", "require_ticket", ["hc", "c", "h"]),
            ("timeout", "with_call_timeout", ["c", "error", "c"]),
            ("online_when", "online_when", ["c", "error", "c"]),
            ("max_concurrent", "with_max_concurrent", ["h", "h", "error"]),
            ("own", "with_own", ["c", "error", "c"]),
            ("keyed_timeout", "with_keyed_timeout", ["h", "h", "error"]),
            ("idempotent", "with_idempotent", ["c", "error", "c"]),
        ] {
            for (prefix, lands) in [("", plain), ("handler", handler), ("caller", caller)] {
                let input = format!("{prefix} {key}: value");
                let calls = syn::parse_str(&input).and_then(calls_of);
                let got: String = match calls {
                    Ok(calls) => {
                        assert!(calls.iter().all(|call| call.tokens.to_string().contains(method)));
                        calls.iter().map(|call| &call.side.word()[..1]).collect()
                    }
                    Err(_) => "error".into(),
                };
                assert_eq!(got, lands, "{input}");
            }
        }
        assert!(run("X = u8 -> u8, nope: 1").contains("unknown function config key `nope`"));
    }
}
