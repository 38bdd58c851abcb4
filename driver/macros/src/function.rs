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

use proc_macro2::TokenStream;
use quote::quote;
use syn::{
    GenericArgument, PathArguments, Token, Type,
    parse::{Parse, ParseStream},
    parse_quote,
};

use crate::{
    crate_path::CratePath,
    declaration::{Declaration, Id},
    marker::{Sides, local, online_constructor},
    options::{Calls, Options, Scope},
};

/// The handler or the caller side of an RPC function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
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

impl Options for Side {
    const OF: &str = "function";
    const KEYS: &[(&str, &str, Scope<Self>)] = &[
        ("require", "require", Scope::Requirement),
        ("require_ticket", "require_ticket", Scope::Requirement),
        ("timeout", "with_call_timeout", Scope::Only(Self::Caller)),
        ("online_when", "online_when", Scope::Only(Self::Caller)),
        ("max_concurrent", "with_max_concurrent", Scope::Only(Self::Handler)),
        ("own", "with_own", Scope::Only(Self::Caller)),
        ("keyed_timeout", "with_keyed_timeout", Scope::Only(Self::Handler)),
        ("idempotent", "with_idempotent", Scope::Only(Self::Caller)),
    ];
}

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
type Function = Declaration<Side, Signature>;

/// The types of a function.
pub(crate) struct Signature {
    request: Type,
    result: Type,
    error: Type,
    /// An error that is reported beside the generated code.
    mistake: Option<syn::Error>,
}

impl Parse for Signature {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let request = input.parse()?;
        input.parse::<Token![->]>()?;
        let written = input.parse()?;
        let unsendable = unsendable(&written);
        let (result, error) = match &unsendable {
            // The rest of the program is checked as if the advice had been taken.
            Some((result, _)) => (result.clone(), parse_quote!(::std::string::String)),
            None => returned(written),
        };
        Ok(Self { request, result, error, mistake: unsendable.map(|(_, mistake)| mistake) })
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

/// Generates the marker struct of a `function!` and a trait impl for each side.
pub(crate) fn expand(facade: &CratePath, declared: &Function) -> TokenStream {
    // An option for the wrong side is an error even if that side is not generated.
    let calls = Calls::of(&declared.entries, &Side::BOTH);
    let sides = declared.marker.sides().map(|side| match side {
        Side::Handler => handler(facade, declared, &calls.on(side)),
        Side::Caller => caller(facade, declared, &calls.on(side)),
    });
    let mistake = declared.types.mistake.as_ref().map(syn::Error::to_compile_error);
    let (errors, structure) = (calls.errors(), declared.marker.structure());
    quote!(#mistake #errors #structure #(#sides)*)
}

/// Generates the `FunctionDef` expression, including the function's id.
fn definition(facade: &CratePath, declared: &Function) -> TokenStream {
    let Signature { request, result, error, .. } = &declared.types;
    let id = match &declared.id {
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

fn handler(facade: &CratePath, declared: &Function, calls: &[&TokenStream]) -> TokenStream {
    let Signature { request, result, error, .. } = &declared.types;
    let header = declared.marker.impl_header(&quote!(#facade::functions::FunctionHandler for));
    let errors = declared.unchecked_requirements();
    let network = local("network");
    let definition = definition(facade, declared);
    quote! {
        #header {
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

fn caller(facade: &CratePath, declared: &Function, calls: &[&TokenStream]) -> TokenStream {
    let Signature { request, result, error, .. } = &declared.types;
    let header = declared.marker.impl_header(&quote!(#facade::functions::FunctionCaller for));
    let errors = declared.unchecked_requirements();
    let network = local("network");
    let opens = quote!(<Self as #facade::functions::FunctionCaller>::caller);
    let online =
        online_constructor(facade, &parse_quote!(online_caller), &opens, &quote!(Self::Caller));
    let definition = definition(facade, declared);
    quote! {
        #header {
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
                let calls = Calls::of(&[syn::parse_str(&input).expect(&input)], &Side::BOTH);
                let makes_call = |side: &Side| {
                    calls.on(*side).iter().any(|call| call.to_string().contains(method))
                };
                let sides = Side::BOTH.into_iter().filter(makes_call).map(|side| &side.word()[..1]);
                let got: String =
                    sides.chain((!calls.errors().is_empty()).then_some("error")).collect();
                assert_eq!(got, lands, "{input}");
            }
        }
        assert!(run("X = u8 -> u8, nope: 1").contains("unknown function config key `nope`"));
    }
}
